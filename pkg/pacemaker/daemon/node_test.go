package daemon

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

func TestClaims(t *testing.T) {
	c := NewClaims()
	closed := func(changed <-chan struct{}) bool {
		select {
		case <-changed:
			return true
		default:
			return false
		}
	}
	is, changed := c.Claimed("one")
	if is || closed(changed) || c.All() != nil {
		t.Error("claimed from the start")
	}
	first := c.Add("one", core.StagePromoted)
	if is, _ := c.Claimed("one"); !is || !closed(changed) {
		t.Error("a new claim does not close the channel")
	}
	second, third, other := c.Add("one", core.StageRunning), c.Add("one", core.StagePromoted), c.Add("two", core.StagePromoted)
	want := func(all map[core.ServiceName]core.Stage) {
		t.Helper()
		if got := c.All(); !maps.Equal(got, all) {
			t.Errorf("%v, want %v", got, all)
		}
	}
	want(map[core.ServiceName]core.Stage{"one": core.StageRunning, "two": core.StagePromoted})
	second()
	want(map[core.ServiceName]core.Stage{"one": core.StagePromoted, "two": core.StagePromoted})
	other()
	first()
	if is, changed = c.Claimed("one"); !is || closed(changed) {
		t.Error("one of two left, and none is")
	}
	third()
	if is, _ := c.Claimed("one"); is || !closed(changed) || c.All() != nil {
		t.Error("all left, and one is")
	}
}

// TestClaimEndsWithItsCaller: no service starts for an agent that has hung up.
func TestClaimEndsWithItsCaller(t *testing.T) {
	c, gone := NewClaims(), errors.New("its caller hung up")
	err := c.During("one", core.StageRunning, func() error {
		if is, _ := c.Claimed("one"); !is {
			t.Error("not claimed while its caller waits")
		}
		return gone
	})
	if is, _ := c.Claimed("one"); is || !errors.Is(err, gone) {
		t.Errorf("claimed %t, %v", is, err)
	}
}

func TestMayClaim(t *testing.T) {
	spec := core.Spec{Manager: core.ManagerPacemaker, Services: []core.ServiceSpec{{Name: "one"}}}
	for ask, words := range map[pacemaker.Claim]string{
		{Service: "one"}: "",
		{Service: "one", Stage: core.StagePromoted}: "",
		{Service: "two"}:                   `no service "two"`,
		{Service: "one", Stage: "dancing"}: "different versions",
	} {
		if err := MayClaim(spec, ask); (err == nil) != (words == "") || err != nil && !strings.Contains(err.Error(), words) {
			t.Errorf("%+v: %v", ask, err)
		}
	}
	spec.Manager = core.ManagerKeepone
	if err := MayClaim(spec, pacemaker.Claim{Service: "one"}); err == nil || !strings.Contains(err.Error(), `manager = "keepone"`) {
		t.Errorf("without a cluster manager: %v", err)
	}
}

// recorded implements Services with the records of a run directory.
type recorded struct {
	Services
	runDir string
}

func (r recorded) Record(service core.ServiceName) (record release.Record, stopped bool, err error) {
	record, err = release.Load(r.runDir, service)
	if err == nil {
		stopped, _, err = release.HasTombstone(r.runDir, service, record.Epoch, record.Run)
	}
	return record, stopped, err
}

// standing is a node a (a1) with a record of what is here.
func standing(t *testing.T, rec *release.Record) (n *Node, runDir string) {
	t.Helper()
	n, runDir = NewNode("a", "boot/a1"), t.TempDir()
	n.Services = recorded{runDir: runDir}
	if rec != nil {
		if err := rec.Save(runDir); err != nil {
			t.Fatal(err)
		}
	}
	return n, runDir
}

// eligible is a document with a node, and a service that the nodes may hold; none: every one.
func eligible(self core.NodeName, nodes ...core.NodeName) core.Spec {
	return core.Spec{Nodes: []core.NodeSpec{{Name: self}}, Services: []core.ServiceSpec{{Name: "one", Nodes: nodes}}}
}

