package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// released is the baseline of the tests: the declarations of each package below pkg/.
var released = map[string]string{
	"a": `const Level = 1
		const Port = 7480
		type Order struct{ Node string }
		func (Order) Run() {}
		type Table[T any] struct{ Rows []T }
		func (Table[T]) Get() (row T) { return row }`,
	"b":          `import "` + module + `/pkg/a"; func Plan(a.Order) (t a.Table[a.Order]) { return t }`,
	"a/atest":    `func Fake() {}`,
	"internal/c": `func Helper() {}`,
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func writePackages(t *testing.T, checkout string, packages map[string]string) {
	t.Helper()
	for folder, text := range packages {
		write(t, filepath.Join(checkout, "pkg", folder, "code.go"), "package "+filepath.Base(folder)+"\n"+text+"\n")
	}
}

func newRepository(t *testing.T) comparison {
	t.Helper()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	checkout := t.TempDir()
	write(t, filepath.Join(checkout, "go.mod"), "module "+module+"\ngo 1.26.0\n")
	writePackages(t, checkout, released)
	for _, line := range []string{"init", "add .", "-c user.name=test -c user.email=test@keepone.invalid commit -m baseline"} {
		if err := command(checkout, strings.Fields("git "+line)...); err != nil {
			t.Fatal(err)
		}
	}
	return comparison{checkout: checkout, commit: "HEAD", variable: map[string]string{"pkg/a.Level": "it rises"}}
}

func TestChanges(t *testing.T) {
	edit := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(released["a"]) }
	const order, method = "type Order struct{ Node string }", "func (Order) Run() {}"
	moved := `import "` + module + `/pkg/internal/c"; ` + edit(order, "type Order = c.Shutdown", method, "")
	c := newRepository(t)
	for _, test := range []struct {
		name    string
		changed map[string]string
		want    string // empty: compatible
	}{
		{"nothing", nil, ""},
		{"added name", map[string]string{"a": released["a"] + "\nfunc New() {}"}, ""},
		{"internal and test packages", map[string]string{"a/atest": "", "internal/c": ""}, ""},
		{"removed name", map[string]string{"b": ""}, "pkg/b.Plan: removed"},
		{"removed method", map[string]string{"a": edit(method, "")}, "pkg/a.Order.Run: removed"},
		{"generic method", map[string]string{"a": edit("Get()", "Get(int)")}, "Get: changed from func() T to func(int) T"},
		{"constant", map[string]string{"a": edit("7480", "1")}, "pkg/a.Port: value changed from 7480 to 1"},
		{"variable constant", map[string]string{"a": edit("Level = 1", "Level = 2")}, ""},
		{"removed variable constant", map[string]string{"a": edit("const Level = 1", "")}, "pkg/a.Level: removed"},
		{"renamed with an alias", map[string]string{"a": edit("Order", "Shutdown") + "\ntype Order = Shutdown"}, ""},
		{"moved with an alias", map[string]string{"a": moved, "internal/c": "type Shutdown struct{ Node string }; func (Shutdown) Run() {}"}, ""},
		{"moved without a field", map[string]string{"a": moved, "internal/c": "type Shutdown struct{}; func (Shutdown) Run() {}"}, "pkg/a.Order.Node: removed"},
	} {
		t.Run(test.name, func(t *testing.T) {
			writePackages(t, c.checkout, released)
			writePackages(t, c.checkout, test.changed)
			var out strings.Builder
			err := run(c, &out)
			if test.want == "" {
				if err != nil || out.Len() > 0 {
					t.Fatalf("%v: %s", err, &out)
				}
				return
			}
			if !errors.Is(err, errIncompatible) || !strings.Contains(out.String(), test.want) {
				t.Fatalf("expected %q, got %v: %s", test.want, err, &out)
			}
		})
	}
}

func TestCodeThatDoesNotCompileFails(t *testing.T) {
	c := newRepository(t)
	writePackages(t, c.checkout, map[string]string{"b": released["b"] + "\nvar X Missing"})
	if err := run(c, &strings.Builder{}); err == nil || errors.Is(err, errIncompatible) {
		t.Fatalf("expected the compiler's error, got %v", err)
	}
}

func TestSkipsWithoutTheBaseline(t *testing.T) {
	const baseline = "0123abcd" // no repository of this test contains it
	shallow := newRepository(t)
	shallow.commit = baseline
	for want, c := range map[string]comparison{
		"git fetch --unshallow": shallow,
		"not a git checkout":    {checkout: t.TempDir(), commit: baseline},
	} {
		var out strings.Builder
		if err := run(c, &out); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("expected %q, got %v: %s", want, err, &out)
		}
	}
}
