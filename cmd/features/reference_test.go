package features

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// checkTable checks the table that follows the marker <!--NAME--> on a page of the reference. GOLDEN=write updates it.
func checkTable(t *testing.T, page, name string, rows []string) {
	t.Helper()
	path := "../../docs/reference/" + page
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	marker := "<!--" + name + "-->\n"
	if !strings.Contains(string(text), marker) {
		t.Fatalf("%s lacks the marker %s", path, marker)
	}
	table := marker + "\n" + strings.Join(rows, "\n") + "\n"
	want := regexp.MustCompile(marker+`(?:\n(?:\|.*\n)+)?`).ReplaceAllLiteralString(string(text), table)
	if want == string(text) {
		return
	}
	if os.Getenv("GOLDEN") != "write" {
		t.Fatalf("%s is out of date: run `make golden`", path)
	}
	if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestProblemsPage(t *testing.T) {
	rows := []string{"| Kind | Problem | Severity | Notified | What to do |", "|---|---|---|---|---|"}
	for _, kind := range status.Kinds() {
		if kind.Help == "" {
			t.Errorf("the kind %s has no Help", kind.ID)
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s | %s | %s |", kind.ID, kind.Title, kind.Severity(), whenNotified(kind), kind.Help))
	}
	checkTable(t, "problems.md", "problems", rows)
}

func whenNotified(kind *status.Kind) string {
	switch {
	case kind.Notified == status.ByEvents:
		return "By its events"
	case kind.Notified == status.Never, kind.Severity() == core.SeverityInfo:
		return "No"
	}
	return "After " + terminal.Duration(kind.After.Seconds())
}

func TestReasonsPage(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "../../pkg/opennebula/protection_reasons.go", nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	var rows []string
	for node := range ast.Preorder(file) {
		constant, isConstant := node.(*ast.ValueSpec)
		if !isConstant {
			continue
		}
		meaning, fix, hasFix := strings.Cut(strings.Join(strings.Fields(constant.Doc.Text()), " "), ". Fix: ")
		if !hasFix {
			t.Errorf("the comment of %s needs its meaning, and a sentence that begins with \"Fix:\"", constant.Names[0])
		}
		value := strings.Trim(constant.Values[0].(*ast.BasicLit).Value, `"`)
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s |", value, meaning, strings.TrimSuffix(fix, ".")))
	}
	slices.Sort(rows)
	checkTable(t, "vm-protection.md", "reasons", append([]string{"| Reason | Meaning | What to do |", "|---|---|---|"}, rows...))
}
