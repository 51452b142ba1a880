package manual

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/test/harness"
)

func TestTutorialPageSurvivesParsing(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("../../..", tutorialPage))
	if err != nil {
		t.Fatal(err)
	}
	parts, err := parsePage(string(page))
	if err != nil {
		t.Fatal(err)
	}
	if renderPage(parts) != string(page) {
		t.Error("rendering the parts does not restore the page")
	}
	for _, part := range parts {
		if strings.HasPrefix(part.command, "keepone ") && part.output == "" {
			t.Errorf("line %d: %s has no output: run `make manual`", part.line, part.command)
		}
	}
}

func TestParsePage(t *testing.T) {
	const page = "```\nroot@n1:~# only an example\n```\n" +
		"<!-- lab: omit \"  two words\" next -->\n" +
		"```console\nroot@n2:~# keepone status\nfirst\n\nthird\n```\n"
	parts, err := parsePage(page)
	if err != nil {
		t.Fatal(err)
	}
	if got := parts[3].directive; !slices.Equal(got, []string{"omit", "  two words", "next"}) {
		t.Errorf("directive: %q", got)
	}
	commands := slices.DeleteFunc(parts, func(p pagePart) bool { return p.command == "" })
	if len(commands) != 1 {
		t.Fatalf("commands: %+v", commands)
	}
	if c := commands[0]; c.node != "n2" || c.command != "keepone status" || c.output != "first\n\nthird\n" || c.line != 6 {
		t.Errorf("command: %+v", c)
	}
	for _, bad := range []string{
		"```console\noutput without a command\n```\n",
		"```console\nroot@n1:~# true\n",
		"<!-- lab: omit \"open quote -->\n",
	} {
		if _, err := parsePage(bad); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func TestOmission(t *testing.T) {
	const output = "alpha\nbeta\ngamma\ndelta\n"
	for _, c := range []struct {
		omission
		want string // empty: an error
	}{
		{omission{from: "bet", to: "del"}, "alpha\n[…]\ndelta\n"},
		{omission{from: "gamma"}, "alpha\nbeta\n[…]\n"},
		{omission{from: "epsilon"}, ""},
		{omission{from: "gamma", to: "alpha"}, ""},
	} {
		got, err := c.apply(output)
		if got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: %q, %v", c.omission, got, err)
		}
	}
}

func TestSameShape(t *testing.T) {
	const page = "Event 27, Tuesday 10:22:32: one  running  n1  0.9 s\n  read twice, 115ms apart\n"
	for output, same := range map[string]bool{
		"Event 131, Sunday 09:01:02: one running n3 1 min 5 s read twice,\n1.2 s apart\n":  true,
		"Event 27, Tuesday 10:22:32: one  stopped  n1  0.9 s\n  read twice, 115ms apart\n": false,
		"Event 27, Tuesday 10:22:32: one  running  n1  0.9 s\n":                            false,
		page + "A new line.\n": false,
		"":                     false,
	} {
		if err := sameShape(page, output); (err == nil) != same {
			t.Errorf("%q: %v", output, err)
		}
	}
}

func TestPlainText(t *testing.T) {
	got := harness.PlainText("\x1b[1mName:\x1b[0m \r\nworking\rdone\r\r\n")
	if got != "Name:\ndone\n" {
		t.Errorf("%q", got)
	}
}
