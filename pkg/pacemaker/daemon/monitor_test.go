package daemon

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// watched is a monitor of programs that a test answers for. It counts in virtual time.
type watched struct {
	*Monitor
	crmStatus     func(context.Context) (crm.Status, error)
	state         atomic.Pointer[core.State]
	stateChanged  chan struct{}
	quorums, news atomic.Int32
	follows       bool
	answer        atomic.Pointer[func() (corosync.Quorum, error)]
}

func (m *watched) ReadQuorum(context.Context) (corosync.Quorum, error) {
	m.quorums.Add(1)
	return (*m.answer.Load())()
}

func (m *watched) ReadStatus(ctx context.Context) (crm.Status, error) { return m.crmStatus(ctx) }

func (m *watched) says(answer func() (corosync.Quorum, error)) { m.answer.Store(&answer) }

func newWatched(manager core.Manager) *watched {
	m := &watched{stateChanged: make(chan struct{}, 1)}
	m.state.Store(&core.State{Spec: core.Spec{Manager: manager}})
	began := time.Now()
	m.Monitor = NewMonitor()
	m.Tools = m
	m.Watch = func() (core.State, <-chan struct{}) { return *m.state.Load(), m.stateChanged }
	m.Leads, m.Changed = func() bool { return !m.follows }, func() { m.news.Add(1) }
	m.Now = func() boottime.Time { return boottime.Time(time.Minute + time.Since(began)) }
	m.says(func() (corosync.Quorum, error) { return corosync.Quorum{Quorate: true}, nil })
	m.crmStatus = func(context.Context) (crm.Status, error) { return crm.Status{DC: "a"}, nil }
	return m
}

// start runs the watch until the returned function is called.
func (m *watched) start(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); m.Run(ctx) }()
	synctest.Wait()
	return func() { cancel(); <-done }
}

func TestMonitorPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWatched(core.ManagerPacemaker)
		defer m.start(t)()
		if q := m.Quorate(); m.quorums.Load() != 1 || q == nil || !*q || m.news.Load() != 1 {
			t.Errorf("after the start: read %d times, quorate %v, %d changes", m.quorums.Load(), q, m.news.Load())
		}
		time.Sleep(20 * time.Second)
		synctest.Wait()
		if n := m.quorums.Load(); n < 9 || n > 12 || m.news.Load() != 1 {
			t.Errorf("in 20 s read %d times, %d changes", m.quorums.Load(), m.news.Load())
		}
		was := m.quorums.Load()
		m.Read()
		time.Sleep(readGap)
		synctest.Wait()
		if m.quorums.Load() == was {
			t.Error("Read does not read at once")
		}
	})
}

// TestMonitorOfAFollower: a follower reads only when it is asked.
func TestMonitorOfAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWatched(core.ManagerPacemaker)
		m.follows = true
		defer m.start(t)()
		time.Sleep(time.Hour)
		if n := m.quorums.Load(); n != 1 {
			t.Errorf("read %d times in an hour", n)
		}
		m.Read()
		synctest.Wait()
		if n := m.quorums.Load(); n != 2 {
			t.Errorf("read %d times once it was asked", n)
		}
	})
}

// TestFactsOfAFollower: a follower reads Pacemaker and corosync for each status. It replaces the
// leader's facts if only the leader's Pacemaker does not answer.
func TestFactsOfAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWatched(core.ManagerPacemaker)
		m.follows = true
		defer m.start(t)()
		time.Sleep(time.Hour)
		spec := m.state.Load().Spec
		if f := m.Facts(spec); f.Corosync == nil || !f.Corosync.Quorate || f.DC != "a" || f.Age != 0 {
			t.Errorf("after an hour: %+v", f)
		}
		well, gone := &pacemaker.Facts{DC: "b"}, &pacemaker.Facts{Age: -1, Problem: "it was stopped"}
		if f := m.FactsFromHere(well, spec); f != well {
			t.Errorf("the leader's Pacemaker answers, and its answer is replaced: %+v", f)
		}
		if f := m.FactsFromHere(gone, spec); f.DC != "a" || f.Problem != "" || f.Corosync != nil {
			t.Errorf("the leader's Pacemaker was stopped: %+v", f)
		}
		m.crmStatus = func(context.Context) (crm.Status, error) { return crm.Status{}, crm.ErrNotRunning }
		time.Sleep(time.Minute)
		if f := m.FactsFromHere(gone, spec); f != gone {
			t.Errorf("Pacemaker was stopped here too: %+v", f)
		}
	})
}

func TestMonitorSleepsWithoutPacemaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWatched(core.ManagerKeepone)
		defer m.start(t)()
		time.Sleep(time.Hour)
		if m.quorums.Load() != 0 || m.Quorate() != nil || m.Facts(m.state.Load().Spec) != nil {
			t.Errorf("read %d times", m.quorums.Load())
		}
		m.state.Store(&core.State{Spec: core.Spec{Manager: core.ManagerPacemaker}})
		close(m.stateChanged)
		synctest.Wait()
		if q := m.Quorate(); q == nil || !*q {
			t.Errorf("quorate %v once Pacemaker manages the cluster", q)
		}
	})
}

// TestMonitorForgets: what corosync said is not known any more once it has not said it again.
func TestMonitorForgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWatched(core.ManagerPacemaker)
		m.crmStatus = func(ctx context.Context) (crm.Status, error) {
			<-ctx.Done() // and a Pacemaker that hangs holds nothing up
			return crm.Status{}, ctx.Err()
		}
		defer m.start(t)()
		m.says(func() (corosync.Quorum, error) { return corosync.Quorum{}, corosync.ErrNotRunning })
		time.Sleep(quorumMaxAge - time.Millisecond)
		if m.Quorate() == nil {
			t.Error("one late answer makes it unknown")
		}
		time.Sleep(2 * time.Millisecond)
		if q := m.Quorate(); q != nil {
			t.Errorf("quorate %v after %s", *q, quorumMaxAge)
		}
		m.says(func() (corosync.Quorum, error) { return corosync.Quorum{Quorate: false}, nil })
		time.Sleep(2 * quorumEvery)
		synctest.Wait()
		if q := m.Quorate(); q == nil || *q || m.news.Load() != 2 {
			t.Errorf("quorate %v, %d changes", q, m.news.Load())
		}
	})
}

