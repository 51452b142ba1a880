// Package report renders the output of the command line: as JSON for scripts, and as text for operators. It depends
// only on its arguments. Package pkg/status finds the problems that it shows. A feature's output is in the
// feature's own package.
package report
