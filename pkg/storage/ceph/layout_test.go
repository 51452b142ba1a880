package ceph

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// answers returns what Ceph 16 answered to Questions. In three-hosts n1 has two OSDs, and the pool
// "loose" may have copies on one host. In two-hosts the pool "narrow" has two copies, and needs both.
func answers(t *testing.T, name string) map[string][]byte {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name + ".json")
	if err != nil {
		t.Fatal(err)
	}
	var all map[string]json.RawMessage
	if err := json.Unmarshal(text, &all); err != nil {
		t.Fatal(err)
	}
	found := map[string][]byte{}
	for question, answer := range all {
		found[question] = answer
	}
	return found
}

// survey returns a Survey with a key that has all caps, and with a volume in each of the pools.
func survey(t *testing.T, name string, pools ...string) Survey {
	t.Helper()
	layout, err := Parse(answers(t, name))
	if err != nil {
		t.Fatal(err)
	}
	s := Survey{Layout: layout, Access: Access{MarksDown: true, FixesBlocklist: true}}
	for _, pool := range pools {
		s.Uses = append(s.Uses, Use{Pool: pool})
	}
	return s
}

// nodes are n1 to n3, at Ceph's addresses. w runs nothing of Ceph.
func nodes() []core.NodeSpec {
	var list []core.NodeSpec
	for i := 1; i <= 3; i++ {
		list = append(list, core.NodeSpec{
			Name: core.NodeName(fmt.Sprintf("n%d", i)), Links: []netip.Addr{netip.MustParseAddr(fmt.Sprintf("10.77.7.%d", i))},
		})
	}
	return append(list, core.NodeSpec{Name: "w", Links: []netip.Addr{netip.MustParseAddr("10.77.7.9")}})
}

func TestParse(t *testing.T) {
	l := survey(t, "three-hosts").Layout
	if len(l.Monitors) != 3 || l.Monitors[1].Host != "n2.example.org" || !l.Monitors[1].InQuorum || l.Monitors[1].At[0].String() != "10.77.7.2" {
		t.Errorf("monitors: %+v", l.Monitors)
	}
	if len(l.OSDs) != 4 || l.OSDs[3].Host != "n1" || !l.OSDs[3].Up || l.OSDs[3].At[0].String() != "10.77.7.1" {
		t.Errorf("OSDs: %+v", l.OSDs)
	}
	if l.Settings["mon_election_timeout"] != "2.000000" || l.value("mon_lease") != 5 {
		t.Errorf("settings: %v", l.Settings)
	}
	left := map[string]map[string]int{}
	for _, p := range l.Pools {
		left[p.Name] = map[string]int{}
		for host, copies := range p.OnHost {
			left[p.Name][host] = p.Copies - copies
		}
	}
	for pool, want := range map[string]map[string]int{
		"rbd":   {"n1": 2, "n2": 2, "n3": 2},
		"coded": {"n1": 2, "n2": 2, "n3": 2},
		"loose": {"n1": 1, "n2": 2, "n3": 2},
	} {
		if !maps.Equal(left[pool], want) {
			t.Errorf("copies of %s: %v, want %v", pool, left[pool], want)
		}
	}
	for _, question := range Questions {
		cut := answers(t, "three-hosts")
		cut[question.Command] = cut[question.Command][:len(cut[question.Command])/2]
		if _, err := Parse(cut); err == nil || !strings.Contains(err.Error(), question.Command) {
			t.Errorf("half an answer to %s: %v", question.Command, err)
		}
		delete(cut, question.Command)
		if _, err := Parse(cut); (err == nil) != question.Optional {
			t.Errorf("no answer to %s: %v", question.Command, err)
		}
	}
}

// TestPlacements: rules that are not of the usual form.
func TestPlacements(t *testing.T) {
	tree := crushTree{Nodes: []crushNode{{ID: -1, Name: "default", Type: "root"}}}
	for host := range 4 { // two in each of two racks, each with two OSDs of both classes
		if host%2 == 0 {
			tree.Nodes = append(tree.Nodes, crushNode{ID: -10 - host, Name: fmt.Sprintf("r%d", host/2), Type: "rack"})
			tree.Nodes[0].Children = append(tree.Nodes[0].Children, -10-host)
		}
		in := slices.IndexFunc(tree.Nodes, func(n crushNode) bool { return n.ID == -10-host/2*2 })
		tree.Nodes[in].Children = append(tree.Nodes[in].Children, -100-host)
		h := crushNode{ID: -100 - host, Name: fmt.Sprintf("h%d", host), Type: "host"}
		for osd := range 4 {
			id := host*4 + osd
			h.Children = append(h.Children, id)
			tree.Nodes = append(tree.Nodes, crushNode{ID: id, Name: fmt.Sprint("osd.", id), Type: "osd", Class: []string{"ssd", "hdd"}[osd%2], Weight: 1, Reweight: 1, Status: "up"})
		}
		tree.Nodes = append(tree.Nodes, h)
	}
	take := func(item string) crushStep { return crushStep{Op: "take", Item: item} }
	choose := func(op string, num int, of string) crushStep { return crushStep{Op: op, Num: num, Type: of} }
	emit := crushStep{Op: "emit"}
	for name, c := range map[string]struct {
		size, left int
		steps      []crushStep
	}{
		"hosts":                  {3, 2, []crushStep{take("default"), choose("chooseleaf_firstn", 0, "host"), emit}},
		"racks, too few":         {3, 1, []crushStep{take("default"), choose("chooseleaf_firstn", 0, "rack"), emit}},
		"any OSD":                {3, 0, []crushStep{take("default"), choose("choose_firstn", 0, "osd"), emit}},
		"any OSD of a class":     {3, 1, []crushStep{take("default~ssd"), choose("chooseleaf_firstn", 0, "osd"), emit}},
		"two on each of 2 hosts": {4, 2, []crushStep{take("default"), choose("choose_indep", 2, "host"), choose("chooseleaf_indep", 2, "osd"), emit}},
		"one rack":               {3, 1, []crushStep{take("r0"), choose("chooseleaf_firstn", 0, "host"), emit}},
		"SSD first, then HDD": {3, 1, []crushStep{
			take("default~ssd"), choose("chooseleaf_firstn", 1, "host"), emit, take("default~hdd"), choose("chooseleaf_firstn", -1, "host"), emit,
		}},
	} {
		copies, onHost := tree.place(crushRule{Steps: c.steps}, c.size)
		if got := copies - onHost["h0"]; got != c.left {
			t.Errorf("%s: %d copies left without a host, want %d", name, got, c.left)
		}
	}
}

// TestAddressesOn: a host that does not run keepone has no addresses in the cluster document. Its
// monitors and OSDs are found by its name in OpenNebula.
func TestAddressesOn(t *testing.T) {
	layout := survey(t, "three-hosts").Layout
	for _, c := range []struct {
		machine core.NodeSpec
		want    string
	}{
		{core.NodeSpec{Name: "n1"}, "[10.77.7.1]"},
		{core.NodeSpec{Name: "kvm7", HostName: "n2.example.org"}, "[10.77.7.2]"},
		{core.NodeSpec{Name: "kvm7", HostName: "10.77.7.3"}, "[10.77.7.3]"},
		{core.NodeSpec{Name: "kvm7"}, "[]"},
	} {
		if got := fmt.Sprint(layout.AddressesOn(c.machine)); got != c.want {
			t.Errorf("%s %s: %s, want %s", c.machine.Name, c.machine.HostName, got, c.want)
		}
	}
}
