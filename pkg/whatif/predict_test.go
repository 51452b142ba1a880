package whatif

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// TestPredict compares the prediction for each scenario in testdata with the expected one.
// GOLDEN=write writes the expected ones again. Predict must change neither State nor View.
func TestPredict(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			archive, err := txtar.ParseFile(file)
			if err != nil {
				t.Fatal(err)
			}
			script, want := archive.Files[0], &archive.Files[1]
			s, v, loss := cluster(t, string(script.Data))
			before := freeze(t, s, v)
			a, err := Predict(s, v, s.Now, loss)
			got := dump(a)
			if err != nil {
				got = err.Error() + "\n"
			}
			if freeze(t, s, v) != before {
				t.Error("Predict has changed its arguments")
			}
			if os.Getenv("GOLDEN") == "write" {
				want.Data = []byte(got)
				if err := os.WriteFile(file, txtar.Format(archive), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if got != string(want.Data) {
				t.Errorf("got:\n%s", got)
			}
		})
	}
}

func freeze(t *testing.T, s core.State, v core.View) string {
	t.Helper()
	text, err := json.Marshal([]any{s, v})
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func dump(a Prediction) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	if a.BMC != "" {
		line("bmc: %s", a.BMC)
	}
	line("led by %s after %s", a.Leader, a.Election)
	if a.Halted != "" {
		line("halted: %s", a.Halted)
	}
	for _, s := range a.Steps {
		line("%8.2fs %-9s %s %s%s@%d [%s] %s", s.After.Seconds(), s.Event.Kind, s.Event.Service, s.Event.Node, s.Event.To, s.Event.Epoch, s.Event.Proof, s.Event.Reason)
	}
	line("the lost node is %s after %s", a.NodeState, a.Simulated)
	for _, o := range a.Services {
		line("%s: held %t, on %q running %t by [%s] in %s (starts %d) %+v", o.Service, o.Held, o.Holder, o.Running, o.Proof, o.Phases.Total(), o.PastStarts, o.Phases)
		if o.Missing != "" {
			line("  missing: %s", o.Missing)
		}
		line("  next %v", o.Candidates)
		for _, name := range slices.Sorted(maps.Keys(o.Vetoes)) {
			line("  not %s: %s", name, o.Vetoes[name])
		}
	}
	return b.String()
}

// builder creates a State and a View from the lines of a script.
type builder struct {
	t    *testing.T
	s    core.State
	v    core.View
	loss Loss
}

func (m *builder) do(c core.Command) {
	m.t.Helper()
	s, err := core.Apply(m.s, core.Entry{At: m.s.Now, By: "a", Command: c})
	if err != nil {
		m.t.Fatal(err)
	}
	m.s = s
}

// cluster reads a script with these lines: "nodes a b w+w", "policy any bmc-off storage", "leads
// a", "holds front a", "starts front 400ms 200ms 1s" (times of past starts), "bmc a PROBLEM",
// "identified a" (its BMC), "cap a PROBLEM", "standby a", "silent a", "maintenance", "manager
// pacemaker", "fenceable_only", "idle a REASON" (Pacemaker starts nothing there), "lose a",
// "bmc-dead", "unplugged", "pdu a", "converged" (the lost node runs Ceph), "only front", "share" and
// "database" (outside writes of every service), "watchdog a".
func cluster(t *testing.T, script string) (core.State, core.View, Loss) {
	m := &builder{t: t}
	var later [][]string
	spec := core.Spec{
		Cluster: "test", Manager: core.ManagerKeepone,
		Timing: core.Timing{
			Heartbeat: 200 * time.Millisecond, Suspect: time.Second, Lease: 3 * time.Second, LeaseMargin: 300 * time.Millisecond,
			Down: 3 * time.Second, RaftElection: 400 * time.Millisecond, OffReadings: 100 * time.Millisecond,
		},
		Fencing: core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}},
	}
	services := map[string]bool{}
	for _, text := range strings.Split(script, "\n") {
		words := strings.Fields(text)
		if len(words) == 0 {
			continue
		}
		switch words[0] {
		case "nodes":
			for _, name := range words[1:] {
				n := core.NodeSpec{Name: core.NodeName(strings.TrimSuffix(name, "+w")), BMC: &core.BMCSpec{}, Witness: strings.HasSuffix(name, "+w")}
				spec.Nodes = append(spec.Nodes, n)
			}
		case "policy":
			spec.Fencing = core.Policy{Require: core.Require(words[1])}
			for _, kind := range words[2:] {
				spec.Fencing.Proofs = append(spec.Fencing.Proofs, core.ProofKind(kind))
			}
		case "manager":
			spec.Manager = core.Manager(words[1])
		case "fenceable_only":
			spec.Fencing.FenceableOnly = true
		case "holds":
			services[words[1]] = true
			later = append(later, words)
		default:
			later = append(later, words)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(services)) {
		spec.Services = append(spec.Services, core.ServiceSpec{
			Name: core.ServiceName(name), StartLimit: 20 * time.Second, StopLimit: 10 * time.Second,
			Restart: core.RestartSpec{Failures: 3, Window: time.Minute, Backoff: time.Second, MaxBackoff: time.Second},
		})
	}
	m.found(spec)
	for _, words := range later {
		m.line(words)
	}
	return m.s, m.v, m.loss
}