// captured is output of Pacemaker 2.1.5. n2 holds the service, and a resource that is not keepone's
// runs on n1.
func captured(t *testing.T) crm.Status {
	t.Helper()
	text, err := os.ReadFile("../../driver/crm/testdata/well.xml")
	if err != nil {
		t.Fatal(err)
	}
	s, err := crm.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestFacts(t *testing.T) {
	m := newWatched(core.ManagerPacemaker)
	spec := core.Spec{Manager: core.ManagerPacemaker, Services: []core.ServiceSpec{{Name: "one"}}}
	m.crmStatus = func(context.Context) (crm.Status, error) { return crm.Status{}, crm.ErrNotRunning }
	m.says(func() (corosync.Quorum, error) { return corosync.Quorum{}, corosync.ErrNotRunning })
	if f := m.Facts(spec); f == nil || f.Age >= 0 || f.Corosync != nil {
		t.Errorf("before any answer: %+v", f)
	}
	m.says(func() (corosync.Quorum, error) { return corosync.Quorum{Quorate: true}, nil })
	m.crmStatus = func(context.Context) (crm.Status, error) { return captured(t), nil }
	m.readQuorum(t.Context())
	m.readStatus(t.Context())
	m.crmStatus = func(context.Context) (crm.Status, error) { return crm.Status{}, errors.New("no answer") }
	m.readStatus(t.Context())
	f := m.Facts(spec)
	if f.Age < 0 || f.Problem != "no answer" || f.DC != "n1" || !f.Stonith || f.Corosync == nil || len(f.Nodes) != 3 {
		t.Errorf("got %+v", f)
	}
	var ids []string
	for _, r := range f.Resources {
		ids = append(ids, r.ID+" "+r.Role)
	}
	want := []string{
		"fs-one Started", "container-one Started", "rbd-one Promoted", "rbd-one Unpromoted", "controller Started", "controller Started",
	}
	if !slices.Equal(ids, want) {
		t.Errorf("resources %q, want %q", ids, want)
	}
}

// TestStatusShowsWhatAnOperatorDid: what is disabled is there to be seen, once, though no node has
// it, and so is a ban.
func TestStatusShowsWhatAnOperatorDid(t *testing.T) {
	clone := []string{"controller-clone"}
	var f pacemaker.Facts
	addStatus(&f, crm.Status{
		Resources: []crm.Resource{
			{ID: "controller", Agent: "ocf:keepone:controller", Role: "Stopped", TargetRole: "Stopped", Parents: clone},
			{ID: "controller", Agent: "ocf:keepone:controller", Role: "Stopped", TargetRole: "Stopped", Parents: clone},
			{ID: "rbd-one", Agent: "ocf:keepone:rbd", Role: "Stopped", TargetRole: "Promoted", Parents: []string{"rbd-one-clone"}},
			{ID: "other", Agent: "ocf:pacemaker:Dummy", Role: "Stopped", TargetRole: "Stopped"},
			{ID: "container-one", Agent: "ocf:keepone:container", Role: "Stopped", TargetRole: "Stopped"},
		},
		Bans: []crm.Banned{
			{ID: "cli-ban-rbd-one-clone-on-n2", Resource: "rbd-one-clone", Node: "n2"},
			{ID: "cli-ban-other-on-n2", Resource: "other", Node: "n2"},
			{ID: "eligible-rbd-one-clone-rule", Resource: "rbd-one-clone", Node: "n3"},
		},
	}, nil)
	var got []string
	for _, r := range f.Resources {
		got = append(got, r.ID+" of "+r.Disabled)
	}
	if want := []string{"controller of controller-clone", "container-one of container-one"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	if want := []pacemaker.BanFacts{{Resource: "rbd-one-clone", Node: "n2"}}; !slices.Equal(f.Bans, want) {
		t.Errorf("bans %+v, want %+v", f.Bans, want)
	}
}

func TestClientScopeEnough(t *testing.T) {
	m := newWatched(core.ManagerPacemaker)
	m.crmStatus = func(context.Context) (crm.Status, error) { return captured(t), nil }
	storage := core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}}
	for _, c := range []struct {
		allowed bool
		policy  core.Policy
		node    core.NodeName
		want    bool
		reason  string
	}{
		{true, storage, "n2", true, ""},
		{false, storage, "n2", false, "client_scope = true"},
		{true, storage, "n1", false, "other (ocf:heartbeat:Dummy) is on n1"},
		{true, core.Policy{Require: core.RequireAll, Proofs: storage.Proofs}, "n2", false, "policy of one"},
		{true, core.Policy{Require: core.RequireAny, Proofs: storage.Proofs[:1]}, "n2", false, "policy of one"},
	} {
		spec := core.Spec{ClientScope: c.allowed, Fencing: c.policy, Services: []core.ServiceSpec{{Name: "one"}}}
		if got, reason := m.ClientScopeEnough(t.Context(), spec, c.node); got != c.want || !strings.Contains(reason, c.reason) {
			t.Errorf("%+v on %s: %v %q", c.policy, c.node, got, reason)
		}
	}
	m.crmStatus = func(context.Context) (crm.Status, error) { return crm.Status{}, crm.ErrNotRunning }
	if ok, reason := m.ClientScopeEnough(t.Context(), core.Spec{ClientScope: true}, "n2"); ok || reason == "" {
		t.Errorf("without an answer of Pacemaker: %v %q", ok, reason)
	}
}
