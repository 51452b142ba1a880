// Package daemon is the part of keeponed that runs when Pacemaker manages the cluster. It serves the node's
// resource agents and fence_keepone, tells Pacemaker which services the node may run, and reads the state of
// Pacemaker and corosync. pkg/driver/crm and pkg/driver/corosync run the programs. All waits use pkg/base/clock, so
// that the simulator can run this package in virtual time.
package daemon

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// followEvery is how often a waiting request checks State again even if it has not changed.
const followEvery = time.Second

// catchUpTimeout is how long a claim waits for a daemon that has just started. That of a removed node never catches up, and
// Pacemaker tries no other node meanwhile.
const catchUpTimeout = 20 * time.Second

// Replica is this node's copy of State.
type Replica interface {
	State() core.State
	Watch() (core.State, <-chan struct{}) // the channel is closed when there is a newer State
	Leader() core.NodeName                // empty: none is known
}

// Services reports the state of the services in this node's kernel.
type Services interface {
	// Record returns the record of the newest run, and whether that run was stopped.
	Record(core.ServiceName) (r release.Record, stopped bool, err error)
	// Sick returns what is wrong with a volume. If certain is false, the volume may only be slow.
	Sick(context.Context, release.Record) (reason string, certain bool)
	// Probe runs each probe of the service once, and returns the first failure.
	Probe(context.Context, core.ServiceSpec) error
}

// Agent is the part of keeponed that starts the services of this node.
type Agent interface {
	// Failed returns why a service has failed according to its probes and their thresholds. Probed is false if it
	// was not probed yet.
	Failed(core.ServiceName) (reason string, probed bool)
	// Wake makes the agent check a service now.
	Wake(core.ServiceName)
}

// Daemon is the keeponed that serves the resource agents.
type Daemon interface {
	// Current is closed once State has everything that was committed before this daemon started.
	Current() <-chan struct{}
	// Quorum returns the leader, and whether it responded and has a quorum.
	Quorum(context.Context) (leader core.NodeName, quorum bool)
	// Facts returns what the leader sees, or this node if no leader responds.
	Facts(context.Context) api.Facts
	// GuardAnswers returns an error if keepone-guard does not respond.
	GuardAnswers(context.Context) error
	// Report sends this node's report to the leader now.
	Report()
	// Now reads CLOCK_BOOTTIME.
	Now() boottime.Time
}

// Node serves the resource agents of one node.
type Node struct {
	Name     core.NodeName
	BootID   core.BootID
	Replica  Replica
	Services Services
	Agent    Agent
	Daemon   Daemon

	Claims    *Claims
	Verdicts  *Verdicts
	Publisher *Publisher

	hangs     hangs
	isolation isolation
}

// NewNode returns a node that has no claims and publishes nothing until its Publisher runs.
// The caller sets the other fields before the first request.
func NewNode(name core.NodeName, bootID core.BootID) *Node {
	n := &Node{Name: name, BootID: bootID, Claims: NewClaims()}
	n.Verdicts = &Verdicts{Changed: func() { n.Publisher.Again() }}
	return n
}

// Eligible returns what this node may do now for each service.
func (n *Node) Eligible() map[core.ServiceName]core.Eligibility {
	all := n.Verdicts.All(n.Daemon.Now(), n.Replica.State(), n.Name, n.BootID)
	for service := range all {
		if n.isIsolated(service) && n.isHalted(service) { // a service that runs still gets its lease, and stays
			all[service] = core.Eligibility{Reason: reasonIsolated}
		}
	}
	return all
}

// Published returns what Pacemaker must know of Eligible. It is nil if Pacemaker does not manage
// the cluster.
func (n *Node) Published() map[core.ServiceName]core.Eligibility {
	if n.Replica.State().Spec.Manager != core.ManagerPacemaker {
		return nil
	}
	return n.Eligible()
}

