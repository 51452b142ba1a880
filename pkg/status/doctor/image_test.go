package doctor

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

func TestAddressProblem(t *testing.T) {
	for client, want := range map[string]string{
		"10.0.0.1:0/7": "", "v2:[fd00::1]:0/7": "", "": "", "10.9.9.9:0/7": "Ceph sees this node at 10.9.9.9",
	} {
		if got := addressProblem(client, ourLinks); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%q: %q, want %q", client, got, want)
		}
	}
}

func TestImageProblem(t *testing.T) {
	svc := core.ServiceSpec{Name: "one", Volume: core.VolumeSpec{Pool: "rbd", Image: "one"}}
	free := core.State{
		Spec:     core.Spec{Nodes: []core.NodeSpec{{Name: "a", Links: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}}},
		Services: map[core.ServiceName]core.Service{"one": {Name: "one"}},
	}
	held := free
	held.Services = map[core.ServiceName]core.Service{"one": {Name: "one", Grant: &core.Grant{Node: "a"}}}
	member, outsider := []string{"10.0.0.1:0/7"}, []string{"10.9.9.9:0/7"}
	const begun = "2026-01-01T03:00:00Z"
	for name, row := range map[string]struct {
		image storage.Image
		state core.State
		want  string // in the reason; empty: the image can be taken
	}{
		"complete":               {storage.Image{Size: 1}, free, ""},
		"held":                   {storage.Image{Size: 1, Owners: member, Watchers: member}, held, ""},
		"empty":                  {storage.Image{}, free, "has size 0"},
		"copy of a mirror":       {storage.Image{Size: 1, Copy: true}, free, "rbd mirror image promote rbd/one"},
		"too many snapshots":     {storage.Image{Size: 1, Snapshots: 511}, free, "has 511 snapshots"},
		"the most snapshots":     {storage.Image{Size: 1, Snapshots: 510}, free, ""},
		"being created":          {storage.Image{Size: 1, Making: begun, Owners: member, Watchers: member}, free, "is being created since " + begun + " by " + member[0]},
		"incomplete":             {storage.Image{Size: 1, Making: begun}, free, "keepone volume create one --size SIZE --from TARBALL"},
		"filled by an adoption":  {storage.Image{Size: 1, Making: begun, Adoption: "1a", Owners: member, Watchers: member}, free, "`keepone adopt` continues it"},
		"adoption undone":        {storage.Image{Size: 1, Making: begun, Adoption: storage.AdoptionUndone}, free, "`rbd rm rbd/one`"},
		"incomplete, lock left":  {storage.Image{Size: 1, Making: begun, Owners: member}, free, "is incomplete"},
		"locked without a grant": {storage.Image{Size: 1, Owners: member}, free, "no node holds the service"},
		"copied by a job":        {storage.Image{Size: 1, Owners: member, Watchers: member, JobClient: member[0]}, free, "wait for a volume job"},
		"job was interrupted":    {storage.Image{Size: 1, Owners: member, JobClient: member[0]}, free, ""},
		"mapped after a job":     {storage.Image{Size: 1, Owners: member, JobClient: outsider[0]}, free, "keepone volume claim one"},
		"left mapped":            {storage.Image{Size: 1, Owners: member}, free, "keepone volume claim one"},
		"locked by an outsider":  {storage.Image{Size: 1, Owners: outsider}, free, "is locked by 10.9.9.9:0/7, which is not in this cluster"},
	} {
		if got := imageProblem(row.image, row.state, svc); (got == "") != (row.want == "") || !strings.Contains(got, row.want) {
			t.Errorf("%s: %q, want %q", name, got, row.want)
		}
	}
}

// TestDoctorCountsSnapshots: doctor warns before no node can map the image.
func TestDoctorCountsSnapshots(t *testing.T) {
	for count, fine := range map[int]bool{ceph.ManySnapshots - 1: true, ceph.ManySnapshots: false} {
		e := examined(func(s *api.Snapshot) {
			s.State.Spec.Services[0].Volume = core.VolumeSpec{Pool: "rbd", Image: "one"}
			s.Facts.View.Nodes["a"].Report.Ready["front"] = core.Ready{OK: true, Snapshots: manySnapshots(storage.Image{Snapshots: count})}
		})
		e.snapshots()
		if len(e.checks) != 1 || e.checks[0].OK != fine || (!fine && !strings.Contains(e.checks[0].Text, "rbd/one has 400 snapshots")) {
			t.Errorf("%d snapshots: %+v", count, e.checks)
		}
	}
}
