package main

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const conditional = `package core

const both = true && false

func Allowed(off, proven bool, age int) bool {
	if !off && (proven || age > 3) {
		return false
	}
	switch {
	case age < 0:
		return false
	}
	switch age {
	case 7:
		return true
	}
	return age != 100
}
`

func conditionsOf(t *testing.T, text string) []condition {
	t.Helper()
	found, err := findConditions("pkg/core/core.go", text)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestFindConditions(t *testing.T) {
	var got []string
	for _, c := range conditionsOf(t, conditional) {
		got = append(got, fmt.Sprintf("%d:%d %s: %t", c.line, c.column, c.text, c.dropped))
	}
	want := []string{
		"6:10 !off && (proven || age > 3): false",
		"6:5 !off: true",
		"6:21 proven || age > 3: true",
		"6:14 proven: false",
		"6:28 age > 3: false",
		"10:11 age < 0: false",
		"17:13 age != 100: true",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nexpected\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestInstrumentNestsConditions(t *testing.T) {
	all := conditionsOf(t, conditional)
	changes := []change{{all[1], drop}, {all[4], negate}, {all[0], negate}}
	const want = "if mutantNegate(3, mutantReplace(1, true, !off) && (proven || mutantNegate(2, age > 3))) {"
	if got := instrument("pkg/core/core.go", conditional, changes); !strings.Contains(got, want) {
		t.Errorf("expected %s in\n%s", want, got)
	}
}

func TestSeedChoosesTheSample(t *testing.T) {
	var text strings.Builder
	text.WriteString("package core\nfunc f(err error) {\n")
	text.WriteString(strings.Repeat("if err != nil { return }\n", 200) + "}\n")
	all := conditionsOf(t, text.String())

	chosen := sample(all, 20, 7)
	if !slices.Equal(chosen, sample(all, 20, 7)) || slices.Equal(chosen, sample(all, 20, 8)) {
		t.Error("equal seeds must choose equal mutants, and other seeds other mutants")
	}
	lines, operations := map[int]bool{}, map[operation]bool{}
	var ids []string
	for _, c := range chosen {
		lines[c.line] = true
		operations[c.operation] = true
		ids = append(ids, c.id())
	}
	if len(lines) != 20 || len(operations) != 2 {
		t.Errorf("%d conditions and %d operations, expected 20 and 2", len(lines), len(operations))
	}
	if replayed, err := findChanges(all, ids); err != nil || !slices.Equal(replayed, chosen) {
		t.Errorf("the IDs name other mutants: %v, %v", replayed, err)
	}
	if _, err := findChanges(all, []string{"pkg/core/core.go:1:1:drop"}); err == nil {
		t.Error("an unknown ID was accepted")
	}
	if got := len(sample(all, 1000, 7)); got != len(all) {
		t.Errorf("a sample above the number of conditions has %d mutants", got)
	}
}

func TestScopeIsSafetyCode(t *testing.T) {
	got, err := parseScope("core,pkg/cluster/fence/ opennebula/restart")
	if want := []string{"pkg/core", "pkg/cluster/fence", "pkg/opennebula/restart"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, expected %v", got, err, want)
	}
	for _, name := range []string{"base", "corex", "core/../base"} {
		if _, err := parseScope(name); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

func TestOwnTestsComeFirstAndSimulationsLast(t *testing.T) {
	const dir = "pkg/opennebula/restart"
	packages := []goPackage{{dir: "pkg/core", testsUse: map[string]bool{"pkg/core": true}}}
	for _, user := range []string{"cmd/keepone", "pkg/opennebula/daemon", dir, "test/sim", "test/scenario", "test/vmlab"} {
		packages = append(packages, goPackage{dir: user, testsUse: map[string]bool{dir: true}})
	}
	want := []string{dir, "pkg/opennebula/daemon", "cmd/keepone", "test/vmlab", "test/scenario", "test/sim"}
	if got := testsFor(dir, packages); !slices.Equal(got, want) {
		t.Errorf("got %v, expected %v", got, want)
	}
}

// newModule returns a bench for a module in which pkg/core has one test, and a package that uses it another.
func newModule(t *testing.T, ownTest string) *bench {
	t.Helper()
	const test = "\nfunc Test%s(t *testing.T) {\n\tif %s {\n\t\tt.Fail()\n\t}\n}\n"
	root := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":                    "module example\n\ngo 1.27\n",
		"pkg/core/core.go":          conditional,
		"pkg/core/core_test.go":     "package core\nimport \"testing\"" + fmt.Sprintf(test, "Own", ownTest),
		"pkg/core/coretest/fake.go": "package coretest\nfunc Fake(n int) bool { return n > 0 }\n",
		"pkg/user/user_test.go":     "package user\nimport (\"testing\"; \"example/pkg/core\")" + fmt.Sprintf(test, "User", "core.Allowed(true, true, -1)"),
	} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return &bench{root: root, dir: t.TempDir(), out: io.Discard, slots: make(chan struct{}, 2)}
}

func TestMutantsAreKilledByOwnAndDependentTests(t *testing.T) {
	b := newModule(t, "!Allowed(true, false, 1)")
	packages, err := b.listPackages(t.Context(), []string{"./..."})
	if err != nil {
		t.Fatal(err)
	}
	conditions, err := conditionsIn(b.root, packages, []string{"pkg/core"})
	if err != nil || !slices.Equal(conditions, conditionsOf(t, conditional)) {
		t.Fatalf("conditions: %v, %v", conditions, err)
	}
	want := map[string]string{
		"pkg/core/core.go:17:13:negate": "pkg/core TestOwn",
		"pkg/core/core.go:10:11:drop":   "pkg/user TestUser",
		"pkg/core/core.go:6:5:drop":     "", // it changes a value, and the result stays the same
		"pkg/core/core.go:6:28:negate":  "", // it is never evaluated
	}
	changes, err := findChanges(conditions, slices.Sorted(maps.Keys(want)))
	if err != nil {
		t.Fatal(err)
	}
	outcomes, err := b.tryChanges(t.Context(), packages, changes)
	if err != nil || len(outcomes) != len(want) {
		t.Fatalf("%v, %v", outcomes, err)
	}
	for _, o := range outcomes {
		if o.KilledBy != want[o.ID] {
			t.Errorf("%s was killed by %q, expected %q", o.ID, o.KilledBy, want[o.ID])
		}
	}
}

func TestFailureWithoutAMutantIsNoKill(t *testing.T) {
	b := newModule(t, "Allowed(true, false, 1)")
	outcomes, err := b.runSample(t.Context(), options{sample: 3, seed: 1, in: "core", packages: []string{"./..."}})
	if err == nil || !strings.Contains(err.Error(), "tests fail without a mutant in pkg/core") {
		t.Errorf("got %v, %v", outcomes, err)
	}
}
