package released

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestDistinctKeepsEachLevelAndFormat(t *testing.T) {
	all, err := parse("# comment\na 1a 6 the log\r\nb 2b 6\nc 3c 6 backups\n\nd 4d 7\ne 5e 7\n")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, r := range Distinct(all) {
		got = append(got, r.Name)
	}
	if want := []string{"b", "c", "e"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestBadLineIsNamed(t *testing.T) {
	for _, line := range []string{"b 2b", "b 2b backups"} {
		if _, err := parse("a 1a 6\n" + line); err == nil || !strings.Contains(err.Error(), "releases.txt:2") {
			t.Errorf("%q: got %v, want an error for line 2", line, err)
		}
	}
}

func TestPageOfFormatsListsTheReleases(t *testing.T) {
	const (
		page = "../../docs/dev/formats.md"
		head = "| Release | Commit | Level | Introduced |\n|---|---|---|---|"
	)
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, found := strings.Cut(string(text), head)
	if !found {
		t.Fatalf("%s lacks the table of releases", page)
	}
	got, after, _ := strings.Cut(rest, "\n\n")
	var want strings.Builder
	for _, r := range All() {
		fmt.Fprintf(&want, "\n| %s | %s | %d | %s |", r.Name, r.Commit, r.Level, cmp.Or(r.Introduced, "No new format"))
	}
	if got == want.String() {
		return
	}
	if os.Getenv("GOLDEN") != "write" {
		t.Fatalf("the table in %s differs from releases.txt: run `make golden`", page)
	}
	if err := os.WriteFile(page, []byte(before+head+want.String()+"\n\n"+after), 0o644); err != nil {
		t.Fatal(err)
	}
}
