package daemon

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/setup"
)

const (
	// The leader polls rarely, because corosync-quorumtool takes 35 ms of processor time and crm_mon 50 ms. Other
	// nodes read on demand.
	quorumEvery = 2 * time.Second
	statusEvery = 10 * time.Second
	// readGap is the shortest time between two readings while State changes often.
	readGap = 500 * time.Millisecond
	// statusTimeout is how long a status request waits for Pacemaker.
	statusTimeout = 500 * time.Millisecond
	// quorumMaxAge is how long a response of corosync stays valid, which allows for two failed or late readings.
	// After that the quorum is unknown, so that no node is powered off on outdated information.
	quorumMaxAge = 5 * time.Second
)

// Tools read the state of Pacemaker and corosync on this node.
type Tools interface {
	ReadQuorum(context.Context) (corosync.Quorum, error)
	ReadStatus(context.Context) (crm.Status, error)
}

// Monitor keeps the newest state of Pacemaker and of corosync. It reads them separately, because only Pacemaker's
// response waits for the election of its DC. Set all exported fields before Run.
type Monitor struct {
	Tools   Tools
	Watch   func() (core.State, <-chan struct{})
	Leads   func() bool // whether this node is the leader
	Changed func()      // called when corosync gains or loses its quorum
	Now     func() boottime.Time

	readQuorumNow chan struct{} // capacity 1
	readStatusNow chan struct{} // capacity 1

	mu     sync.Mutex
	quorum reading[corosync.Quorum]
	status reading[crm.Status]
}

// reading is the newest response of one program.
type reading[T any] struct {
	value T
	at    boottime.Time // time of the request; 0: no response yet
	err   error         // of the newest attempt
}

// NewMonitor returns a monitor without its exported fields.
func NewMonitor() *Monitor {
	return &Monitor{readQuorumNow: make(chan struct{}, 1), readStatusNow: make(chan struct{}, 1)}
}

// Read makes Run read both now.
func (m *Monitor) Read() {
	for _, now := range []chan struct{}{m.readQuorumNow, m.readStatusNow} {
		select {
		case now <- struct{}{}:
		default:
		}
	}
}

// Run polls until ctx is cancelled.
func (m *Monitor) Run(ctx context.Context) {
	join := clock.Go(ctx, func(ctx context.Context) { m.poll(ctx, quorumEvery, m.readQuorumNow, m.readQuorum) })
	defer join()
	m.poll(ctx, statusEvery, m.readStatusNow, m.readStatus)
}

// poll reads on request. On the leader it also reads periodically and when State changes. It reads nothing unless
// Pacemaker manages the cluster.
func (m *Monitor) poll(ctx context.Context, every time.Duration, now <-chan struct{}, read func(context.Context)) {
	asked := true
	for ctx.Err() == nil {
		state, changed := m.Watch()
		again := every
		if state.Spec.Manager != core.ManagerPacemaker {
			m.forget()
			again = clock.Ever
		} else if asked || m.Leads() {
			began := clock.Now(ctx)
			read(ctx)
			if clock.Pause(ctx, readGap) != nil {
				return
			}
			again = max(0, every-clock.Since(ctx, began))
		}
		const nowIsFirst = 0
		which, err := clock.Wait(ctx, again, now, changed)
		if err != nil {
			return
		}
		asked = which == nowIsFirst
	}
}

func (m *Monitor) forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.quorum, m.status = reading[corosync.Quorum]{}, reading[crm.Status]{}
}

func (m *Monitor) readQuorum(ctx context.Context) {
	asked := m.Now() // the response may describe the moment of the request
	q, err := m.Tools.ReadQuorum(ctx)
	m.mu.Lock()
	last := m.quorum
	if err == nil {
		m.quorum = reading[corosync.Quorum]{value: q, at: asked}
	} else {
		m.quorum.err = err
	}
	m.mu.Unlock()
	if err == nil && (last.at == 0 || last.value.Quorate != q.Quorate) {
		m.Changed()
	}
}

func (m *Monitor) readStatus(ctx context.Context) {
	asked := m.Now()
	s, err := m.Tools.ReadStatus(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		m.status = reading[crm.Status]{value: s, at: asked}
	} else {
		m.status.err = err
	}
}

