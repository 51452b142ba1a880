package doctor

import (
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

func TestMonHosts(t *testing.T) {
	for setting, want := range map[string][]string{
		"": nil,
		"10.0.0.1,10.0.0.2:6789 [fd00::1]:6789 fd00::2":           nil,
		"[v2:10.0.0.1:3300/0,v1:10.0.0.1:6789/0]":                 nil,
		"[v2:a.lan:3300/0,v1:a.lan:6789/0],[v2:[fd00::1]:3300/0]": {"a.lan"},
		"mon-a mon-b:6789,mon-c":                                  {"mon-a", "mon-b", "mon-c"},
	} {
		if got := hostNames(setting); !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", setting, got, want)
		}
	}
	nodes := []core.NodeSpec{{}, {BMC: &core.BMCSpec{Address: "10.1.0.1:623"}}, {BMC: &core.BMCSpec{Address: "bmc-b:623"}}, {BMC: &core.BMCSpec{Address: "bmc-c"}}}
	if got := bmcHosts(nodes); !slices.Equal(got, []string{"bmc-b", "bmc-c"}) {
		t.Errorf("BMCs: %q", got)
	}
}

func TestDoctorMonitors(t *testing.T) {
	dir := t.TempDir()
	conf, known := filepath.Join(dir, "ceph.conf"), filepath.Join(dir, cephconf.MonitorsFile)
	if got := monitorsProblem(t.Context(), conf, "10.0.0.1", known); got != nil {
		t.Errorf("before Ceph was reached: %q", *got)
	}
	all := cephconf.Monitors{Setting: "10.0.0.1", Monitors: []string{"[v2:10.0.0.1:3300,v1:10.0.0.1:6789]", "[v2:10.0.0.2:3300]", "[v2:10.0.0.3:3300]"}}
	if err := all.Save(known); err != nil {
		t.Fatal(err)
	}
	for setting, want := range map[string]string{
		"10.0.0.1": conf + " names 1 of Ceph's 3 monitors: without that one, programs that start can't use Ceph. " +
			"keepone knows the others. For the other programs set mon_host = 10.0.0.1,10.0.0.2,10.0.0.3 there",
		"10.0.0.8": conf + " names 0 of Ceph's 3 monitors: programs that start can't use Ceph. " +
			"keepone knows the others. For the other programs set mon_host = 10.0.0.1,10.0.0.2,10.0.0.3 there",
		"10.0.0.1,10.0.0.3": "",
	} {
		got := monitorsProblem(t.Context(), conf, setting, known)
		if got == nil || *got != want {
			t.Errorf("%s: %v, want %q", setting, got, want)
			continue
		}
		e := examination{found: map[core.NodeName]Findings{"a": {Monitors: got}, "older": {}}}
		if e.monitors(); !maps.Equal(problems(e), map[string]string{"a Ceph's monitors": want}) {
			t.Errorf("%s: %q", setting, problems(e))
		}
	}
}

func TestDoctorHostNames(t *testing.T) {
	type answers = map[string]string
	for name, row := range map[string]struct {
		found map[core.NodeName]answers
		want  map[string]string
	}{
		"only addresses": {map[core.NodeName]answers{"a": nil, "b": {}}, map[string]string{" host names": ""}},
		"equal":          {map[core.NodeName]answers{"a": {"bmc": "10.1.0.1"}, "b": {"bmc": "10.1.0.1"}, "older": nil}, map[string]string{" host name bmc": ""}},
		"one differs": {
			map[core.NodeName]answers{"a": {"bmc": "10.1.0.1"}, "b": {"bmc": "10.1.0.9"}, "c": {"bmc": "10.1.0.1"}},
			map[string]string{"b host name bmc": "resolves to 10.1.0.9 here, and to 10.1.0.1 on most nodes: correct its DNS or /etc/hosts"},
		},
		"unknown on one": {
			map[core.NodeName]answers{"a": {"bmc": "10.1.0.1"}, "b": {"bmc": "10.1.0.1"}, "c": {"bmc": "nothing"}},
			map[string]string{"c host name bmc": "resolves to nothing here, and to 10.1.0.1 on most nodes: correct its DNS or /etc/hosts"},
		},
		"a tie": {
			map[core.NodeName]answers{"a": {"bmc": "10.1.0.1"}, "b": {"bmc": "10.1.0.2"}},
			map[string]string{" host name bmc": "resolves to 10.1.0.1 on a; 10.1.0.2 on b: correct DNS or /etc/hosts there"},
		},
		"unknown everywhere": {
			map[core.NodeName]answers{"a": {"bmc": "nothing"}, "b": {"bmc": "nothing"}},
			map[string]string{" host name bmc": "resolves to nothing on every node: add it to DNS or to each /etc/hosts, or use its address"},
		},
	} {
		e := examination{found: map[core.NodeName]Findings{}}
		for node, hosts := range row.found {
			e.found[node] = Findings{HostNames: hosts}
		}
		e.hostNames()
		if got := problems(e); !maps.Equal(got, row.want) {
			t.Errorf("%s: %q, want %q", name, got, row.want)
		}
	}
}
