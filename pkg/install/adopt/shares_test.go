package adopt

import (
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/volume"
)

var imagesShare = core.ShareSpec{Mount: "/mnt/images", Path: "/var/lib/one/datastores/1", Source: "nas:/images"}

func TestPlanOfShares(t *testing.T) {
	const (
		nas   = "22 21 0:31 / /var/lib/one/datastores/1 rw,relatime shared:2 - nfs4 nas:/images rw"
		local = "22 21 0:31 / /var/lib/lxcfs rw shared:2 - fuse.lxcfs lxcfs rw"
		etab  = "\t10.0.0.0/24(rw,sync,root_squash)\n"
	)
	before := func(sections string) string { return sections + "== mounts" }
	for _, c := range []struct {
		name          string
		edits         []string
		shares        []core.ShareSpec
		refusal, note string
	}{
		{"configured", nil, []core.ShareSpec{imagesShare}, "", "gets that share from its node"},
		{"not configured", nil, nil, "has no such share", "[[service.share]]\nmount = \"/var/lib/one/datastores/1\"\nsource = \"nas:/images\"\n"},
		{"another source", []string{"nas:/images", "nas:/other"}, []core.ShareSpec{imagesShare}, "has no such share", ""},
		{"another path", []string{"datastores/1 rw", "datastores/2 rw"}, []core.ShareSpec{imagesShare}, "has no such share", ""},
		{"read-only", []string{"datastores/1 rw", "datastores/1 ro"}, nil, "has no such share", "read_only = true"},
		{"no share", []string{nas, local}, nil, "", ""},
		{"mounted from itself", []string{"nas:/images", "10.77.0.60:/images"}, nil, "from itself", ""},
		{"automounter", []string{"nfs4 nas:/images", "autofs systemd-1", "== mounts", before("== stores\n/var/lib/one/datastores/1\n")}, nil, "could not mount", ""},
		{"exports all datastores", []string{nas, local, "== mounts", before("== exports\n/var/lib/one" + etab)}, nil, "is itself the NFS server", ""},
		{"exports one datastore", []string{nas, local, "== mounts", before("== exports\n/var/lib/one/datastores/0" + etab)}, nil, "is itself the NFS server", ""},
		{
			"exports the target of a link",
			[]string{nas, local, "== mounts", before("== stores\n/srv/my data/1\n== exports\n/srv/my\\040data" + etab)},
			nil, "it exports /srv/my data.", "",
		},
		{
			"exports a bind mount",
			[]string{nas, "22 21 254:1 /var/lib/one/datastores /export/one rw - ext4 /dev/vda1 rw", "== mounts", before("== exports\n/export/one" + etab)},
			nil, "it exports /export/one.", "",
		},
		{"exports something else", []string{"== mounts", before("== exports\n/srv/backups" + etab)}, []core.ShareSpec{imagesShare}, "", ""},
		{"NFS_AUTO_ENABLE", []string{nas, local, "== mounts", before("== auto-nfs\nyes\n")}, nil, "", "NFS_AUTO_ENABLE"},
	} {
		t.Run(c.name, func(t *testing.T) {
			service := serviceAt("10.77.0.51/24")
			service.Shares = c.shares
			p := MakePlan(readFront(t, c.edits...), service, false)
			refusals, notes := strings.Join(p.Refusals, "\n"), strings.Join(p.Notes, "\n")
			if !strings.Contains(refusals, c.refusal) || (c.refusal == "") != (refusals == "") || !strings.Contains(notes, c.note) {
				t.Errorf("refusals: %s\nnotes: %s", refusals, notes)
			}
		})
	}
}

func TestDatabaseOnShareIsRefused(t *testing.T) {
	var p Plan
	home := core.ShareSpec{Path: "/var/lib/one", Source: "nas:/one"}
	f := Front{Database: Database{Backend: "sqlite"}, Mounts: []Mount{{Path: home.Path, Source: home.Source, Type: "nfs4"}}}
	p.shares(f, core.ServiceSpec{Shares: []core.ShareSpec{home}})
	if len(p.Refusals) != 1 || !strings.Contains(p.Refusals[0], "two front-ends could write to it") {
		t.Errorf("got %q", p.Refusals)
	}
}

func TestUnusableShares(t *testing.T) {
	service := core.ServiceSpec{Name: "one", Shares: []core.ShareSpec{imagesShare}}
	var s api.Snapshot
	s.State.Spec.Services = []core.ServiceSpec{service}
	s.State.Nodes = map[core.NodeName]core.Node{}
	s.Facts.View.Nodes = map[core.NodeName]core.NodeView{}
	s.Facts.Own = map[core.NodeName]api.Own{}
	add := func(name core.NodeName, state core.NodeState, checked volume.ShareState) {
		s.State.Spec.Nodes = append(s.State.Spec.Nodes, core.NodeSpec{Name: name, Witness: name == "witness"})
		s.State.Nodes[name] = core.Node{Name: name, State: state}
		s.Facts.View.Nodes[name] = core.NodeView{Report: &core.Report{}}
		var own api.Own
		volume.OwnShares.Set(&own.Extra, map[core.ServiceName][]volume.ShareState{"one": {checked}})
		s.Facts.Own[name] = own
	}
	add("n1", core.NodeOnline, volume.ShareState{Share: imagesShare})
	add("n2", core.NodeOnline, volume.ShareState{Share: imagesShare, Problem: "it is not mounted"})
	add("n3", core.NodeOnline, volume.ShareState{Share: core.ShareSpec{Source: "nas:/earlier"}})
	add("n4", core.NodeDown, volume.ShareState{})
	add("witness", core.NodeOnline, volume.ShareState{})
	want := []string{"on node n2, it is not mounted", "node n3 has not checked the share nas:/images yet: repeat the command in a few seconds"}
	if got := unusableShares(s, service); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