// refresh repeats outdated readings, and waits for at most statusTimeout.
func (m *Monitor) refresh() {
	var both sync.WaitGroup
	both.Go(m.refreshStatus)
	both.Go(func() {
		if m.Quorate() != nil {
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
		defer cancel()
		m.readQuorum(ctx)
	})
	both.Wait()
}

func (m *Monitor) refreshStatus() {
	m.mu.Lock()
	fresh := m.status.at != 0 && m.Now().Sub(m.status.at) < readGap
	m.mu.Unlock()
	if fresh {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	asked := m.Now()
	s, err := m.Tools.ReadStatus(ctx)
	if err != nil {
		return // poll waits longer and reports the error
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.status = reading[crm.Status]{value: s, at: asked}
}

// Quorate reports whether corosync has a quorum. It returns nil if corosync is not used or has not responded
// recently.
func (m *Monitor) Quorate() *bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.quorum.at == 0 || m.Now().Sub(m.quorum.at) > quorumMaxAge {
		return nil
	}
	quorate := m.quorum.value.Quorate
	return &quorate
}

// Member reports whether corosync's last response lists the node as a member.
func (m *Monitor) Member(name core.NodeName) bool {
	if m.Quorate() == nil {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.quorum.value.Members, func(member corosync.Member) bool { return member.Name == string(name) })
}

// KeepsQuorumWithout reports whether corosync would have a quorum without some nodes. It returns false if that is unknown.
func (m *Monitor) KeepsQuorumWithout(nodes []core.NodeName) bool {
	if m.Quorate() == nil {
		return false
	}
	var names []string
	for _, node := range nodes {
		names = append(names, string(node))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.quorum.value.VotesWithout(names...) >= m.quorum.value.Needed
}

// IsDisabled reports whether Pacemaker's last response shows that an operator has stopped a service.
func (m *Monitor) IsDisabled(service core.ServiceName) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return isDisabled(m.status.value, service)
}

// Facts returns the state of Pacemaker and corosync for `keepone status`. It waits briefly for a fresh reading. It
// returns nil if Pacemaker does not manage the cluster.
func (m *Monitor) Facts(spec core.Spec) *pacemaker.Facts {
	if spec.Manager != core.ManagerPacemaker {
		return nil
	}
	m.refresh()
	quorate := m.Quorate()
	m.mu.Lock()
	defer m.mu.Unlock()
	f := &pacemaker.Facts{Age: -1}
	if quorate != nil {
		f.Corosync = &pacemaker.Corosync{Quorate: *quorate}
		for _, member := range m.quorum.value.Members {
			f.Corosync.Members = append(f.Corosync.Members, member.Name)
		}
	}
	if m.status.err != nil {
		f.Problem = m.status.err.Error()
	}
	if m.status.at != 0 {
		f.Age = m.Now().Sub(m.status.at)
		addStatus(f, m.status.value, setup.FileSystems(spec))
	}
	return f
}

// FactsFromHere returns this node's facts instead of the leader's if Pacemaker responds here but not on the
// leader.
func (m *Monitor) FactsFromHere(leaders *pacemaker.Facts, spec core.Spec) *pacemaker.Facts {
	if leaders == nil || leaders.Problem == "" {
		return leaders
	}
	own := m.Facts(spec)
	if own == nil || own.Problem != "" {
		return leaders
	}
	isRecent := own.Age >= 0 && own.Age <= readGap+statusTimeout
	if !isRecent {
		return leaders
	}
	own.Corosync = leaders.Corosync
	return own
}

// ClientScopeEnough reports whether Pacemaker may consider a node fenced when only its storage clients were cut
// off. That requires that the cluster document allows it, that every service accepts that proof, and that nothing
// else runs on the node. It reads Pacemaker's state again, because a reading that is two seconds old could miss a
// start.
func (m *Monitor) ClientScopeEnough(ctx context.Context, spec core.Spec, node core.NodeName) (enough bool, reason string) {
	if !spec.ClientScope {
		return false, "the cluster document does not set client_scope = true in [pacemaker]"
	}
	if name := spec.ServiceRefusingClientScope(); name != "" {
		return false, fmt.Sprintf("the fencing policy of %s does not accept a storage proof alone", name)
	}
	status, err := m.Tools.ReadStatus(ctx)
	if err != nil {
		return false, err.Error()
	}
	return crm.OnlyOurs(status, string(node), setup.FileSystems(spec)...)
}
