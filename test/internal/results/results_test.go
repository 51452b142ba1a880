package results

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

func wantIn(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("want %q in:\n%s", part, text)
		}
	}
}

func findingsOf(r Report) string {
	var out strings.Builder
	r.PrintFindings(&out)
	return out.String() + r.Count().String()
}

func TestReadsTheRealGoTest(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":           "module m\n",
		"broken/a_test.go": "package broken\nvar _ = missing\n",
		"untested/a.go":    "package untested\n",
		"mixed/a_test.go": `package mixed
			import "testing"
			func TestGood(t *testing.T) { t.Log("chatter"); t.Run("sub", func(*testing.T) {}) }
			func TestBad(t *testing.T) { t.Run("sub", func(t *testing.T) { t.Error("got 1, want 2") }) }
			func TestRoot(t *testing.T) { t.Log("checking"); t.Skip("needs root") }`,
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	events, _ := exec.Command("go", "-C", dir, "test", "-vet=off", "-json", "./...").Output() // its tests fail
	var printed strings.Builder
	packages, err := ReadGoTest(bytes.NewReader(events), &printed)
	if err != nil {
		t.Fatal(err)
	}
	wantIn(t, printed.String(), "undefined: missing", "got 1, want 2")
	if strings.Contains(printed.String(), "chatter") {
		t.Errorf("the output of a test that has passed is printed:\n%s", &printed)
	}
	wantIn(t, findingsOf(Report{Packages: packages}),
		"skipped: TestRoot: needs root\n", "failed: ./m/mixed TestBad\n", "failed: ./m/broken ", "1 passed, 2 failed, 1 skipped")
}

func TestRepeatedCaseIsNamedWithItsFirstError(t *testing.T) {
	r := Report{Cases: []Case{{Name: "a", OK: true}, {Name: "b", OK: true, FirstError: "a gap\nof 2 s", Logs: "logs/b"}}}
	const want = "repeated: b passed only when it ran alone. Its first error: a gap of 2 s (logs: logs/b)\n2 passed, 0 failed, 0 skipped"
	if got := findingsOf(r); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSkippedCasesFailInCI(t *testing.T) {
	var r Report
	for _, name := range strings.Fields("a b c d e") {
		r.AddCase(Case{Name: name, Skipped: "no root"})
	}
	wantIn(t, findingsOf(r), "skipped: a, b, c and 2 more: no root\n0 passed, 0 failed, 5 skipped")
	r.FailSkippedCases()
	wantIn(t, findingsOf(r), "failed: e: CI must not skip it: no root\n0 passed, 5 failed, 0 skipped")
}

func TestHoursAddUp(t *testing.T) {
	var out strings.Builder
	PrintHours(&out, map[string]float64{"vm/lun": 1800, "vm/a": 360, "vm/b": 360, "drain": 36})
	wantIn(t, out.String(), "0.50 vm/lun cases=1\nhours:  0.20 vm/* cases=2\nhours:  0.01 * cases=1\nhours:  0.71 all cases=4\n")
}

func TestPartsThatRunAtOnceLoseNoResult(t *testing.T) {
	const writers = 20
	path := filepath.Join(t.TempDir(), "test.json")
	var all sync.WaitGroup
	for i := range writers {
		all.Go(func() {
			if err := Update(path, func(r *Report) { r.AddCase(Case{Name: fmt.Sprint(i), OK: true}) }); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	var got Counts
	if err := Update(path, func(r *Report) { got = r.Count() }); err != nil || got.Passed != writers {
		t.Errorf("got %s and %v, want %d passed", got, err, writers)
	}
}
