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

const referencePage = "../../docs/settings.md"

// keyReference is the part of a setting that does not depend on the type of its table.
type keyReference struct {
	key, kind, byDefault, example, about string
	effect                               Effect
	isSensitive                          bool
}

type tableReference struct {
	table string
	keys  []keyReference
}

func referenceOf[T any](t settingTable[T]) tableReference {
	reference := tableReference{table: t.name}
	for _, s := range t.settings {
		key := keyReference{key: s.key, kind: s.kind, byDefault: s.byDefault, example: s.example, about: s.about, effect: s.effect}
		if s.value != nil {
			var empty T
			_, key.isSensitive = s.value(empty).(sensitive)
		}
		reference.keys = append(reference.keys, key)
	}
	return reference
}

func documentReference() []tableReference {
	volume := referenceOf(volumeSettings)
	volume.keys = append(volume.keys, referenceOf(snapshotSettings).keys...)
	return []tableReference{
		referenceOf(topSettings),
		referenceOf(timingSettings),
		referenceOf(policySettings),
		referenceOf(pacemakerSettings),
		referenceOf(powerSettings),
		referenceOf(upsSettings),
		referenceOf(notifySettings),
		referenceOf(nodeSettings),
		referenceOf(bmcSettings),
		referenceOf(deviceSettings),
		referenceOf(hostSettings),
		referenceOf(serviceSettings),
		volume,
		referenceOf(cacheSettings),
		referenceOf(backupSettings),
		referenceOf(networkSettings),
		referenceOf(openNebulaSettings),
		referenceOf(restartSettings),
		referenceOf(shareSettings),
		referenceOf(probeSettings),
	}
}

func nodeFileReference() []tableReference {
	var tables []tableReference
	for _, table := range nodeFileSettings {
		tables = append(tables, referenceOf(table))
	}
	return tables
}

// sharedTables have the keys of another table.
var sharedTables = map[string]string{"service.fencing": "fencing", "host.bmc": "node.bmc", "host.fence": "node.fence"}

// TestReferencePage: docs/settings.md has the tables that the settings declare.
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
	page := before + "\n## Cluster document\n" + withTables(t, document, documentReference(), spec) +
		"\n## Node file\n" + withTables(t, node, nodeFileReference(), nodeFile)
	if page == string(text) {
		return
	}
	if os.Getenv("GOLDEN") != "write" {
		t.Fatal("docs/settings.md is out of date: run GOLDEN=write go test ./pkg/config")
	}
	if err := os.WriteFile(referencePage, []byte(page), 0o644); err != nil {
		t.Fatal(err)
	}
}

// withTables replaces the table below the heading of each section.
func withTables(t *testing.T, part string, reference []tableReference, defaults *reader) string {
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
		part = part[:at[1]] + markdownTable(t, table, defaults) + part[at[1]+len(old):]
	}
	return part
}

func markdownTable(t *testing.T, table tableReference, defaults *reader) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("| Key | Type | Default | Example | Description |\n|---|---|---|---|---|\n")
	for _, k := range table.keys {
		byDefault := k.byDefault
		if byDefault == "" {
			byDefault = defaultOf(t, defaults, table.table, k.key)
		}
		if isLiteral.MatchString(byDefault) {
			byDefault = "`" + byDefault + "`"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | `%s` | %s |\n", k.key, k.kind, byDefault, k.example, k.about)
	}
	return b.String()
}

// isLiteral matches a default that is a TOML value, not a description.
var isLiteral = regexp.MustCompile(`^(".*"|[0-9]+|true|false)$`)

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
		var declared, parsed []string
		for _, k := range table.keys {
			declared = append(declared, k.key)
			if k.kind == "" || k.about == "" || k.example == "" {
				t.Errorf("[%s] %s needs a kind, a description and an example", table.table, k.key)
			}
		}
		for _, key := range parser[table.table] {
			if _, isTable := parser[joinPath(table.table, key)]; !isTable {
				parsed = append(parsed, key)
			}
		}
		slices.Sort(declared)
		if !slices.Equal(declared, parsed) {
			t.Errorf("[%s] declares %v, but the parser reads %v", table.table, declared, parsed)
		}
	}
	for path, keys := range parser {
		original, isShared := sharedTables[path]
		isDeclared := slices.ContainsFunc(reference, func(r tableReference) bool { return r.table == path })
		switch {
		case isShared && !slices.Equal(keys, parser[original]):
			t.Errorf("[%s] has other keys than [%s]: %v", path, original, keys)
		case !isShared && !isDeclared:
			t.Errorf("the table [%s] is not declared", path)
		}
	}
}

// TestReferenceKeys: exactly the keys that the parser reads are declared.
func TestReferenceKeys(t *testing.T) {
	r := newDocumentReader("all", strings.Join([]string{
		"[timing]", "[fencing]", "[pacemaker]", "[power]", "[[power.ups]]", "[[notify]]",
		"[[node]]", "[node.bmc]", "[[node.fence]]", "[[host]]", "[host.bmc]", "[[host.fence]]",
		"[[service]]", "[service.volume]", "[service.volume.cache]", "[service.network]", "[service.backup]",
		"[service.restart]", "[service.opennebula]", "[service.fencing]", "[[service.probe]]", "[[service.share]]",
	}, "\n"))
	checkSameKeys(t, documentReference(), knownKeys(readDocument(r).root))

	r = newReader("all", "[ports]\n[ceph]\n[metrics]\n[web]\n[watchdog]\n[log]\n")
	root := r.section()
	readNodeFile(root)
	checkSameKeys(t, nodeFileReference(), knownKeys(root))
}
