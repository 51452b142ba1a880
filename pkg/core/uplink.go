package core

import (
	"fmt"
	"slices"
	"time"
)

// DefaultMoveAfter is how long a holder may be without the service's network before the service
// moves. It is longer than the reboot of a switch, which takes one to three minutes.
const DefaultMoveAfter = 4 * time.Minute

// Uplink is a node's connection to the network of a service, over the bridge that the container uses
// there.
type Uplink struct {
	Problem string        `json:",omitempty"` // why clients can't reach the service here; empty: none is known
	For     time.Duration // how long there has been a problem, or none
	// Gateway is true if the service's gateway has responded to this node since its daemon started.
	Gateway bool `json:",omitempty"`
	// Unreached is how long the service's address has been unreachable from this node, which reached it
	// before. 0: it is reachable, it never was, or this node is the holder.
	Unreached time.Duration `json:",omitempty"`
	Address   AddressCheck  `json:",omitzero"`

	// Inferred says how View.UplinkOf has found the problem. A node never reports it.
	Inferred Inference `json:"-"`
}

// Same reports whether two reports of a connection differ at most in their durations.
func (u Uplink) Same(o Uplink) bool {
	return u.withoutDurations() == o.withoutDurations()
}

func (u Uplink) withoutDurations() Uplink {
	u.For = 0
	u.Unreached = min(u.Unreached, 1)
	u.Address.Missed = min(u.Address.Missed, 1)
	return u
}

// networkRank orders candidates by their connection to the service's network, best first.
func (d *decider) networkRank(svc Service, name NodeName) int {
	if d.v.UplinkOf(name, svc.Name).Problem != "" {
		return 2
	}
	return boolToInt(d.v.MissesGateway(name, svc.Name))
}

// MoveLimit returns how long the holder may be without the service's network.
func (s ServiceSpec) MoveLimit() time.Duration {
	if s.MoveAfter > 0 {
		return s.MoveAfter
	}
	return DefaultMoveAfter
}

// connectedNodes returns the nodes that could take the service and have the connection to its network
// that the node from has lost, best first. It leaves out nodes on which the service has failed.
// Otherwise it could move back and forth between a node without the network and one where it does not
// start.
func (d *decider) connectedNodes(svc Service, from NodeName) []NodeName {
	lost := d.v.UplinkOf(from, svc.Name)
	if lost.Problem == "" {
		return nil
	}
	// I10: if the service has worked on this node, the other nodes may be the ones that are cut off from its clients.
	if lost.Inferred == NobodyReachesIt && !d.v.wasLostByMove(svc) {
		return nil
	}
	found, _ := d.candidates(svc, from)
	return slices.DeleteFunc(found, func(name NodeName) bool {
		failedThere := svc.AvoidUntil[name] > d.now
		return failedThere || !d.v.UplinkOf(name, svc.Name).canReplace(lost)
	})
}

// canReplace reports whether the connection is known to work, and reaches the gateway if the lost connection did.
func (u Uplink) canReplace(lost Uplink) bool {
	if u.For == 0 || u.Problem != "" {
		return false
	}
	return u.Gateway || !lost.Gateway
}

// timeUntilMove returns the time until a service that has lost its network on one node moves to the other. Both the
// loss and the other node's connection must have lasted for MoveLimit, because the ports of a rebooted switch
// come back one by one.
func (d *decider) timeUntilMove(svc Service, from, to NodeName) time.Duration {
	lost, limit := d.v.UplinkOf(from, svc.Name), d.s.Spec.Service(svc.Name).MoveLimit()
	if lost.Inferred == NobodyReachesIt {
		limit = min(limit, goBackAfter)
	}
	return max(0, limit-min(lost.For, d.v.UplinkOf(to, svc.Name).For))
}

// betterConnected returns the nodes on which the service should run, best first, because clients
// can't reach it on the node from. It returns none if the service may run there.
func (d *decider) betterConnected(svc Service, from NodeName) []NodeName {
	if !d.v.Settled || d.s.Maintenance.On {
		return nil
	}
	return slices.DeleteFunc(d.connectedNodes(svc, from), func(name NodeName) bool { return d.timeUntilMove(svc, from, name) > 0 })
}

// leaveLostNetwork orders the holder to release the service if clients can't reach it there, and
// could elsewhere. It reports whether it has.
func (d *decider) leaveLostNetwork(svc Service) (moves bool) {
	g := svc.Grant
	if g.Phase != PhaseRunning && !g.AwaitsRepair() {
		return false
	}
	found := d.betterConnected(svc, g.Node)
	if len(found) == 0 {
		return false
	}
	return d.propose(Release{
		Service: svc.Name, Epoch: g.Epoch, Cause: CauseRelocate, To: found[0],
		Reason: d.networkReason(svc, g.Node, found[0]),
		Facts:  &EventFacts{What: WhatReleasedForNetwork},
	})
}

func (d *decider) networkReason(svc Service, from, to NodeName) string {
	return fmt.Sprintf("its network is lost on %s: %s. %s has the connection", from, d.v.UplinkOf(from, svc.Name).Problem, to)
}

// excludeUnconnected makes a node ineligible for the cluster manager if clients can't reach the service there, but
// could elsewhere. A lower score is not enough, because the manager may have its own order of eligible nodes. A holder
// is excluded from when the service has passed its probes until it is vacated, because the manager stops the
// container and the volume one after the other.
func (d *decider) excludeUnconnected(svc Service, able map[NodeName]Eligibility) {
	for name, eligibility := range able {
		isStartingThere := svc.isHeldBy(name) && svc.Grant.isStartingUp()
		if !eligibility.OK || isStartingThere {
			continue
		}
		if found := d.betterConnected(svc, name); len(found) > 0 {
			able[name] = Eligibility{Reason: d.networkReason(svc, name, found[0])}
		}
	}
}

// NetworkMove returns the node to which a running service will move because its holder has lost the
// service's network, and in what time. It returns "" if no other node has the connection.
func NetworkMove(s State, v View, now Time, service ServiceName) (to NodeName, in time.Duration) {
	svc := s.Services[service]
	if svc.Grant == nil || s.Spec.Service(service) == nil {
		return "", 0
	}
	d := &decider{s: s, v: v, now: max(now, s.Now)}
	for _, name := range d.connectedNodes(svc, svc.Grant.Node) {
		if due := d.timeUntilMove(svc, svc.Grant.Node, name); to == "" || due < in {
			to, in = name, due
		}
	}
	return to, in
}

// MaybeCutOff returns why the holder of a running service may have lost the service's network, or "". In that case,
// hosts that the service can't reach may be healthy.
func MaybeCutOff(s State, v View, service ServiceName) string {
	spec, g := s.Spec.Service(service), s.Services[service].Grant
	if spec == nil || g == nil || spec.Network.Bridge == "" {
		return ""
	}
	switch u := v.UplinkOf(g.Node, service); {
	case u.For == 0:
		return "its connection is not known yet"
	case u.Problem != "":
		return u.Problem
	}
	return ""
}
