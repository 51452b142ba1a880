package pacemaker

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// managed is the healthy cluster, managed by Pacemaker.
func managed() api.Snapshot {
	snapshot := statustest.Healthy()
	snapshot.State.Spec.Manager = core.ManagerPacemaker
	FactsOf.Set(&snapshot.Facts.Extra, &Facts{
		Age: 800 * time.Millisecond, DC: "b", Stonith: true,
		Corosync: &Corosync{Quorate: true, Members: []string{"a", "b", "w"}},
		Nodes:    []NodeFacts{{Name: "a", Online: true}, {Name: "b", Online: true}, {Name: "w", Online: true, Standby: true}},
		Resources: []ResourceFacts{
			{ID: "fence-keepone", Agent: "stonith:fence_keepone", Role: "Started", Nodes: []string{"b"}, Managed: true},
			{ID: "keepone-controller", Agent: "ocf:keepone:controller", Role: "Started", Nodes: []string{"a"}, Managed: true},
			{ID: "rbd-front", Agent: "ocf:keepone:rbd", Role: "Promoted", Nodes: []string{"a"}, Managed: true},
			{ID: "rbd-front", Agent: "ocf:keepone:rbd", Role: "Unpromoted", Nodes: []string{"b"}, Managed: true},
			{ID: "fs-front", Agent: "ocf:heartbeat:Filesystem", Role: "Started", Nodes: []string{"a"}, Managed: true},
			{ID: "container-front", Agent: "ocf:keepone:container", Role: "Started", Nodes: []string{"a"}, Managed: true},
		},
	})
	return snapshot
}

// pacemakerTrouble is Pacemaker without quorum, with disabled, banned and unmanaged resources.
func pacemakerTrouble() api.Snapshot {
	snapshot := managed()
	m := FactsOf.Of(snapshot.Facts.Extra)
	m.Age, m.Problem, m.DC, m.Stonith, m.Corosync.Quorate = 8*time.Second, "crm_mon did not answer", "", false, false
	m.Nodes[0].Unclean, m.Nodes[0].Online, m.Fencing = true, false, []string{"a"}
	m.Resources = m.Resources[1:]
	m.Resources[1].Failed, m.Resources[3].Blocked, m.Resources[4].Managed = true, true, false
	m.Resources[0].Disabled, m.Resources[3].Disabled, m.Resources[4].Disabled = "keepone-controller-clone", "group-front", "group-front"
	m.Bans = []BanFacts{{Resource: "rbd-front-clone", Node: "b"}}
	return snapshot
}

// pacemakerStopped is a cluster in which Pacemaker was stopped on the only other node.
func pacemakerStopped() api.Snapshot {
	snapshot := managed()
	FactsOf.Of(snapshot.Facts.Extra).Nodes[1].Online = false
	return snapshot
}

// sparedHolder is a cluster whose holder has lost its management network, and is cut off from its volume.
func sparedHolder() api.Snapshot {
	snapshot := managed()
	FactsOf.Of(snapshot.Facts.Extra).Nodes[0] = NodeFacts{Name: "a", Unclean: true}
	node := snapshot.State.Nodes["a"]
	node.State = core.NodeDown
	snapshot.State.Nodes["a"] = node
	snapshot.Facts.View.Nodes["a"] = core.NodeView{Live: core.LiveDown, Silent: 2 * time.Minute}
	service := snapshot.State.Services["front"]
	service.Grant = nil
	snapshot.State.Services["front"] = service
	own := snapshot.Facts.Own["b"]
	OwnSpared.Set(&own.Extra, map[core.NodeName]core.Verdict{"a": {Rule: core.RuleVMsWork, Reason: "its VMs work: its Ceph client of one/one-7 responds"}})
	snapshot.Facts.Own = map[core.NodeName]api.Own{"b": own}
	return snapshot
}

// pacemakerSilent is a node on which neither Pacemaker nor corosync answers.
func pacemakerSilent() api.Snapshot {
	snapshot := managed()
	FactsOf.Set(&snapshot.Facts.Extra, &Facts{Age: -1, Problem: "no Pacemaker answers on this node"})
	return snapshot
}

// TestPacemakerMaintenanceAdvice: keepone's maintenance mode also ends Pacemaker's
// maintenance-mode. Without it, Pacemaker's is ended with pcs.
func TestPacemakerMaintenanceAdvice(t *testing.T) {
	for own, want := range map[bool]string{false: "`pcs property set maintenance-mode=false`", true: "`keepone maintenance off`, which turns off Pacemaker's maintenance mode too"} {
		snapshot := managed()
		FactsOf.Of(snapshot.Facts.Extra).Maintenance, snapshot.State.Maintenance.On = true, own
		if !slices.ContainsFunc(statusOf(snapshot).Problems, func(p status.Problem) bool { return p.Next == "when the work is done: "+want }) {
			t.Errorf("keepone's own: %t: nothing says %q", own, want)
		}
	}
}

func TestMain(m *testing.M) {
	time.Local = time.UTC // of the files in testdata
	os.Exit(m.Run())
}

func statusOf(snapshot api.Snapshot) status.Status {
	return status.NewStatus(snapshot, []status.Feature{Status})
}

func TestGolden(t *testing.T) {
	text := func(snapshot api.Snapshot) string { return statustest.Text(t, report.StatusText, statusOf(snapshot)) }
	for name, got := range map[string]string{
		"status-pacemaker.txt": text(managed()), "status-pacemaker-trouble.txt": text(pacemakerTrouble()),
		"status-pacemaker-silent.txt": text(pacemakerSilent()), "status-pacemaker-left.txt": text(pacemakerStopped()),
		"status-pacemaker-spared.txt": text(sparedHolder()),
		"status-pacemaker.json":       statustest.JSON(t, StatusOf.Of(statusOf(pacemakerTrouble()).Extra)),
	} {
		t.Run(name, func(t *testing.T) { statustest.Golden(t, name, got) })
	}
}
