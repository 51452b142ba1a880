package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestDeepNestingIsRefused(t *testing.T) {
	for name, line := range map[string]string{
		"dotted key":    strings.Repeat("k.", 100_000) + "k = 1",
		"header":        "[" + strings.Repeat("k.", 100_000) + "k]",
		"inline tables": "k = " + strings.Repeat("{k = ", 5000) + "1" + strings.Repeat("}", 5000),
		"arrays":        "k = " + strings.Repeat("[", 5000) + strings.Repeat("]", 5000),
	} {
		_, err := Parse("cluster = \"c\"\n"+line+"\n", Options{File: "c.toml"})
		if err == nil || !strings.HasPrefix(err.Error(), "c.toml:2:") || !strings.HasSuffix(err.Error(), "nested more than 16 levels deep") {
			t.Errorf("%s: %.200v", name, err)
		}
	}
}

// The deepest way to write a valid document stays below the limit.
func TestInlineDocumentOpens(t *testing.T) {
	const text = `cluster = "c"
node = [{name = "a", links = ["10.0.0.1"], fence = [{agent = "fence_apc", options = {ip = "10.0.9.1", plug = 1}}]}]`
	if _, err := Parse(text, Options{UserInput: true}); err != nil {
		t.Error(err)
	}
}

func TestManyProblemsAreTruncated(t *testing.T) {
	var unknown strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&unknown, "key%d = 1\n", i)
	}
	_, err := Parse(unknown.String()+goodDocument(t), Options{File: "c.toml"})
	var problems Problems
	if !errors.As(err, &problems) || len(problems) != maxProblems+1 {
		t.Fatalf("got %d problems", len(problems))
	}
	if got, want := problems[maxProblems].String(), "c.toml: 950 more problems not shown"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProbeLimit(t *testing.T) {
	withProbes := func(n int) string { // the good document has one
		return goodDocument(t) + strings.Repeat("[[service.probe]]\nkind = \"tcp\"\nport = 22\n", n-1)
	}
	if _, err := Parse(withProbes(maxProbes), Options{UserInput: true}); err != nil {
		t.Error(err)
	}
	if _, err := Parse(withProbes(maxProbes+1), Options{UserInput: true}); err == nil {
		t.Error("a new document has too many probes")
	}

	// The stored document has more problems than are reported. That must not hide a new one.
	stored := withProbes(200)
	if _, _, err := ParseChange(withProbes(199), stored, Options{}); err != nil {
		t.Errorf("removing a probe: %v", err)
	}
	if _, _, err := ParseChange(withProbes(201), stored, Options{}); err == nil {
		t.Error("a probe was added beyond the limit")
	}
}

func TestLongMessageIsTruncated(t *testing.T) {
	_, err := Parse(strings.Repeat("k", 100_000)+" = 1\n"+goodDocument(t), Options{})
	if err == nil || len(err.Error()) > 2*maxMessage {
		t.Errorf("got %.100v", err)
	}
}

func TestItemLimitAppliesToNewDocuments(t *testing.T) {
	text := goodDocument(t) + "[[service.probe]]\nkind = \"exec\"\ncommand = [" + strings.Repeat(`"a",`, maxItems) + "]\n"
	if _, err := Parse(text, Options{}); err != nil {
		t.Errorf("a stored document does not open: %v", err)
	}
	_, err := Parse(text, Options{UserInput: true})
	_, _, errOfChange := ParseChange(text, text, Options{})
	for _, err := range []error{err, errOfChange} {
		if err == nil || !strings.Contains(err.Error(), "more than 20000 keys") {
			t.Errorf("got %v", err)
		}
	}
}
