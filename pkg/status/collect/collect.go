// Package collect collects what `keepone status` shows besides State: the leader's view of the nodes, and
// what the nodes report about themselves. No guarantee depends on it.
package collect

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// Method is the method of the node protocol that returns the leader's facts to a member.
const Method = "facts"

// Limit is the timeout of the call to the leader in Best.
const Limit = 1500 * time.Millisecond

// Replica is this node's copy of State, and its place in the Raft group.
type Replica interface {
	State() core.State
	Leader() core.NodeName // empty: none is known
	Leads() bool           // reports whether this node is the leader
	Now() core.Time
	VerifyQuorum(context.Context) error
}

// Observer provides what this node sees of the others.
type Observer interface {
	View(state core.State, now boottime.Time, voters []core.NodeName) core.View
	Links(node core.NodeName, now boottime.Time) map[int]time.Duration
	Beat(core.NodeName) (guard.Heartbeat, boottime.Time, bool)
}

// Agent runs the services of this node.
type Agent interface {
	Health() map[core.ServiceName]string
	Probes() map[core.ServiceName][]core.FailedProbe
}

// Collector collects the facts of one node.
type Collector struct {
	Self     core.NodeName
	Links    []netip.Addr // of this node
	Replica  Replica
	Observer Observer
	Agent    Agent

	Voters      func() []core.NodeName
	BMCProblems func([]core.NodeSpec) map[core.NodeName]string // that this node has found
	ClockSynced func() *bool
	Leaving     func() bool                                                             // reports whether this machine is shutting down
	Certificate api.Validity                                                            // of this node
	Booting     func() []core.ServiceName                                               // see api.Own
	AskLeader   func(ctx context.Context, leader core.NodeName, facts *api.Facts) error // calls Method on the leader
	AddOwn      []func(*api.Own)                                                        // of features
	AddFacts    func(*api.Facts, core.Spec)                                             // of another cluster manager

	Members     Members
	EndedLeases EndedLeases
}

// Own returns what this node reports about itself.
func (c *Collector) Own() api.Own {
	own := api.Own{
		Links: c.Links, ClockSynced: c.ClockSynced(), Ended: c.EndedLeases.All(time.Now()), Certificate: c.Certificate,
		ShuttingDown: c.Leaving(), Booting: c.Booting(),
	}
	for _, add := range c.AddOwn {
		add(&own)
	}
	return own
}

// Best returns the leader's facts, or this node's own if no leader responds.
func (c *Collector) Best(ctx context.Context) api.Facts {
	ctx, cancel := context.WithTimeout(ctx, Limit)
	defer cancel()
	if leader := c.Replica.Leader(); leader != "" {
		var facts api.Facts
		if err := c.AskLeader(ctx, leader, &facts); err == nil {
			facts.Self, facts.Activity = c.Self, c.Agent.Health()
			return facts
		}
	}
	facts := c.here()
	facts.FromFollower = true
	return facts
}

// Serve returns the leader's facts to a member. Quorum is set only if the leader has verified it.
func (c *Collector) Serve(ctx context.Context) (api.Facts, error) {
	if !c.Replica.Leads() {
		return api.Facts{}, errors.New("this node is not the leader")
	}
	facts := c.here()
	facts.Quorum = c.Replica.VerifyQuorum(ctx) == nil
	return facts, nil
}

// here returns what this node sees itself.
func (c *Collector) here() api.Facts {
	state, now := c.Replica.State(), boottime.Now()
	f := api.Facts{
		StateTime: state.Now, Self: c.Self, Activity: c.Agent.Health(), Leader: c.Replica.Leader(), Now: c.Replica.Now(), At: time.Now(),
		View: c.Observer.View(state, now, c.Voters()),
		BMC:  map[core.NodeName]string{}, Links: map[core.NodeName]map[int]time.Duration{},
	}
	c.AddFacts(&f, state.Spec)
	c.Members.add(&f)
	f.Own[c.Self], f.Failing[c.Self] = c.Own(), c.Agent.Probes()
	c.addPaused(&f)
	own := c.BMCProblems(state.Spec.Machines())
	for _, name := range state.NodeNames() {
		f.Links[name] = c.Observer.Links(name, now)
	}
	for _, machine := range state.Spec.Machines() {
		problem, tried := state.BMCProblem(f.View, machine.Name)
		if !tried {
			problem = own[machine.Name] // only the leader receives reports
		}
		if problem != "" {
			f.BMC[machine.Name] = problem
		}
	}
	return f
}