// found creates the cluster with healthy nodes.
func (m *builder) found(spec core.Spec) {
	m.s.Now = core.Time(time.Minute)
	m.do(core.Init{Cluster: "test", Spec: spec, Level: core.Level})
	m.v = core.View{Self: spec.Nodes[0].Name, Nodes: map[core.NodeName]core.NodeView{}, Settled: true}
	for _, n := range spec.Nodes {
		id, boot := string(n.Name), core.BootID(n.Name+"1")
		m.do(core.IssueToken{ID: id, Hash: id, Node: n.Name, For: time.Hour})
		m.do(core.Join{Node: n.Name, Incarnation: "1", TokenID: id, TokenHash: id, Level: core.Level})
		m.do(core.Boot{Node: n.Name, BootID: boot})
		r := &core.Report{BootID: boot, Ready: map[core.ServiceName]core.Ready{}, BMCs: map[core.NodeName]string{}}
		for _, svc := range spec.Services {
			r.Ready[svc.Name] = core.Ready{OK: true, CanCutOff: true}
		}
		for _, other := range spec.Nodes {
			if other.Name != n.Name {
				r.BMCs[other.Name] = ""
			}
		}
		m.v.Nodes[n.Name] = core.NodeView{Live: core.LiveOnline, BootID: boot, Daemon: true, Report: r}
		m.v.Voters = append(m.v.Voters, n.Name)
	}
}

func (m *builder) line(words []string) {
	m.t.Helper()
	rest := strings.Join(words[min(2, len(words)):], " ")
	switch words[0] {
	case "leads":
		m.v.Self = core.NodeName(words[1])
	case "holds":
		m.hold(core.ServiceName(words[1]), core.NodeName(words[2]))
	case "starts":
		for _, text := range words[2:] {
			d, err := time.ParseDuration(text)
			if err != nil {
				m.t.Fatal(err)
			}
			e := core.Event{Kind: core.EventStarted, Service: core.ServiceName(words[1]), Phases: &core.Phases{Storage: d, Start: d / 2, Probe: d / 4}}
			m.s.History = append(m.s.History, e)
		}
	case "bmc":
		for name, n := range m.v.Nodes {
			if name != core.NodeName(words[1]) {
				n.Report.BMCs[core.NodeName(words[1])] = rest
			}
		}
	case "identified":
		for _, n := range m.v.Nodes {
			n.Report.BMCIdentities = map[core.NodeName]core.Identity{core.NodeName(words[1]): {Verified: true}}
		}
	case "cap":
		for _, svc := range m.s.Spec.Services {
			m.v.Nodes[core.NodeName(words[1])].Report.Ready[svc.Name] = core.Ready{Reason: rest}
		}
	case "silent":
		n := m.v.Nodes[core.NodeName(words[1])]
		n.Live, n.Daemon, n.Report = core.LiveDown, false, nil
		m.v.Nodes[core.NodeName(words[1])] = n
	case "standby":
		m.do(core.AddRequest{RequestKind: core.RequestDrain, Node: core.NodeName(words[1]), By: "op", Token: "1"})
	case "maintenance":
		m.do(core.AddRequest{RequestKind: core.RequestMaintenance, For: time.Hour, By: "op", Token: "2"})
	case "lose":
		m.loss.Node = core.NodeName(words[1])
	case "bmc-dead":
		m.loss.BMCDead = true
	case "unplugged":
		m.loss.Unplugged = true
	case "converged":
		m.loss.Ceph = ceph.Recovery{Alone: 30 * time.Second, Helped: 5 * time.Second, Unproven: 9 * time.Second, ReadLease: 16 * time.Second}
	case "pdu":
		m.s.Spec.Node(core.NodeName(words[1])).BMC.Devices = []core.FenceDevice{{Agent: "fence_apc_snmp"}}
	case "share":
		for i := range m.s.Spec.Services {
			m.s.Spec.Services[i].Shares = []core.ShareSpec{{Path: "/data"}}
		}
	case "database":
		for name, svc := range m.s.Services {
			m.do(core.NoteDatabase{Service: name, Epoch: svc.Grant.Epoch, Run: svc.Grant.Run, Server: "db1"})
		}
	case "watchdog":
		name := core.NodeName(words[1])
		n := m.v.Nodes[name]
		n.Watchdog = 30 * time.Second
		m.v.Nodes[name] = n
		m.do(core.SetWatchdog{Node: name, BootID: n.BootID, Watchdog: n.Watchdog})
	case "idle":
		if m.loss.ManagerExcludes == nil {
			m.loss.ManagerExcludes = map[core.NodeName]string{}
		}
		m.loss.ManagerExcludes[core.NodeName(words[1])] = rest
	case "only":
		m.loss.Service = core.ServiceName(words[1])
	default:
		m.t.Fatalf("unknown line %q", words)
	}
}

