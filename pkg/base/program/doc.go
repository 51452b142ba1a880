// Package program runs other programs.
package program
