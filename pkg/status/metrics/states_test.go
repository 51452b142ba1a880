package metrics

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// stateSeries returns the series of keepone_service_state on a page, with their values.
func stateSeries(page string) map[string]string {
	all := map[string]string{}
	for line := range strings.Lines(page) {
		if series, value, _ := strings.Cut(strings.TrimSpace(line), " "); strings.HasPrefix(series, "keepone_service_state{") {
			all[series] = value
		}
	}
	return all
}

// TestStateSeriesStay: a failover from a to b changes values. No series ends or begins, and exactly
// one is 1 at each step.
func TestStateSeriesStay(t *testing.T) {
	look := twoNodes()
	page := scrape(t, func() api.Snapshot { return look })
	series := func(state, holder string) string {
		return fmt.Sprintf(`keepone_service_state{holder=%q,service="front",state=%q}`, holder, state)
	}
	before := stateSeries(page())
	if want := 2*len(statesWithHolder) + len(statesWithoutHolder); len(before) != want {
		t.Errorf("%d series, want %d", len(before), want)
	}
	for _, step := range []struct {
		svc  core.Service
		want string
	}{
		{core.Service{Grant: &core.Grant{Node: "a", Phase: core.PhaseRunning}}, series("running", "a")},
		{core.Service{Grant: &core.Grant{Node: "a", Phase: core.PhaseContained}}, series("contained", "a")},
		{core.Service{}, series("waiting", "")},
		{core.Service{Blocked: "no node"}, series("blocked", "")},
		{core.Service{Stopped: true}, series("stopped", "")},
		{core.Service{Grant: &core.Grant{Node: "b", Phase: core.PhaseRunning}}, series("fencing", "b")}, // b is down
	} {
		step.svc.Name = "front"
		look.State.Services = map[core.ServiceName]core.Service{"front": step.svc}
		now := stateSeries(page())
		for name, value := range now {
			if _, was := before[name]; !was {
				t.Errorf("%s: new series %s", step.want, name)
			}
			if (value == "1") != (name == step.want) {
				t.Errorf("%s: %s is %s", step.want, name, value)
			}
		}
		if len(now) != len(before) {
			t.Errorf("%s: %d series, had %d", step.want, len(now), len(before))
		}
	}
}

// TestEveryStateHasASeries: a new state must be in one of the lists. One on a node that may not run
// the service any more has a series too.
func TestEveryStateHasASeries(t *testing.T) {
	for _, state := range status.ServiceStates {
		if !slices.Contains(statesWithHolder, state) && !slices.Contains(statesWithoutHolder, state) {
			t.Errorf("no series for %s", state)
		}
	}
	look := twoNodes()
	look.State.Spec.Services[0].Nodes = []core.NodeName{"b"}
	if got := stateSeries(scrape(t, func() api.Snapshot { return look })())[`keepone_service_state{holder="a",service="front",state="running"}`]; got != "1" {
		t.Errorf("a holder that the document does not allow: %q", got)
	}
}

// TestOperationMetrics: problems of each severity, failing targets, certificates and this node's leases.
func TestOperationMetrics(t *testing.T) {
	look := twoNodes()
	look.State.Deliveries = map[string]core.Delivery{"phone": {Failure: "refused"}, "mail": {}}
	look.Facts.Own["b"] = api.Own{Certificate: api.Validity{Node: look.Facts.At.AddDate(5, 0, 0)}}
	look.Facts.Guarded = map[core.ServiceName]api.Guarded{"front": {Epoch: 7, Lease: 2500e6}}
	page := scrape(t, func() api.Snapshot { return look })()
	for _, want := range []string{
		`keepone_problems{severity="critical"} 0`, `keepone_problems{severity="info"} 0`,
		`keepone_notify_failing{target="phone"} 1`, `keepone_notify_failing{target="mail"} 0`,
		fmt.Sprintf(`keepone_certificate_end_timestamp_seconds{node="b"} %.6ge+08`, float64(look.Facts.At.AddDate(5, 0, 0).Unix())/1e8),
		`keepone_lease_seconds{holder="a",service="front"} 2.5`,
	} {
		if !strings.Contains(page, want+"\n") {
			t.Errorf("no %q", want)
		}
	}
	if strings.Contains(page, `keepone_problems{severity="warning"} 0`) || !strings.Contains(page, `keepone_problems{severity="warning"} `) {
		t.Error("b is down, but there is no warning")
	}
	if strings.Contains(page, `keepone_certificate_end_timestamp_seconds{node="a"}`) {
		t.Error("a certificate with an unknown end has one")
	}
	if t.Failed() {
		t.Log(page)
	}
	look.Facts.Leader, look.Facts.Quorum = "", false
	if page := scrape(t, func() api.Snapshot { return look })(); !strings.Contains(page, `keepone_problems{severity="critical"} 1`) {
		t.Errorf("without a quorum:\n%s", page)
	}
}

