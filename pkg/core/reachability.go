package core

import (
	"fmt"
	"slices"
	"time"
)

// This file finds the network problems that no node can see alone, such as a wrong VLAN on one switch port. A node that
// gets no response can't tell whose fault that is, so the reports of the nodes are compared.

const (
	// unreachedAfter is how long an address may be silent before that is a problem. A service that has just moved is
	// announced within that time.
	unreachedAfter = 15 * time.Second
	// goBackAfter is how long a service that has just moved may be unreachable before it moves again. A new port of a
	// bridge with STP forwards nothing for 30 s.
	goBackAfter = 45 * time.Second
)

// AddressCheck is the result of a node's checks of a service's address during one grant. It stays as it is after the
// grant has ended, because the choice of the next holder needs it. The holder makes no checks.
type AddressCheck struct {
	Epoch   Epoch         // of that grant
	Reached bool          `json:",omitempty"` // the address has responded during this grant
	Missed  time.Duration `json:",omitempty"` // how long it has not responded; 0 if it responds
	// ReachedBefore means that the address responded until the end of the previous grant that this node has checked.
	ReachedBefore bool `json:",omitempty"`
}

// Next returns the check for a new grant.
func (c AddressCheck) Next(epoch Epoch) AddressCheck {
	next := AddressCheck{Epoch: epoch, ReachedBefore: c.ReachedBefore}
	if c.wasMade() {
		next.ReachedBefore = c.Reached && c.Missed < unreachedAfter
	}
	return next
}

func (c AddressCheck) wasMade() bool { return c.Reached || c.Missed > 0 }

// hasFailedUnlike reports whether this node has missed the address since the previous grant, during which another one reached it.
func (c AddressCheck) hasFailedUnlike(other AddressCheck) bool {
	return c.wasMade() && !c.Reached && !c.ReachedBefore && other.ReachedBefore
}

// Inference says which comparison of the nodes has found the problem of an Uplink.
type Inference int

// The inferences.
const (
	NotInferred      Inference = iota // the node reports the problem itself, or there is none
	NobodyReachesIt                   // the node is the holder, and no other node reaches the service
	MissesAddress                     // the service's address responds to another node, but not to this one
	MissesTheGateway                  // the gateway responds to other nodes, but never has to this one
)

// UplinkOf returns a node's connection to the network of a service. Its problem may follow from the reports of other nodes.
func (v View) UplinkOf(node NodeName, service ServiceName) Uplink {
	u := v.reportedUplink(node, service)
	if !u.isConnected() {
		return u
	}
	if lasts := v.unreachedFor(node, service); lasts > 0 {
		return u.with(NobodyReachesIt, lasts, "no other node reaches its address")
	}
	if other := v.reachesAddressUnlike(node, service); other != "" {
		return u.with(MissesAddress, u.Address.Missed, fmt.Sprintf("the service's address responds to %s, but not to this node", other))
	}
	if u.For >= unreachedAfter && v.MissesGateway(node, service) && !v.sharesNetwork(node, service) {
		return u.with(MissesTheGateway, u.For, "the gateway responds to other nodes, but never has to this node")
	}
	return u
}

func (u Uplink) with(inference Inference, lasts time.Duration, problem string) Uplink {
	u.Inferred = inference
	u.For = lasts
	u.Problem = problem
	return u
}

func (u Uplink) isConnected() bool { return u.For > 0 && u.Problem == "" }

// checksAddress reports whether the node has checked the service's address during its newest grant. Its holder has not.
func (u Uplink) checksAddress() bool { return u.Address.wasMade() || u.Unreached > 0 }

func (v View) reportedUplink(node NodeName, service ServiceName) Uplink {
	if r := v.Nodes[node].Report; r != nil {
		return r.Uplinks[service]
	}
	return Uplink{}
}

