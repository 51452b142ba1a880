// Package web is the web page of a cluster. This package is its part in keeponed: it keeps the tokens,
// and decides what the owner of a token may do. Below it:
//
//	launch  starts keepone-web, and gives it certificates
//	server  the program keepone-web: logins, live pages, actions
//	page    its HTML
//
// keepone-web faces the network, so keeponed trusts nothing that it sends but the token. A further
// method for the page needs a line in the table of TestWebRights.
package web
