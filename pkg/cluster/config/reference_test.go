package config

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const referencePage = "../../../docs/cluster-document.md"

// TestReferencePage: docs/cluster-document.md has the tables that reference.go describes.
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
	spec, nodeFile := defaultDocument(t), defaultNodeFile()
	page := before + "\n## Cluster document\n" + withTables(t, document, documentReference, spec) +
		"\n## Node file\n" + withTables(t, node, nodeFileReference, nodeFile)
	if page == string(text) {
		return
	}
	if os.Getenv("GOLDEN") != "write" {
		t.Fatal("docs/cluster-document.md is out of date: run GOLDEN=write go test ./pkg/cluster/config")
	}
	if err := os.WriteFile(referencePage, []byte(page), 0o644); err != nil {
		t.Fatal(err)
	}
}

// withTables replaces the table below the heading of each section.
func withTables(t *testing.T, part string, reference []tableReference, defaults *reader) string {
	t.Helper()
	for _, table := range reference {
		heading := "Top of the file"
		if table.table != "" {
			heading = "`\\[+" + regexp.QuoteMeta(table.table) + "\\]+`"
		}
		below := regexp.MustCompile("(?m)^### " + heading + "\n(?:[^#|\n].*\n|\n)*")
		at := below.FindStringIndex(part)
		if at == nil {
			t.Fatalf("the page has no heading for [%s]", table.table)
		}
		old := regexp.MustCompile(`^(\|.*(\n|$))*`).FindString(part[at[1]:])
		part = part[:at[1]] + markdownTable(t, table, defaults) + part[at[1]+len(old):]
	}
	return part
}

func markdownTable(t *testing.T, table tableReference, defaults *reader) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("| key | type | default | unit | example | meaning |\n|---|---|---|---|---|---|\n")
	for _, k := range table.keys {
		byDefault := k.byDefault
		if byDefault == "" && k.kind != kindTable {
			byDefault = defaultOf(t, defaults, table.table, k.key)
		}
		unit := k.unit
		switch k.kind {
		case kindDuration:
			unit = "ms, s, m, h"
		case kindSize:
			unit = "M, G, T"
		}
		example := k.example
		if example != "" {
			example = "`" + example + "`"
		}
		if strings.HasPrefix(byDefault, `"`) {
			byDefault = "`" + byDefault + "`"
		}
		row := fmt.Sprintf("| `%s` | %s | %s | %s | %s | %s |", k.key, k.kind, byDefault, unit, example, k.about)
		b.WriteString(strings.ReplaceAll(row, "|  |", "| |") + "\n")
	}
	return strings.ReplaceAll(b.String(), "|  |", "| |")
}

// defaultOf returns the value that a key has in a file with all defaults.
func defaultOf(t *testing.T, defaults *reader, path, key string) string {
	t.Helper()
	at := defaults.root
	for _, name := range append(strings.FieldsFunc(path, func(r rune) bool { return r == '.' }), key) {
		if at = at.last().entries[name]; at == nil {
			t.Fatalf("%s of [%s] has no default: set byDefault", key, path)
		}
	}
	if at.value.text == "" && len(at.elements) > 0 {
		var texts []string
		for _, element := range at.elements {
			texts = append(texts, quoteTOML(element.value.text))
		}
		return "`[" + strings.Join(texts, ", ") + "]`"
	}
	if at.value.raw.Length > 0 && strings.HasPrefix(string(defaults.parser.Raw(at.value.raw)), `"`) {
		return quoteTOML(at.value.text)
	}
	return "`" + at.value.text + "`"
}

// defaultDocument is a cluster document with every default, as `keepone config show` prints it.
func defaultDocument(t *testing.T) *reader {
	t.Helper()
	spec, err := Parse("cluster = \"c\"\nmanager = \"pacemaker\"\n[[notify]]\nname = \"phone\"\nurl = \"ntfy://a/b\"\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n"+
		"[node.bmc]\naddress = \"10.0.9.1\"\nuser = \"u\"\npassword = \"p\"\n[[service]]\nname = \"one\"\n[service.volume]\npool = \"rbd\"\nimage = \"one\"\n"+
		"[service.volume.cache]\nvolume_group = \"ssd\"\nsize = \"1G\"\n[service.backup]\nto = \"/mnt\"\n[service.network]\nbridge = \"br0\"\naddresses = [\"10.0.0.10/24\"]\n", Options{File: "c.toml"})
	if err != nil {
		t.Fatal(err)
	}
	return newDocumentReader("defaults", EffectiveDocument(spec))
}

func defaultNodeFile() *reader {
	node := DefaultNode()
	node.Watchdog = Watchdog{Device: "/dev/watchdog0", Timeout: defaultWatchdogTimeout}
	return newReader("defaults", node.Text())
}

// knownKeys returns the keys that a reader accepts, by table.
func knownKeys(root section) map[string][]string {
	keys := map[string]map[string]bool{}
	for _, s := range append([]section{root}, *root.sections...) {
		if keys[s.path] == nil {
			keys[s.path] = map[string]bool{}
		}
		maps.Copy(keys[s.path], s.known)
	}
	all := map[string][]string{}
	for path, known := range keys {
		all[path] = slices.Sorted(maps.Keys(known))
	}
	return all
}

func checkSameKeys(t *testing.T, reference []tableReference, parser map[string][]string) {
	t.Helper()
	for _, table := range reference {
		var keys []string
		for _, k := range table.keys {
			keys = append(keys, k.key)
			if k.kind != kindTable && k.kind != kindTables && (k.about == "" || k.example == "") {
				t.Errorf("[%s] %s has no description or example", table.table, k.key)
			}
		}
		slices.Sort(keys)
		if !slices.Equal(keys, parser[table.table]) {
			t.Errorf("[%s]: reference.go has %v, the parser knows %v", table.table, keys, parser[table.table])
		}
		delete(parser, table.table)
	}
	for path := range parser {
		t.Errorf("reference.go has no table [%s]", path)
	}
}

// TestReferenceKeys: reference.go describes exactly the keys that the parser knows.
func TestReferenceKeys(t *testing.T) {
	r := newDocumentReader("all", strings.Join([]string{
		"[timing]", "[fencing]", "[pacemaker]", "[power]", "[[power.ups]]", "[[notify]]", "[[node]]", "[node.bmc]", "[[node.fence]]", "[[service]]", "[service.volume]", "[service.volume.cache]",
		"[service.network]", "[service.backup]", "[service.restart]", "[service.opennebula]", "[[host]]", "[host.bmc]", "[service.fencing]", "[[service.probe]]",
	}, "\n"))
	parser := knownKeys(readDocument(r).root)
	if !slices.Equal(parser["service.fencing"], parser["fencing"]) {
		t.Errorf("[service.fencing] has other keys than [fencing]: %v", parser["service.fencing"])
	}
	delete(parser, "service.fencing")
	if !slices.Equal(parser["host.bmc"], parser["node.bmc"]) {
		t.Errorf("[host.bmc] has other keys than [node.bmc]: %v", parser["host.bmc"])
	}
	delete(parser, "host.bmc")
	checkSameKeys(t, documentReference, parser)

	r = newReader("all", "[ports]\n[ceph]\n[metrics]\n[web]\n[watchdog]\n[log]\n")
	root := r.section()
	readNodeFile(root)
	checkSameKeys(t, nodeFileReference, knownKeys(root))
}
