package config

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const referencePage = "../../docs/reference/settings.md"

// keyReference is a row of the manual.
type keyReference struct {
	setting
	byDefault string
}

type tableReference struct {
	table string
	keys  []keyReference
}

// Defaults that are not values.
const (
	isRequired = "required"
	isNone     = "none"
)

// referenceOf returns the rows of tables. Tables with the same name are joined.
func referenceOf(tables []settingTable) []tableReference {
	var all []tableReference
	for _, t := range tables {
		if len(all) == 0 || all[len(all)-1].table != t.name {
			all = append(all, tableReference{table: t.name})
		}
		last := &all[len(all)-1]
		t.setDefaults()
		for _, s := range t.settings {
			byDefault := cmp.Or(s.defaultIs, tomlValue(s.field.effective()), isNone)
			if s.isRequired {
				byDefault = isRequired
			}
			last.keys = append(last.keys, keyReference{s, byDefault})
		}
	}
	return all
}

func documentReference() []tableReference { return referenceOf(documentTables()) }

func nodeFileReference() []tableReference { return referenceOf(nodeFileTables(&NodeFile{})) }

// sharedTables have the keys of another table.
var sharedTables = map[string]string{"service.fencing": "fencing", "host.bmc": "node.bmc", "host.fence": "node.fence"}

// TestReferencePage: docs/reference/settings.md has the tables that the settings declare.
// GOLDEN=write writes them.
func TestReferencePage(t *testing.T) {
	text, err := os.ReadFile(referencePage)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(text), "\n## Cluster document\n")
	document, node, ok2 := strings.Cut(rest, "\n## Node file\n")
	if !ok || !ok2 {
		t.Fatal("the page has no headings \"Cluster document\" and \"Node file\"")
	}
	page := before + "\n## Cluster document\n" + withTables(t, document, documentReference()) +
		"\n## Node file\n" + withTables(t, node, nodeFileReference())
	if page == string(text) {
		return
	}
	if os.Getenv("GOLDEN") != "write" {
		t.Fatal("docs/reference/settings.md is out of date: run GOLDEN=write go test ./pkg/config")
	}
	if err := os.WriteFile(referencePage, []byte(page), 0o644); err != nil {
		t.Fatal(err)
	}
}

// withTables replaces the table below the heading of each section.
func withTables(t *testing.T, part string, reference []tableReference) string {
	t.Helper()
	for _, table := range reference {
		heading := "Top level"
		if table.table != "" {
			heading = "`\\[+" + regexp.QuoteMeta(table.table) + "\\]+`"
		}
		below := regexp.MustCompile("(?m)^### " + heading + "\n(?:[^#|\n].*\n|\n)*")
		at := below.FindStringIndex(part)
		if at == nil {
			t.Fatalf("the page has no heading for [%s]", table.table)
		}
		old := regexp.MustCompile(`^(\|.*(\n|$))*`).FindString(part[at[1]:])
		part = part[:at[1]] + markdownTable(table) + part[at[1]+len(old):]
	}
	return part
}

func markdownTable(table tableReference) string {
	var b strings.Builder
	b.WriteString("| Key | Type | Default | Example | Description |\n|---|---|---|---|---|\n")
	for _, k := range table.keys {
		byDefault := k.byDefault
		if isLiteral.MatchString(byDefault) {
			byDefault = "`" + byDefault + "`"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | `%s` | %s |\n", k.key, k.field.kind(), byDefault, k.example, k.about)
	}
	return b.String()
}

// isLiteral matches a default that is a TOML value, not a description.
var isLiteral = regexp.MustCompile(`^(".*"|\[.*\]|[0-9]+|true|false)$`)

func TestEverySettingIsDescribed(t *testing.T) {
	for _, table := range slices.Concat(documentReference(), nodeFileReference()) {
		for _, k := range table.keys {
			if k.about == "" || k.example == "" {
				t.Errorf("[%s] %s needs a description and an example", table.table, k.key)
			}
		}
	}
}

// TestExamplesAreAccepted: each example of the manual passes the rules of its own key.
func TestExamplesAreAccepted(t *testing.T) {
	for _, table := range slices.Concat(documentTables(), nodeFileTables(&NodeFile{})) {
		for _, s := range table.settings {
			r := newReader("example", s.key+" = "+s.example)
			table.only(s.key).read(r.section())
			if len(r.problems) > 0 {
				t.Errorf("[%s]: %v", table.name, r.problems)
			}
		}
	}
}
