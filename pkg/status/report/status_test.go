package report

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

func hasProblem(s status.Status, about, words string) bool {
	return slices.ContainsFunc(s.Problems, func(p status.Problem) bool { return p.About == about && strings.Contains(p.Text, words) })
}

// TestServiceStoppedByGuard: an isolated holder reports that its guard has stopped the service,
// also before its agent reports it.
func TestServiceStoppedByGuard(t *testing.T) {
	for name, c := range map[string]struct {
		guard api.Guarded
		want  string
	}{
		"it runs":              {api.Guarded{Epoch: 7, Attempt: 1, Lease: time.Second}, status.StateRunning},
		"its guard stopped it": {api.Guarded{Epoch: 7, Attempt: 1, Stopped: true, Lease: -12 * time.Second}, status.StateWaiting},
		"an earlier run":       {api.Guarded{Epoch: 6, Attempt: 1, Stopped: true, Lease: -time.Hour}, status.StateRunning},
		"an earlier attempt":   {api.Guarded{Epoch: 7, Stopped: true, Lease: -time.Hour}, status.StateRunning},
	} {
		snapshot := isolated()
		snapshot.State.Services["front"].Grant.Run = 1
		snapshot.Facts.Own = map[core.NodeName]api.Own{snapshot.Facts.Self: {Runs: map[core.ServiceName]core.RunState{"front": core.RunRunning}}}
		snapshot.Facts.Guarded = map[core.ServiceName]api.Guarded{"front": c.guard}
		s := status.NewStatus(snapshot, nil)
		if got := s.Services[0]; got.State != c.want {
			t.Errorf("%s: %s (%s)", name, got.State, got.Reason)
		}
		if stopped := c.want != status.StateRunning; hasProblem(s, "service front", "no leader renewed its lease") != stopped {
			t.Errorf("%s: %+v", name, s.Problems)
		} else if stopped && s.Services[0].Since != "2026-03-14T03:04:48Z" {
			t.Errorf("%s: since %s", name, s.Services[0].Since)
		}
	}
}

// TestStatusWhileStarting: the status says that a starting service does not answer yet.
func TestStatusWhileStarting(t *testing.T) {
	for phase, want := range map[core.Phase]string{
		core.PhaseRunning: "Nothing is wrong.\n", core.PhaseStarting: "Nothing is wrong, but front does not respond yet: it is starting.\n",
	} {
		snapshot := statustest.Healthy()
		snapshot.State.Services["front"].Grant.Phase = phase
		var b bytes.Buffer
		if err := StatusText(&b, status.NewStatus(snapshot, nil), terminal.Style{}); err != nil || !strings.Contains(b.String(), want) {
			t.Errorf("%s: %v\n%s", phase, err, b.String())
		}
	}
}

// TestRestartedDaemonWithoutLeader: a service of which nothing is left on the node does not count
// as running.
func TestRestartedDaemonWithoutLeader(t *testing.T) {
	for want, guard := range map[string]map[core.ServiceName]api.Guarded{status.StateWaiting: {}, status.StateRunning: nil} {
		snapshot := isolated()
		snapshot.Facts.Own, snapshot.Facts.Guarded = nil, guard
		if got := status.NewStatus(snapshot, nil).Services[0]; got.State != want {
			t.Errorf("guard says %v: %s", guard, got.State)
		}
	}
}

// TestStateOfSilentHolder: the state of a service on a silent node has a question mark.
func TestStateOfSilentHolder(t *testing.T) {
	snapshot := statustest.Healthy()
	snapshot.Facts.View.Nodes["a"] = core.NodeView{Live: core.LiveSuspect, Silent: 1500 * time.Millisecond}
	var b bytes.Buffer
	if err := StatusText(&b, status.NewStatus(snapshot, nil), terminal.Style{Now: statustest.StartTime}); err != nil || !strings.Contains(b.String(), "running?") {
		t.Errorf("%v\n%s", err, b.String())
	}
}

// TestLinkAddressMismatch: a link counts as down if the cluster document has another address for
// it.
func TestLinkAddressMismatch(t *testing.T) {
	address := netip.MustParseAddr
	for name, c := range map[string]struct {
		uses []netip.Addr
		up   int
		says string
	}{
		"the document's":      {[]netip.Addr{address("10.0.0.1"), address("10.0.1.1")}, 2, ""},
		"another":             {[]netip.Addr{address("10.0.0.9"), address("10.0.1.1")}, 1, "it uses 10.0.0.9 on link 1, but the cluster document has 10.0.0.1"},
		"the other way round": {[]netip.Addr{address("10.0.1.1"), address("10.0.0.1")}, 0, "it uses 10.0.0.1 on link 2, but the cluster document has 10.0.1.1"},
		"one is missing":      {[]netip.Addr{address("10.0.0.1")}, 1, "it uses no address on link 2"},
		"it reports none":     {nil, 2, ""},
	} {
		snapshot := statustest.Healthy()
		snapshot.Facts.Own = map[core.NodeName]api.Own{"a": {Links: c.uses}}
		s := status.NewStatus(snapshot, nil)
		if got := s.Nodes[0].LinksText(); got[:1] != string(rune('0'+c.up)) {
			t.Errorf("%s: %s are up", name, got)
		}
		if c.says == "" && len(s.Problems) > 0 || c.says != "" && !hasProblem(s, "node a", c.says) || hasProblem(s, "node a", "no heartbeat on its link") {
			t.Errorf("%s: %+v", name, s.Problems)
		}
	}
}

