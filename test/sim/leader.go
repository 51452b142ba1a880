package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/leader"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// raftMember is a daemon's part of the Raft group. It implements what the real leader needs.
type raftMember struct{ agentParts }

// newLeader returns the real leader of a daemon that starts.
func (d *daemon) newLeader() *leader.Leader {
	m := raftMember{agentParts{d}}
	return leader.New(leader.Config{
		Self: d.n.name, Replica: m, Raft: m, Members: m, BMCs: d.devices.reader, Observer: d.observer, BootTime: d.n.read, Wake: d.wake,
		SendAck: d.sendAck, CorosyncQuorate: d.corosyncQuorate, ProofsInUse: opennebula.ProofsInUse,
		TermBegins: d.leadPacemaker, LeaseEnds: d.leaseEnds, Impact: d.impact,
		Log: slog.New(traceHandler{d.n}),
	})
}

func (d *daemon) impact(ctx context.Context, state core.State, node core.NodeName) core.Impact {
	return d.frontEnd.Fencer.ImpactOf(ctx, state, node)
}

// leaseEnds returns what the nodes that run would report. Only a test that reads the history needs it.
func (d *daemon) leaseEnds() (ends []core.LeaseEnd) {
	w := d.n.w
	for _, n := range w.nodes {
		for _, h := range n.here {
			if w.watched && n.daemon != nil && h.leaseEnded != 0 {
				ends = append(ends, core.LeaseEnd{Service: h.name, Node: n.name, Epoch: h.leaseEnded, At: d.clusterNow().Add(h.leaseEndedAt - w.now)})
			}
		}
	}
	return ends
}

// sendAck sends an acknowledgement over every link.
func (d *daemon) sendAck(name core.NodeName, ack guard.Ack) error {
	to := d.n.w.names[name]
	d.n.w.net.datagram(d.n, to, func(int) {
		if to.guard != nil {
			to.guard.receive(ack)
		}
	})
	return nil
}

// Now implements leader.Replica.
func (m raftMember) Now() core.Time { return m.d.clusterNow() }

// RunWhileLeading implements leader.Raft.
func (m raftMember) RunWhileLeading(ctx context.Context, f func(context.Context, replica.Leadership)) error {
	var last uint64
	for {
		p, s := processOf(ctx), spanOf(ctx)
		if err := (hand{p, s}).Await(ctx, forever, func() bool { return m.d.barrier && m.d.term != last }); err != nil {
			return err
		}
		last = m.d.term
		term, end := clock.WithCancel(ctx)
		m.d.endTerm = end
		f(term, replica.Leadership{Term: last, BarrierPassed: m.d.barrierAt})
		end()
	}
}

// Leads implements leader.Raft.
func (m raftMember) Leads() bool { return m.d.leads }

// Term implements leader.Raft.
func (m raftMember) Term() uint64 { return m.d.term }

// VerifyQuorum implements leader.Raft.
func (m raftMember) VerifyQuorum(ctx context.Context) error {
	p := processOf(ctx)
	p.sleep(p.w.between(200*time.Microsecond, 800*time.Microsecond))
	if !p.w.raft.verified(m.d.n) {
		return errors.New("no quorum")
	}
	return nil
}

// TransferLeadership implements leader.Raft.
func (m raftMember) TransferLeadership(_ context.Context, to core.NodeName) error {
	if r := m.d.n.w.raft; !r.transfer(m.d.n, m.d.n.w.names[to]) {
		return fmt.Errorf("%s can't take the leadership now", to)
	}
	return nil
}

// Members implements leader.Members.
func (m raftMember) Members() []replica.Member {
	r := m.d.n.w.raft
	all := make([]replica.Member, 0, len(r.members))
	for _, n := range m.d.n.w.nodes {
		if incarnation, ok := r.members[n]; ok {
			all = append(all, replica.Member{Name: n.name, Incarnation: incarnation, Voter: r.votes(n)})
		}
	}
	return all
}

// AddNonvoter implements leader.Members.
func (m raftMember) AddNonvoter(ctx context.Context, name core.NodeName, incarnation string) error {
	return m.configure(ctx, func(r *raft, n *node) error {
		if r.members[n] != incarnation {
			if err := r.takeVote(n); err != nil {
				return err
			}
		}
		r.members[n] = incarnation
		return nil
	}, name)
}

// AddVoter implements leader.Members. The model refuses a voter that lacks committed entries; Raft
// waits until it has them.
func (m raftMember) AddVoter(ctx context.Context, name core.NodeName, _ string) error {
	return m.configure(ctx, func(r *raft, n *node) error {
		if n.daemon == nil || !r.w.net.connected(m.d.n, n) || !r.upToDate(n) {
			return fmt.Errorf("%s is behind", name)
		}
		if !r.votes(n) {
			r.voters = append(r.voters[:len(r.voters):len(r.voters)], n)
		}
		return nil
	}, name)
}

// Demote implements leader.Members.
func (m raftMember) Demote(ctx context.Context, name core.NodeName) error {
	return m.configure(ctx, func(r *raft, n *node) error { return r.takeVote(n) }, name)
}

// Remove implements leader.Members.
func (m raftMember) Remove(ctx context.Context, name core.NodeName) error {
	return m.configure(ctx, func(r *raft, n *node) error {
		if err := r.takeVote(n); err != nil {
			return err
		}
		delete(r.members, n)
		return nil
	}, name)
}

// takeVote keeps the last voter, as Raft does.
func (r *raft) takeVote(n *node) error {
	if len(r.voters) == 1 && r.votes(n) {
		return errors.New("need at least one voter")
	}
	r.unvote(n)
	return nil
}

// configure changes Raft's configuration, if a majority has this daemon for the leader.
func (m raftMember) configure(ctx context.Context, change func(*raft, *node) error, name core.NodeName) error {
	p := processOf(ctx)
	p.sleep(p.w.between(time.Millisecond, 5*time.Millisecond))
	r := p.w.raft
	if !r.verified(m.d.n) {
		return errors.New("no quorum")
	}
	if err := change(r, p.w.names[name]); err != nil {
		return err
	}
	p.w.say("%s votes: %v", name, r.votes(p.w.names[name]))
	if d := m.d; !r.votes(d.n) { // a node that was removed can win an election before its vote is taken
		p.w.on(d.n, 0, func() {
			d.follow()
			r.reconsider()
		})
	}
	r.reconsider()
	return nil
}