// otherUplinks returns the reports of the other nodes that are online and know of no problem. Only they can tell.
func (v View) otherUplinks(node NodeName, service ServiceName) map[NodeName]Uplink {
	others := map[NodeName]Uplink{}
	for name, view := range v.Nodes {
		if u := v.reportedUplink(name, service); name != node && view.Live == LiveOnline && u.isConnected() {
			others[name] = u
		}
	}
	return others
}

// unreachedFor returns how long no other node has reached the service that a node holds, or 0. One of them must have
// reached it before, because some switches let none of these checks pass.
func (v View) unreachedFor(node NodeName, service ServiceName) time.Duration {
	own := v.reportedUplink(node, service)
	if own.checksAddress() {
		return 0
	}
	var shortest time.Duration
	hasWitness := false
	for other, u := range v.otherUplinks(node, service) {
		missed := v.withoutGaps(max(u.Unreached, u.Address.Missed), node, other)
		if missed < unreachedAfter {
			return 0
		}
		if shortest == 0 || missed < shortest {
			shortest = missed
		}
		hasWitness = hasWitness || (u.Unreached > 0 && !u.Address.hasFailedUnlike(own.Address))
	}
	if !hasWitness {
		return 0
	}
	return shortest
}

// withoutGaps returns the part of a silence since the last gap in the heartbeats of some nodes. During that gap the service may have
// been paused, or the whole network may have been away.
func (v View) withoutGaps(silence time.Duration, nodes ...NodeName) time.Duration {
	for _, gap := range v.Gaps {
		if slices.Contains(nodes, gap.Machine) {
			silence = min(silence, gap.EndedAgo)
		}
	}
	return silence
}

// reachesAddressUnlike returns a node that still reached the service's address long after this node had lost it, or "".
// When the holder fails, all nodes lose the address at about the same time.
func (v View) reachesAddressUnlike(node NodeName, service ServiceName) NodeName {
	own := v.reportedUplink(node, service).Address
	if own.Missed < unreachedAfter {
		return ""
	}
	others := v.otherUplinks(node, service)
	for _, name := range sortedKeys(others) {
		other := others[name].Address
		if other.Epoch == own.Epoch && other.Reached && own.Missed-other.Missed >= unreachedAfter {
			return name
		}
	}
	return ""
}

// MissesGateway reports whether the service's gateway has never responded to the node, but responds to others.
// The node's bridge may be connected to the wrong network.
func (v View) MissesGateway(node NodeName, service ServiceName) bool {
	if u := v.reportedUplink(node, service); u.For == 0 || u.Gateway {
		return false
	}
	for name := range v.Nodes {
		if u := v.reportedUplink(name, service); u.Gateway && u.Problem == "" {
			return true
		}
	}
	return false
}

// sharesNetwork reports whether a node reaches the service on another node, or another node reaches it on this one.
// That outweighs a silent gateway (I10).
func (v View) sharesNetwork(node NodeName, service ServiceName) bool {
	if own := v.reportedUplink(node, service); own.checksAddress() {
		return own.Address.Reached
	}
	for _, u := range v.otherUplinks(node, service) {
		if u.Address.Reached {
			return true
		}
	}
	return false
}

// wasLostByMove reports whether no node has reached a service under its grant, although one did under the grant before.
// After a second move without success that is false, so the service does not circle.
func (v View) wasLostByMove(svc Service) bool {
	if svc.Grant == nil {
		return false
	}
	wasReached := false
	for _, u := range v.otherUplinks(svc.Grant.Node, svc.Name) {
		if u.Address.Epoch != svc.Grant.Epoch || u.Address.Reached {
			return false
		}
		wasReached = wasReached || u.Address.ReachedBefore
	}
	return wasReached
}

// UnreachableAfterMove returns why clients that reach a service on its holder could not reach it on another node, or "".
func (v View) UnreachableAfterMove(service ServiceName, from, to NodeName) string {
	if v.Nodes[from].Live != LiveOnline || v.UplinkOf(from, service).Problem != "" {
		return "" // nobody reaches it now, and the other node's problem may be a false alarm
	}
	return prefixed("clients could not reach the service there: ", v.UplinkOf(to, service).Problem)
}