// TestProblemOrder: problems that keep a service down come before minor ones.
func TestProblemOrder(t *testing.T) {
	snapshot := statustest.Healthy()
	snapshot.Facts.Links["a"] = map[int]time.Duration{0: 0, 1: time.Hour}
	snapshot.State.Spec.Services = append(snapshot.State.Spec.Services, core.ServiceSpec{Name: "zoo"})
	snapshot.State.Services["zoo"] = core.Service{Name: "zoo", Blocked: "its volume is damaged"}
	snapshot.State.Spec.Services[0].Nodes = []core.NodeName{"a"}
	b := snapshot.State.Nodes["b"]
	b.State = core.NodeDown
	snapshot.State.Nodes["b"] = b
	snapshot.Facts.View.Nodes["b"] = core.NodeView{Live: core.LiveDown, Silent: time.Minute}
	var about []string
	for _, p := range status.NewStatus(snapshot, nil).Problems {
		about = append(about, p.About)
	}
	if want := []string{"service zoo", "node b", "service front", "node a"}; !slices.Equal(slices.Compact(about), want) {
		t.Errorf("%v, want %v", about, want)
	}
	snapshot.Facts.Quorum = false
	if first := status.NewStatus(snapshot, nil).Problems[0]; first.About != "cluster" {
		t.Errorf("without a quorum the first problem is %+v", first)
	}
}

// TestRemovedServiceIsHidden: State keeps removed services for their epochs. The status shows one
// only while it still runs.
func TestRemovedServiceIsHidden(t *testing.T) {
	snapshot := withHistory()
	snapshot.State.Services["old"] = core.Service{Name: "old", Epoch: 3}
	s := status.NewStatus(snapshot, nil)
	if len(s.Services) != 1 || len(s.Problems) != 0 {
		t.Errorf("%+v %+v", s.Services, s.Problems)
	}
	if a, err := NewWhatIf(snapshot, nil, whatif.Loss{Node: "a"}); err != nil || len(a.Services) != 1 {
		t.Errorf("what-if: %+v, %v", a.Services, err)
	}
	g := core.Grant{Node: "a", BootID: "boot/a", Phase: core.PhaseRunning}
	snapshot.State.Services["old"] = core.Service{Name: "old", Epoch: 3, Grant: &g}
	if s := status.NewStatus(snapshot, nil); len(s.Services) != 2 {
		t.Errorf("one that still runs is not shown: %+v", s.Services)
	}
}

// TestFenceOfOtherService: the fence of one service does not change the state of another one on the
// same node.
func TestFenceOfOtherService(t *testing.T) {
	for target, want := range map[core.ServiceName]string{"front": status.StateFencing, "both": status.StateRunning} {
		snapshot := statustest.Healthy()
		snapshot.State.Fences = []core.Fence{{ID: 40, Attempt: 1, Node: "a", BootID: "boot/a", State: core.FenceRequested, Targets: []core.Target{{Service: target, Epoch: 7}}}}
		if got := status.NewStatus(snapshot, nil).Services[0]; got.State != want {
			t.Errorf("%s is being cut off: front is %s", target, got.State)
		}
	}
}

// TestOldFailureIsHidden: a failure is not shown after the service has answered again.
func TestOldFailureIsHidden(t *testing.T) {
	for kind, want := range map[core.EventKind]string{core.EventStarted: "", core.EventRestart: "failed on a: volume full"} {
		snapshot := statustest.Healthy()
		snapshot.State.History = append(snapshot.State.History, statustest.Event(9, 50, core.Event{Kind: kind, Service: "front"}))
		svc := core.Service{Name: "front", Epoch: 8, Failures: []core.Failure{{At: statustest.At(40), Node: "a", Reason: "volume full"}}}
		for _, svc.Grant = range []*core.Grant{nil, {Node: "b", Phase: core.PhaseStarting}} {
			snapshot.State.Services["front"] = svc
			s := status.NewStatus(snapshot, nil)
			if got := s.Services[0].Reason; got != want || hasProblem(s, "service front", "volume full") != (want != "") {
				t.Errorf("%s since, %s: %q, %+v", kind, s.Services[0].State, got, s.Problems)
			}
		}
	}
}

