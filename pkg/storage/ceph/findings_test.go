package ceph

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestFindings compares all findings about several layouts with testdata/findings.txt.
func TestFindings(t *testing.T) {
	var b strings.Builder
	for _, c := range []struct {
		what  string
		s     Survey
		nodes []core.NodeSpec
	}{
		{"three hosts", survey(t, "three-hosts", "rbd", "coded"), nodes()},
		{"three hosts, copies anywhere", survey(t, "three-hosts", "loose"), nodes()},
		{"three hosts, the key may not run `osd down`", without(survey(t, "three-hosts", "rbd")), nodes()},
		{"three hosts, all on one node", survey(t, "three-hosts", "rbd"), oneNode()},
		{"three hosts, a monitor and an OSD are down", degraded(survey(t, "three-hosts", "rbd")), nodes()},
		{"two hosts", survey(t, "two-hosts", "rbd", "narrow"), nodes()},
		{"two hosts, one report is enough", reporters(survey(t, "two-hosts", "narrow")), nodes()},
		{"other machines", without(survey(t, "two-hosts", "rbd")), nodes()[3:]},
	} {
		fmt.Fprintf(&b, "# %s\n", c.what)
		for _, f := range c.s.Findings(c.nodes, "keepone") {
			if f.Problem != "" {
				fmt.Fprintf(&b, "BAD %s: %s\n", f.What, f.Problem)
			} else if f.Risk != "" {
				fmt.Fprintf(&b, "note %s: %s\n", f.What, f.Risk)
			} else {
				fmt.Fprintf(&b, "ok  %s: %s\n", f.What, f.Fine)
			}
		}
		b.WriteString("\n")
	}
	if os.Getenv("GOLDEN") == "write" {
		if err := os.WriteFile("testdata/findings.txt", []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile("testdata/findings.txt")
	if err != nil || b.String() != string(want) {
		t.Errorf("%v: got\n%s", err, b.String())
	}
}

func without(s Survey) Survey { s.Access.MarksDown = false; return s }

// oneNode is a node with all addresses of Ceph.
func oneNode() []core.NodeSpec {
	all := nodes()
	for _, n := range all[1:3] {
		all[0].Links = append(all[0].Links, n.Links...)
	}
	return []core.NodeSpec{all[0], all[3]}
}

func degraded(s Survey) Survey {
	s.Layout.Monitors[2].InQuorum = false
	for i := range s.Layout.OSDs {
		s.Layout.OSDs[i].Up = s.Layout.OSDs[i].Host != "n3"
	}
	s.Layout.Pools[0].Copies = 2
	delete(s.Layout.Pools[0].OnHost, "n3")
	return s
}

func reporters(s Survey) Survey {
	s.Layout.Settings[minReporters] = "1"
	return s
}