// Holds reports whether this boot of the node has the grant for a service.
func (n *Node) Holds(service core.ServiceName) bool {
	g := n.Replica.State().Services[service].Grant
	return g != nil && g.Node == n.Name && g.BootID == n.BootID
}

// current reports whether State has everything that was committed before this daemon started.
func (n *Node) current() bool {
	select {
	case <-n.Daemon.Current():
		return true
	default:
		return false
	}
}

// Wake makes keeponed check a service now, because an agent stopped or mounted something.
func (n *Node) Wake(ask pacemaker.Wake) {
	n.Agent.Wake(ask.Service)
	n.Daemon.Report()
}

// Publish enables or disables the publication of attributes, and publishes what has changed.
func (n *Node) Publish(ctx context.Context, ask pacemaker.Publish) error {
	if err := n.Publisher.Change(ask); err != nil {
		return err
	}
	return n.Publisher.Push(ctx)
}

// Health returns the state of this daemon for the controller resource.
func (n *Node) Health(ctx context.Context) pacemaker.Health {
	if !n.current() {
		return pacemaker.Health{Healthy: true, Node: n.Name, Reason: "keeponed has just started and does not know the cluster's state yet"}
	}
	state := n.Replica.State()
	h := pacemaker.Health{Healthy: true, Node: n.Name, Manager: state.Spec.Manager, Services: map[core.ServiceName]pacemaker.Eligibility{}}
	h.Leader, h.Quorum = n.Daemon.Quorum(ctx)
	for name, eligible := range n.Eligible() {
		h.Services[name] = pacemaker.Eligibility(eligible)
	}
	h.Backoff = backoffs(state)
	switch {
	case state.Cluster == "":
		h.Healthy, h.Reason = false, "this node does not know its cluster yet, so no service can start here: see `keepone status`"
	case n.Daemon.GuardAnswers(ctx) != nil:
		h.Healthy, h.Reason = false, "keepone-guard does not respond, so no service can start here: see `systemctl status keepone-guard`"
	case !h.Quorum:
		h.Reason = "no leader with a quorum responds: running services continue, none can start"
	}
	return h
}

// backoffs returns the remaining back-off of each service that has failed recently.
func backoffs(state core.State) map[core.ServiceName]time.Duration {
	left := map[core.ServiceName]time.Duration{}
	for name, service := range state.Services {
		if service.NotBefore > state.Now {
			left[name] = service.NotBefore.Sub(state.Now)
		}
	}
	return left
}

// Claim waits until this node has the grant for a service and has started it up to the requested stage. The leader
// sees the claim in this node's reports. The claim is withdrawn when the agent disconnects.
func (n *Node) Claim(ctx context.Context, ask pacemaker.Claim, progress func(string) error) (pacemaker.Claimed, error) {
	// An older State might refuse the claim. Pacemaker would take that as final and stop the
	// service on every node.
	switch which, err := clock.Wait(ctx, catchUpTimeout, n.Daemon.Current()); {
	case err != nil:
		return pacemaker.Claimed{}, errNotCurrent()
	case which == clock.None:
		return pacemaker.Claimed{}, &rpc.Error{Code: rpc.CodeTimeout, Message: "keeponed has reached no leader since its start: see `keepone status`"}
	}
	if err := MayClaim(n.Replica.State().Spec, ask); err != nil {
		return pacemaker.Claimed{}, err
	}
	defer n.Daemon.Report()
	var g core.Grant
	err := n.Claims.During(ask.Service, ask.Stage, func() (err error) {
		n.Daemon.Report()
		g, err = n.awaitClaimed(ctx, ask, progress)
		return err
	})
	if err != nil {
		return pacemaker.Claimed{}, err
	}
	record, _, _ := n.Services.Record(ask.Service) // without a record the device is empty, and the agent reports that
	return pacemaker.Claimed{Epoch: g.Epoch, Stage: g.Stage, Device: record.Storage.Device}, nil
}