// TestSharedGUID: the advice never names a GUID that several BMCs report, because the cluster
// document can't have it twice.
func TestSharedGUID(t *testing.T) {
	const guid = "03000200-0400-0500-0006-000700080009"
	for name, c := range map[string]struct {
		a, b string
		want string
	}{
		"each has its own": {guid, "4c4c4544004a3310804bb4c04f565931", "`guid = "},
		"all have one":     {guid, strings.ReplaceAll(guid, "-", ""), "the BMCs of a, b report the same GUID, so leave guid out"},
	} {
		snapshot := statustest.Healthy()
		snapshot.Facts.View.Nodes["w"].Report.BMCIdentities = map[core.NodeName]core.Identity{"a": {GUID: c.a}, "b": {GUID: c.b}}
		advised := 0
		for _, p := range status.NewStatus(snapshot, nil).Problems {
			if p.Kind.ID == "identity" && strings.Contains(p.Next, c.want) {
				advised++
			}
		}
		if advised != 2 {
			t.Errorf("%s: %+v", name, status.NewStatus(snapshot, nil).Problems)
		}
		var b bytes.Buffer
		if err := FenceCheckText(&b, status.NewFenceCheck(api.FenceCheck{Look: snapshot}, nil), terminal.Style{Width: 400}); err != nil || !strings.Contains(b.String(), c.want) {
			t.Errorf("%s: %v\n%s", name, err, b.String())
		}
	}
}

// TestTimeZones: text has local times with their zone, JSON has UTC.
func TestTimeZones(t *testing.T) {
	was := time.Local
	defer func() { time.Local = was }()
	time.Local = time.FixedZone("CET", 3600)
	var fence, history, explain, st bytes.Buffer
	f := NewFences(fenced())
	h := NewHistory(events(), "", 0)
	for _, err := range []error{
		FenceText(&fence, f.Fences[0], terminal.Style{}), HistoryText(&history, h, terminal.Style{}), explainText(&explain, h, core.Spec{}, 37, terminal.Style{}), StatusText(&st, status.NewStatus(statustest.Healthy(), nil), terminal.Style{}),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for what, c := range map[string]struct{ text, want string }{
		"fence show": {fence.String(), "2026-03-14 03:51:43 CET"}, "history": {history.String(), "Saturday 2026-03-14 (CET)\n03:50:05"},
		"explain": {explain.String(), "2026-03-14 04:04:52 CET"}, "status": {st.String(), "04:05:00 CET"},
	} {
		if !strings.Contains(c.text, c.want) || strings.Contains(c.text, "Z ") {
			t.Errorf("%s has no %q:\n%s", what, c.want, c.text)
		}
	}
	if f.Fences[0].Ordered != "2026-03-14T02:51:43Z" || !strings.HasSuffix(h.Events[0].At, "Z") {
		t.Errorf("JSON has %s and %s", f.Fences[0].Ordered, h.Events[0].At)
	}
}

// TestExplainOutage: explain shows the start after a loss of quorum, and how long users waited.
func TestExplainOutage(t *testing.T) {
	phases := core.Phases{Storage: time.Second, Start: 500 * time.Millisecond, Probe: 250 * time.Millisecond}
	start := phases
	phases.Detect = 28 * time.Second
	h := NewHistory([]core.Event{
		statustest.Event(70, 100, core.Event{Kind: core.EventFailed, Service: "front", Node: "a", Epoch: 7, Reason: "stopped: its lease has ended"}),
		statustest.Event(71, 102, core.Event{Kind: core.EventStarted, Service: "front", To: "a", Epoch: 8, Reason: "answers on a", Phases: &start}),
		statustest.Event(72, 103, core.Event{Kind: core.EventOutage, Service: "front", Node: "a", Epoch: 8, Reason: "users waited 29.8s", Phases: &phases}),
	}, "", 0)
	for id, want := range map[uint64][]string{
		71: {"after 1.75 s", "Users waited 29.75 s: `keepone explain 72`"},
		72: {"Phases of the 29.75 s", "detect    28.00 s  no leader had a quorum", "its lease has ended", "responds on a"},
	} {
		var b bytes.Buffer
		if err := explainText(&b, h, core.Spec{}, id, terminal.Style{Width: 200}); err != nil {
			t.Fatal(err)
		}
		for _, words := range want {
			if !strings.Contains(b.String(), words) {
				t.Errorf("explain %d has no %q:\n%s", id, words, b.String())
			}
		}
	}
}

func TestBMCNotTried(t *testing.T) {
	for name, tried := range map[string]map[core.NodeName]string{"not tried": nil, "ready": {"n1": ""}} {
		snapshot := api.Snapshot{
			State: core.State{
				Cluster: "test", Level: core.OldestLevel,
				Spec:  core.Spec{Cluster: "test", Nodes: []core.NodeSpec{{Name: "n1", BMC: &core.BMCSpec{GUID: "x"}}, {Name: "n2"}}},
				Nodes: map[core.NodeName]core.Node{"n1": {Name: "n1", State: core.NodeOnline}, "n2": {Name: "n2", State: core.NodeOnline}},
			},
			Facts: api.Facts{Self: "n2", Leader: "n2", Quorum: true, View: core.View{Self: "n2", Nodes: map[core.NodeName]core.NodeView{
				"n1": {Live: core.LiveOnline, Daemon: true},
				"n2": {Live: core.LiveOnline, Daemon: true, Report: &core.Report{BMCs: tried}},
			}}},
		}
		if got := status.NewStatus(snapshot, nil).Nodes[0].BMC; got != name {
			t.Errorf("%v: BMC is %q, not %q", tried, got, name)
		}
	}
}
