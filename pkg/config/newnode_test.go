package config

import (
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestNodeSection(t *testing.T) {
	links := func(last string) []netip.Addr {
		return []netip.Addr{netip.MustParseAddr("10.0.0." + last), netip.MustParseAddr("fd00::" + last)}
	}
	nodes := []core.NodeSpec{
		{Name: "n1", Links: links("1")},
		{Name: "n2", Links: links("2"), BMC: &core.BMCSpec{
			Address: "10.1.0.102", User: "keepone", Password: `"quoted" \ and ü`, CipherSuite: 3, GUID: "35303031-4d53-5a43-3133-303130303031",
		}},
		{Name: "w", Links: links("3"), Witness: true},
	}
	text := "cluster = \"garage\"\n"
	for _, node := range nodes {
		text += NodeSection(node)
	}
	spec, err := Parse(text, Options{File: "document"})
	if err != nil {
		t.Fatalf("%v:\n%s", err, text)
	}
	if !reflect.DeepEqual(spec.Nodes, nodes) {
		t.Errorf("%+v became %+v", nodes, spec.Nodes)
	}
}

// drawDocument draws a valid document with comments and blank lines in places where operators have
// them.
func drawDocument(t *rapid.T) string {
	between := rapid.SampledFrom([]string{"", "\n", "# about the next\n", "\n# about the next\n", "# about the last\n\n", "\n\n# [[node]]\n\n", "  # x\n"})
	parts := []string{
		"[timing]\nlease = \"3s\"\n", "[fencing]\nrequire = \"any\"\nproofs = [\n  \"bmc-off\", # first\n  \"storage\",\n]\n",
		"[[service]]\nname = \"one\"\n[service.volume]\npool = \"rbd\"\nimage = \"one\"\n[service.network]\nbridge = \"br0\"\naddresses = [\"10.0.0.50/24\"]\n",
	}
	for i := range rapid.IntRange(1, 4).Draw(t, "nodes") {
		node := fmt.Sprintf("[[node]]\nname = 'n%d'\nlinks = [\n  \"10.0.0.%[1]d\",\n]\n", i+1)
		if rapid.Bool().Draw(t, "bmc") {
			node += between.Draw(t, "in node") + fmt.Sprintf("  [node.bmc]\n  address = \"10.1.0.10%d\" # its BMC\n  user = \"u\"\n  password = \"\"\"\n# [[node]]\n\"\"\"\n", i+1)
		}
		parts = append(parts, node)
	}
	text := "cluster = \"garage\"\n"
	for _, part := range rapid.Permutation(parts).Draw(t, "parts") {
		text += between.Draw(t, "between") + part
	}
	text += between.Draw(t, "end")
	if rapid.Bool().Draw(t, "cut") {
		text = strings.TrimSuffix(text, "\n")
	}
	if rapid.Bool().Draw(t, "CRLF") {
		text = strings.ReplaceAll(text, "\n", "\r\n")
	}
	if rapid.Bool().Draw(t, "BOM") {
		text = "\ufeff" + text
	}
	return text
}

// TestAddNode: a new node adds its section, and changes nothing else in the text or its meaning.
func TestAddNode(t *testing.T) {
	opts := Options{File: "document", Growing: true}
	added := core.NodeSpec{
		Name: "new", Links: []netip.Addr{netip.MustParseAddr("10.0.0.9")},
		BMC: &core.BMCSpec{Address: "10.1.0.109", User: "keepone", Password: "p", CipherSuite: 17},
	}
	rapid.Check(t, func(t *rapid.T) {
		text := drawDocument(t)
		before, err := Parse(text, opts)
		if err != nil {
			t.Fatalf("drew a bad document: %v\n%s", err, text)
		}
		longer, err := AddNode(text, added)
		if err != nil {
			t.Fatal(err)
		}
		same := 0
		for same < len(text) && text[same] == longer[same] {
			same++
		}
		// One addition: what is after it is the rest of the text.
		whole := false
		for at := same; at >= 0 && !whole; at-- {
			whole = strings.HasSuffix(longer, text[at:])
		}
		after, err := Parse(longer, opts)
		before.Nodes = append(before.Nodes, added)
		if err != nil || !whole || !reflect.DeepEqual(before, after) || strings.Contains(strings.ReplaceAll(longer, "\r\n", ""), "\n") && strings.Contains(longer, "\r\n") {
			t.Fatalf("%v, whole %t:\n%s\nbecame\n%s", err, whole, text, longer)
		}
		for _, node := range after.Nodes {
			if node.BMC == nil {
				continue
			}
			const guid = "35303031-4d53-5a43-3133-303130303031"
			marked, err := SetGUID(longer, node.Name, guid)
			if err != nil {
				t.Fatal(err)
			}
			spec, err := Parse(marked, opts)
			if err != nil || spec.Node(node.Name).BMC.GUID != guid {
				t.Fatalf("%v:\n%s", err, marked)
			}
			spec.Node(node.Name).BMC.GUID = ""
			if !reflect.DeepEqual(spec, after) {
				t.Fatalf("the GUID changed more than itself:\n%s", marked)
			}
		}
	})
}

// TestAddNodeComments: a comment stays with the section that it is about.
func TestAddNodeComments(t *testing.T) {
	const section = "[[node]]\nname = \"n2\"\nlinks = [\"10.0.0.2\"]\n"
	node := core.NodeSpec{Name: "n2", Links: []netip.Addr{netip.MustParseAddr("10.0.0.2")}}
	for _, c := range []struct{ before, after string }{
		{"[[node]]\nname = 'n1'\n# guid later\n", "\n# the front-end\n[[service]]\n"},
		{"[[node]]\nname = 'n1'\n", "# the front-end\n[[service]]\n"},
		{"[[node]]\nname = 'n1'\n# guid later\n", ""},
		{"[[node]]\nname = 'n1'\n", "\n# the end\n"},
	} {
		want := c.before + "\n" + section + c.after
		if c.after != "" && c.after[0] != '\n' {
			want = c.before + "\n" + section + "\n" + c.after
		}
		if got, err := AddNode(c.before+c.after, node); err != nil || got != want {
			t.Errorf("%v, got\n%s\nwant\n%s", err, got, want)
		}
	}
	if _, err := AddNode("node = [{ name = 'n1' }]\n", node); err == nil || !strings.Contains(err.Error(), "[[node]]") {
		t.Error(err)
	}
}

// TestSetGUIDInline: a BMC may be written in one line or with dotted keys.
func TestSetGUIDInline(t *testing.T) {
	for _, bmc := range []string{`bmc = { address = "10.1.0.101", user = "u", password = "p" }`, "bmc.address = \"10.1.0.101\"\nbmc.user = \"u\"\nbmc.password = \"p\""} {
		text, err := SetGUID("cluster = 'c'\n[[node]]\nname = 'n1'\nlinks = ['10.0.0.1']\n"+bmc+"\n", "n1", "35303031-4d53-5a43-3133-303130303031")
		if err != nil {
			t.Fatal(err)
		}
		if spec, err := Parse(text, Options{File: "document"}); err != nil || spec.Nodes[0].BMC.GUID == "" {
			t.Errorf("%v:\n%s", err, text)
		}
		if _, err := SetGUID(text, "n1", "x"); err == nil {
			t.Error("replaced a GUID")
		}
	}
}
