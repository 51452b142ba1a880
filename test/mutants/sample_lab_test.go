//go:build lab

package main

import "testing"

// TestEveryConditionCompiles guards against a seed that can't be run. A condition of a named boolean type
// would be one reason.
func TestEveryConditionCompiles(t *testing.T) {
	scope, err := parseScope("")
	if err != nil {
		t.Fatal(err)
	}
	var patterns []string
	for _, dir := range scope {
		patterns = append(patterns, "./"+dir+"/...")
	}
	b := &bench{root: "../..", dir: t.TempDir()}
	packages, err := b.listPackages(t.Context(), patterns)
	if err != nil {
		t.Fatal(err)
	}
	conditions, err := conditionsIn(b.root, packages, scope)
	if err != nil {
		t.Fatal(err)
	}
	all := &trial{bench: b, packages: packages, changes: sample(conditions, len(conditions), 1)}
	if err := all.writeOverlay(); err != nil {
		t.Fatal(err)
	}
	if _, err := b.gotool(t.Context(), append([]string{"build", "-overlay", b.blended}, patterns...)...); err != nil {
		t.Error(err)
	}
}