// TestClaimMet: a claim reports what it waits for.
func TestClaimMet(t *testing.T) {
	grant := func(phase core.Phase) *core.Grant {
		return &core.Grant{Node: "a", BootID: "boot/a1", Epoch: 5, Run: 1, Phase: phase}
	}
	for name, c := range map[string]struct {
		svc  core.Service
		on   bool // maintenance
		text string
	}{
		"no grant":       {core.Service{}, false, "waiting for permission to start"},
		"blocked":        {core.Service{Blocked: "a: standby"}, false, "waiting for permission to start: a: standby"},
		"in maintenance": {core.Service{Blocked: "a: standby"}, true, "waiting for permission to start: maintenance mode is on, so no service starts until it is turned off"},
		"another's":      {core.Service{Grant: &core.Grant{Node: "b", BootID: "boot/b1", Phase: core.PhaseRunning}}, false, "waiting for permission to start: b still holds the service (running)"},
		"another boot's": {core.Service{Grant: &core.Grant{Node: "a", BootID: "boot/a0", Phase: core.PhaseRunning}}, false, "waiting for permission to start: a still holds the service (running)"},
		"starting":       {core.Service{Grant: grant(core.PhaseStarting)}, false, "assigned to this node (epoch 5, starting)"},
		"promoted":       {core.Service{Grant: grant(core.PhasePromoted)}, false, "assigned to this node (epoch 5, promoted)"},
		"releasing":      {core.Service{Grant: grant(core.PhaseReleasing)}, false, "assigned to this node (epoch 5, releasing)"},
		"not here":       {core.Service{Grant: grant(core.PhaseRunning)}, false, "waiting for the previous stop on this node to finish (epoch 5)"},
	} {
		n, _ := standing(t, nil)
		s := core.State{
			Spec:        eligible("a"),
			Services:    map[core.ServiceName]core.Service{"one": c.svc},
			Maintenance: core.Maintenance{On: c.on},
			// An earlier failure does not concern this claim.
			History: []core.Event{{ID: 7, Kind: core.EventFailed, Service: "one", Node: "a", Reason: "of long ago"}},
		}
		if met, text, err := n.claimMet(s, pacemaker.Claim{Service: "one"}); met || text != c.text || err != nil {
			t.Errorf("%s: met %t, %q, %v", name, met, text, err)
		}
	}
}

// TestHopelessClaim: a claim that can't be met any more is refused at once, because Pacemaker tries
// no other node before.
func TestHopelessClaim(t *testing.T) {
	rec := release.Record{Service: "one", Epoch: 5, BootID: "boot/a1", Run: 1}
	failed := core.Grant{Node: "a", BootID: "boot/a1", Epoch: 5, Run: 1, Phase: core.PhaseFailed}
	staged := failed
	staged.Staged = true
	for name, c := range map[string]struct {
		grant *core.Grant
		boot  core.BootID
		nodes []core.NodeName // that the document has for it; nil: every node
		then  func(run string) error
		words string
	}{
		"counts as fenced":                 {boot: "boot/a1", words: "reboot it"},
		"an earlier boot was fenced":       {boot: "boot/a0"},
		"excluded by the document since":   {nodes: []core.NodeName{"b"}, words: "not eligible for one according to the cluster document"},
		"excluded, and it holds the grant": {nodes: []core.NodeName{"b"}, grant: &staged},
		"failed before the claim":          {grant: &failed, words: "the container ended"},
		"failed, and stopped since":        {grant: &failed, then: func(run string) error { return release.WriteTombstone(run, "one", 5, 1, "stopped") }},
		"failed above a volume of its own": {grant: &staged}, // it is raised again
	} {
		t.Run(name, func(t *testing.T) {
			n, runDir := standing(t, &rec)
			if c.then != nil {
				if err := c.then(runDir); err != nil {
					t.Fatal(err)
				}
			}
			s := core.State{
				Spec:     eligible("a", c.nodes...),
				Nodes:    map[core.NodeName]core.Node{"a": {Name: "a", BootID: c.boot, State: core.NodeFenced}},
				Services: map[core.ServiceName]core.Service{"one": {Grant: c.grant}},
				History:  []core.Event{{ID: 7, Kind: core.EventFailed, Service: "one", Node: "a", Reason: "the container ended"}},
			}
			met, text, err := n.claimMet(s, pacemaker.Claim{Service: "one"})
			if met || (err != nil) != (c.words != "") || err != nil && !strings.Contains(err.Error(), c.words) || err == nil && text == "" {
				t.Errorf("met %t, %q, %v", met, text, err)
			}
		})
	}
}