// BenchmarkScrape measures a scrape of the largest cluster: 15 nodes and 32 services.
func BenchmarkScrape(b *testing.B) {
	look := largest()
	handler, err := handler(func() api.Snapshot { return look }, features.Views, openCounters(b.TempDir()))
	if err != nil {
		b.Fatal(err)
	}
	size := 0
	for b.Loop() {
		size = len(get(b, handler))
	}
	b.ReportMetric(float64(size), "bytes")
}

func largest() api.Snapshot {
	look := twoNodes()
	view := look.Facts.View.Nodes["a"]
	look.State.Spec.Nodes, look.State.Spec.Services = nil, nil
	look.State.Nodes, look.State.Services = map[core.NodeName]core.Node{}, map[core.ServiceName]core.Service{}
	view.Report.Ready = map[core.ServiceName]core.Ready{}
	for i := range 32 {
		name := core.ServiceName(fmt.Sprintf("service%d", i))
		look.State.Spec.Services = append(look.State.Spec.Services, core.ServiceSpec{Name: name})
		look.State.Services[name] = core.Service{Name: name, Grant: &core.Grant{Node: "node0", Phase: core.PhaseRunning}}
		view.Report.Ready[name] = core.Ready{OK: true}
	}
	for i := range 15 {
		name := core.NodeName(fmt.Sprintf("node%d", i))
		look.State.Spec.Nodes = append(look.State.Spec.Nodes, core.NodeSpec{Name: name})
		look.State.Nodes[name] = core.Node{Name: name, State: core.NodeOnline}
		look.Facts.View.Nodes[name] = view
	}
	return look
}

// TestLeaseOfOldHolder: a guard remembers a service that it has stopped, but that has no lease.
func TestLeaseOfOldHolder(t *testing.T) {
	look := statustest.Healthy()
	for name, c := range map[string]struct {
		self  core.NodeName
		guard api.Guarded
	}{"it has moved": {"b", api.Guarded{Epoch: 6, Lease: -221 * time.Second}}, "it was stopped": {"a", api.Guarded{Epoch: 7, Stopped: true, Lease: -221 * time.Second}}} {
		look.Facts.Self, look.Facts.Guarded = c.self, map[core.ServiceName]api.Guarded{"front": c.guard}
		if page := scrape(t, func() api.Snapshot { return look })(); strings.Contains(page, "keepone_lease_seconds{") {
			t.Errorf("%s, and has a lease", name)
		}
	}
}

func TestHostWithoutAGuardHasAState(t *testing.T) {
	look := twoNodes()
	look.State.Spec.Hosts = []core.HostSpec{{Name: "kvm7", BMC: &core.BMCSpec{}}}
	page := scrape(t, func() api.Snapshot { return look })()
	for _, want := range []string{`keepone_host_state{host="kvm7",state="not watched"} 1`, `keepone_host_state{host="kvm7",state="online"} 0`} {
		if !strings.Contains(page, want) {
			t.Errorf("%s is missing", want)
		}
	}
}
