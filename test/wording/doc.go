// Package wording tests that messages are only for people: rewording one must not change what keepone does.
//
// TestNoCodeSearchesForWords reads the source, and is part of `make check`. TestPlaceholders builds the simulator with
// a placeholder for every sentence, and plays all scenarios. It has the build tag lab, because it compiles the product again.
package wording