// TestPresent: State still shows a running service after a stop on this node. A start right after
// the stop must not count as done (I7).
func TestPresent(t *testing.T) {
	mark := func(kinds ...release.MarkKind) func(*testing.T, string) {
		return func(t *testing.T, run string) {
			t.Helper()
			if err := release.WriteTombstone(run, "one", 5, 2, "stopped"); err != nil {
				t.Fatal(err)
			}
			for _, kind := range kinds {
				if err := release.Mark(run, "one", 5, 2, kind, "stopped"); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	ended := mark(release.MarkContained)
	for name, c := range map[string]struct {
		phase  core.Phase
		staged bool
		stage  core.Stage
		change func(*release.Record)
		then   func(*testing.T, string)
		met    bool
	}{
		"runs":                              {phase: core.PhaseRunning, met: true},
		"runs, raised":                      {phase: core.PhaseRunning, staged: true, met: true},
		"runs, its volume is asked for":     {phase: core.PhaseRunning, staged: true, stage: core.StagePromoted, met: true},
		"promoted":                          {phase: core.PhasePromoted, staged: true, stage: core.StagePromoted, met: true},
		"an older run":                      {phase: core.PhaseRunning, change: func(r *release.Record) { r.Run = 1 }},
		"an older epoch":                    {phase: core.PhaseRunning, change: func(r *release.Record) { r.Epoch = 4 }},
		"another boot":                      {phase: core.PhaseRunning, change: func(r *release.Record) { r.BootID = "boot/a0" }},
		"being stopped":                     {phase: core.PhaseRunning, then: mark()},
		"being stopped, volume asked":       {phase: core.PhaseRunning, stage: core.StagePromoted, then: mark()},
		"stopped":                           {phase: core.PhaseRunning, then: mark(release.MarkVacated)},
		"container stopped":                 {phase: core.PhaseRunning, staged: true, then: ended},
		"container stopped, volume":         {phase: core.PhaseRunning, staged: true, stage: core.StagePromoted, then: ended, met: true},
		"promoted again":                    {phase: core.PhasePromoted, staged: true, stage: core.StagePromoted, then: ended, met: true},
		"promoted, stopped":                 {phase: core.PhasePromoted, staged: true, stage: core.StagePromoted, then: mark(release.MarkVacated)},
		"promoted, not cleanly stopped":     {phase: core.PhasePromoted, staged: true, stage: core.StagePromoted, then: mark(release.MarkDirty)},
		"raised, volume stopped too":        {phase: core.PhaseRunning, staged: true, stage: core.StagePromoted, then: mark(release.MarkVacated)},
		"promoted, container is waited for": {phase: core.PhasePromoted, staged: true},
	} {
		t.Run(name, func(t *testing.T) {
			rec := release.Record{Service: "one", Epoch: 5, BootID: "boot/a1", Run: 2}
			if c.change != nil {
				c.change(&rec)
			}
			n, runDir := standing(t, &rec)
			if c.then != nil {
				c.then(t, runDir)
			}
			g := &core.Grant{Node: "a", BootID: "boot/a1", Epoch: 5, Run: 2, Phase: c.phase, Staged: c.staged}
			s := core.State{Services: map[core.ServiceName]core.Service{"one": {Grant: g}}}
			if met, text, err := n.claimMet(s, pacemaker.Claim{Service: "one", Stage: c.stage}); met != c.met || met == (text != "") || err != nil {
				t.Errorf("met %t, %q, %v", met, text, err)
			}
		})
	}
}

func TestVerdicts(t *testing.T) {
	held := &core.Grant{Node: "a", BootID: "boot/a1", Epoch: 5, Phase: core.PhaseRunning}
	leaving := &core.Grant{Node: "a", BootID: "boot/a1", Epoch: 5, Phase: core.PhaseReleasing}
	earlier := &core.Grant{Node: "a", BootID: "boot/a0", Epoch: 5, Phase: core.PhaseRunning}
	var may, best, no core.Eligibility
	may.OK, may.Score, best.OK, best.Score, no.Reason = true, 90, true, 1000, "no cap"
	for name, c := range map[string]struct {
		grant   *core.Grant
		verdict *core.Eligibility
		stale   bool
		score   int
		reason  string
	}{
		"eligible":                      {nil, &may, false, 90, ""},
		"not eligible":                  {nil, &no, false, 0, "no cap"},
		"no verdict yet":                {nil, nil, false, 0, "no leader"},
		"an old verdict":                {nil, &may, true, 0, "no leader"},
		"holder":                        {held, &best, false, 1000, ""},
		"holder, no verdict yet":        {held, nil, false, 1000, ""}, // a restarted daemon
		"holder, an old verdict":        {held, &best, true, 1000, ""},
		"holder, a verdict before that": {held, &no, true, 1000, ""},
		"releasing, no verdict yet":     {leaving, nil, false, 0, "releasing"},
		"holder before a reboot":        {earlier, nil, false, 0, "no leader"},
		"holder, no longer eligible":    {held, &no, false, 0, "no cap"},
	} {
		t.Run(name, func(t *testing.T) {
			changes := 0
			s := &Verdicts{Changed: func() { changes++ }}
			if c.verdict != nil {
				for range 2 {
					s.Set(boottime.Now(), Verdict{map[core.ServiceName]core.Eligibility{"one": *c.verdict}})
				}
				s.Set(boottime.Now(), Verdict{}) // of a member that does not lead yet
				if changes != 1 {
					t.Errorf("%d changes", changes)
				}
			}
			now := boottime.Now()
			if c.stale {
				now = now.Add(6 * time.Second)
			}
			state := core.State{
				Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one"}}},
				Nodes:    map[core.NodeName]core.Node{"a": {Name: "a", BootID: "boot/a1"}},
				Services: map[core.ServiceName]core.Service{"one": {Name: "one", Grant: c.grant}},
			}
			got := s.All(now, state, "a", "boot/a1")["one"]
			if got.Score != c.score || got.OK != (c.score > 0) || got.OK == (got.Reason != "") || !strings.Contains(got.Reason, c.reason) {
				t.Errorf("%+v", got)
			}
		})
	}
}

// TestProbeCutShort: Pacemaker must not stop a healthy service because keeponed ends during a
// monitor.
func TestProbeCutShort(t *testing.T) {
	if p, err := probed(t.Context(), "one", "read: input/output error"); err != nil || p.OK || p.Reason == "" {
		t.Errorf("%+v, %v", p, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if p, err := probed(ctx, "one", "read: context canceled"); err == nil {
		t.Errorf("%+v", p)
	}
}

// limited implements Agent and Services for a service whose probes fail.
type limited struct {
	Services
	reason string
	probed bool
}

func (l limited) Failed(core.ServiceName) (string, bool) { return l.reason, l.probed }
func (limited) Wake(core.ServiceName)                    {}

func (limited) Probe(_ context.Context, spec core.ServiceSpec) error {
	if len(spec.Probes) == 0 {
		return nil
	}
	return errors.New("exit code 1: dead")
}

// TestProbeKeepsLimits: one missing answer is no failure for Pacemaker's monitor.
func TestProbeKeepsLimits(t *testing.T) {
	for name, c := range map[string]struct {
		agent  limited
		action string
		want   string
	}{
		"within its limits":       {agent: limited{probed: true}},
		"beyond them":             {agent: limited{reason: "3 probes failed in a row", probed: true}, want: "3 probes failed in a row"},
		"not probed yet":          {want: "exit code 1: dead"},
		"a probe that only warns": {action: core.ActionWarn},
	} {
		n := &Node{Services: c.agent, Agent: c.agent}
		spec := core.ServiceSpec{Name: "one", Probes: []core.ProbeSpec{{Kind: "exec", Command: []string{"/bin/check"}, Action: c.action}}}
		if got := n.probesFailed(t.Context(), spec); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestBackoffIsWhatIsLeftOfThePause(t *testing.T) {
	now := core.Time(time.Hour)
	state := core.State{Now: now, Services: map[core.ServiceName]core.Service{
		"failed":    {NotBefore: now.Add(8 * time.Second)},
		"recovered": {NotBefore: now.Add(-time.Second)},
		"healthy":   {},
	}}
	if got := backoffs(state); len(got) != 1 || got["failed"] != 8*time.Second {
		t.Errorf("got %v, expected 8s for the failed service only", got)
	}
}
