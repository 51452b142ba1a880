package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// OverdueAfter is how long a service may run after its deadline before its guard stops feeding
	// the watchdog.
	OverdueAfter = 3 * time.Second
	// ClockRate is the inverse of how much slower a node's clock may run than the leader's: 1/500.
	// That is four times the 500 ppm that NTP may slew.
	ClockRate = 500
)

// SetWatchdog records the actual timeout of the watchdog that a node's boot has armed. 0: none that
// counts as proof.
type SetWatchdog struct {
	Node     NodeName
	BootID   BootID
	Watchdog time.Duration
}

// Kind implements Command.
func (SetWatchdog) Kind() string { return "SetWatchdog" }

func (c SetWatchdog) apply(n *nextState) error {
	node, ok := n.Nodes[c.Node]
	switch {
	case !ok:
		return fmt.Errorf("node %q: %w", c.Node, ErrUnknown)
	case c.BootID == "" || node.BootID != c.BootID || node.Watchdog == c.Watchdog:
		return ErrStale
	case c.Watchdog < 0:
		return fmt.Errorf("a watchdog of %s: %w", c.Watchdog, ErrRefused)
	}
	node.Watchdog = c.Watchdog
	n.Nodes[c.Node] = node
	return nil
}

// MayRenewLease reports whether a heartbeat with this watchdog timeout may be acknowledged. A
// heartbeat without the committed watchdog has to wait. It would start a lease that expires without
// the watchdog that a proof relies on (I5).
func (n Node) MayRenewLease(watchdog time.Duration) bool {
	if n.Watchdog == 0 {
		return true
	}
	return watchdog > 0 && watchdog <= n.Watchdog
}

// updateWatchdog commits the watchdog timeout that a node reports.
func (d *decider) updateWatchdog(name NodeName) {
	node, v := d.s.Nodes[name], d.v.Nodes[name]
	if v.isOnlineWith(node.BootID) && v.Watchdog != node.Watchdog {
		d.propose(SetWatchdog{Node: name, BootID: v.BootID, Watchdog: v.Watchdog})
	}
}

// watchdogProofDelay returns the time after the end of a lease at which the service is certainly
// contained or the node was reset. The guard feeds the watchdog until OverdueAfter, once per
// heartbeat. These times count on the node's clock. The margin is for scheduling, as for a lease.
func (s *State) watchdogProofDelay(node Node) time.Duration {
	d := OverdueAfter + s.Spec.Timing.Heartbeat + node.Watchdog
	return d + d/ClockRate + s.Spec.Timing.LeaseMargin
}

// recordLeaseEnds returns the targets with the time at which their leases ended, if the node has an
// armed watchdog. Times that were recorded before stay.
func (n *nextState) recordLeaseEnds(f Fence, targets []Target) []Target {
	node := n.Nodes[f.Node]
	if node.Watchdog == 0 || node.BootID != f.BootID {
		return targets
	}
	targets = slices.Clone(targets)
	for i, t := range targets {
		if !t.LeaseOver {
			continue
		}
		targets[i].LeaseOverSince = n.Now
		for _, was := range f.Targets {
			if was.Service == t.Service && was.Epoch == t.Epoch {
				targets[i].LeaseOverSince = cmp.Or(was.LeaseOverSince, n.Now)
			}
		}
	}
	return targets
}

// checkWatchdogProof returns an error if a watchdog proof is too early or has no armed watchdog to
// rely on (I3).
func (n *nextState) checkWatchdogProof(f Fence, p Proof) error {
	node := n.Nodes[f.Node]
	i := slices.IndexFunc(f.Targets, func(t Target) bool { return t.Service == p.Service && t.Epoch == p.Epoch })
	why := ""
	_, mayBeLeaseless := n.Maintenance.Accepted[f.Node]
	switch {
	case i < 0:
		why = "the grant is not a target of the fence"
	case node.BootID != f.BootID || node.Watchdog == 0:
		why = "no watchdog was armed"
	case node.State != NodeDown:
		why = "the node is online and reports what runs there"
	case mayBeLeaseless: // I5: it may run without a lease and without a guard
		why = "it may not know that maintenance mode is off"
	case f.Targets[i].LeaseOverSince == 0 || n.Now.Sub(f.Targets[i].LeaseOverSince) < n.watchdogProofDelay(node):
		why = "it may still run"
	default:
		return nil
	}
	return fmt.Errorf("fence %d: watchdog of %s for %q at epoch %d: %s: %w", f.ID, f.Node, p.Service, p.Epoch, why, ErrUnproven)
}

// addWatchdogProofs commits a watchdog proof for each target whose time is over.
func (d *decider) addWatchdogProofs(f Fence) {
	node := d.s.Nodes[f.Node]
	for _, t := range f.Targets {
		p := Proof{
			Kind: ProofWatchdog, BootID: f.BootID, Service: t.Service, Epoch: t.Epoch, By: string(d.v.Self),
			Reading: fmt.Sprintf("its watchdog of %s was armed, and its lease expired more than %.1f s ago",
				node.Watchdog, d.s.watchdogProofDelay(node).Seconds()),
		}
		committed := slices.ContainsFunc(d.s.proofs(f.BootID), func(q Proof) bool {
			return q.Kind == p.Kind && q.covers(p.BootID, p.Service, p.Epoch)
		})
		if !committed && slices.Contains(d.s.EffectivePolicy(t.Service).Proofs, ProofWatchdog) {
			d.propose(AddProof{Fence: f.ID, Proof: p})
		}
	}
}

// UsesWatchdogProof reports whether a fencing policy names watchdog proofs.
func (s *Spec) UsesWatchdogProof() bool {
	return slices.Contains(s.Fencing.Proofs, ProofWatchdog) || slices.ContainsFunc(s.Services, func(svc ServiceSpec) bool {
		return svc.Policy != nil && slices.Contains(svc.Policy.Proofs, ProofWatchdog)
	})
}

// checkWatchdogPolicies returns an error if the document newly requires watchdog proofs of nodes
// that have no watchdog armed.
func (n *nextState) checkWatchdogPolicies(spec Spec) error {
	counts := func(s *Spec, node NodeName, service ServiceName) bool {
		return s.MayHold(node, service) && slices.Contains(s.PolicyOf(service).Proofs, ProofWatchdog)
	}
	for _, svc := range spec.Services {
		var unarmed []string
		for _, name := range n.NodeNames() {
			if n.Nodes[name].Watchdog == 0 && counts(&spec, name, svc.Name) && !counts(&n.Spec, name, svc.Name) {
				unarmed = append(unarmed, string(name))
			}
		}
		if len(unarmed) > 0 {
			return fmt.Errorf("the fencing policy of service %q needs watchdogs, and none is armed on %s: add one to each node's file "+
				"([watchdog], see /usr/share/doc/keepone/how-to/fencing.md), "+
				"and apply this again once `keepone status` shows them: %w", svc.Name, strings.Join(unarmed, ", "), ErrRefused)
		}
	}
	return nil
}