func (m *builder) hold(name core.ServiceName, node core.NodeName) {
	boot := core.BootID(node + "1")
	m.do(core.GrantService{Service: name, Node: node, BootID: boot, Cause: core.CauseStart})
	m.do(core.CommitClient{Service: name, Epoch: 1, BootID: boot, Address: "10.0.0.1:0/1"})
	m.do(core.Started{Service: name, Epoch: 1, BootID: boot, Run: 1})
}

// The simulation ends with the proof, because Pacemaker requests the start. Ceph is still recovering then.
func TestPacemakerTakesOverOnceCephHasRecovered(t *testing.T) {
	s, v, loss := cluster(t, "nodes a b c\nmanager pacemaker\nleads b\nholds front a\nconverged\nlose a\nonly front")
	p, err := Predict(s, v, s.Now, loss)
	if err != nil || p.Services[0].Missing != "" {
		t.Errorf("%+v, %v", p.Services, err)
	}
}

// TestPredictErrors: an unknown node or service, or a node that is lost already, is an error.
func TestPredictErrors(t *testing.T) {
	s, v, _ := cluster(t, "nodes a b c\nholds front a\nsilent c")
	for name, row := range map[string]struct {
		loss Loss
		want error
	}{
		"node":    {Loss{Node: "x"}, ErrUnknown},
		"service": {Loss{Node: "a", Service: "x"}, ErrUnknown},
		"silent":  {Loss{Node: "c"}, ErrNodeLost},
	} {
		if _, err := Predict(s, v, s.Now, row.loss); !errors.Is(err, row.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	v.Settled = false
	if _, err := Predict(s, v, s.Now, Loss{Node: "a"}); !errors.Is(err, ErrLeaderTooNew) {
		t.Errorf("a new leader: %v", err)
	}
}

func TestFencedNodeHasNoVoteEvenIfItsLastHeartbeatIsRecent(t *testing.T) {
	for state, hasQuorum := range map[core.NodeState]bool{core.NodeOnline: true, core.NodeFenced: false} {
		s, v, _ := cluster(t, "nodes a b c\nleads b\nholds front a\n")
		c := s.Nodes["c"]
		c.State = state
		s.Nodes["c"] = c
		got, err := Predict(s, v, s.Now, Loss{Node: "b"})
		if err != nil || (got.Halted == "") != hasQuorum {
			t.Errorf("c is %s: halted by %q, %v", state, got.Halted, err)
		}
	}
}

func TestServiceThatStaysWaitsForCeph(t *testing.T) {
	for loss, want := range map[string]time.Duration{
		"lose c":                       0,
		"lose c\nconverged":            6 * time.Second,  // after the BMC's proof
		"lose c\nconverged\nunplugged": 16 * time.Second, // after the read leases
	} {
		s, v, q := cluster(t, "nodes a b c\nleads b\nholds front a\n"+loss)
		got, err := Predict(s, v, s.Now, q)
		if err != nil {
			t.Fatal(err)
		}
		if o := got.Services[0]; !o.Running || o.CephWait.Round(time.Second) != want {
			t.Errorf("%q: running is %t, and it waits for %s, want %s", loss, o.Running, o.CephWait, want)
		}
	}
}

func TestMedian(t *testing.T) {
	for _, row := range []struct {
		all  []time.Duration
		want time.Duration
	}{{nil, 0}, {[]time.Duration{5}, 5}, {[]time.Duration{9, 1, 4}, 4}, {[]time.Duration{8, 1, 2, 4}, 3}} {
		if got := median(row.all); got != row.want {
			t.Errorf("median %v = %d, want %d", row.all, got, row.want)
		}
	}
}
