package core

import (
	"fmt"
	"slices"
	"time"
)

// Timeouts of the leader for an agent that does not respond.
const (
	// releaseMargin is added to StopLimit. It only matters for an agent that reports nothing: a clean release
	// takes less time, and an agent whose release hangs reports that earlier.
	releaseMargin = 20 * time.Second
	// startMargin is added to StartLimit.
	startMargin = 10 * time.Second
	// daemonRestartTime is enough for systemd to restart a dead daemon, and for the daemon to check its services.
	daemonRestartTime = 10 * time.Second
)

// maxPasses limits how often Decide applies its rules. It repeats them until they add no command,
// because a later rule may enable an earlier one. A second call with the same arguments must not
// return anything new.
const maxPasses = 8

// Decide returns the commands that the leader should commit next. It is called only on a leader
// that has passed a barrier. It reads no clock and has no effects; equal arguments give equal
// commands in equal order.
//
// Each command is valid for the State after the ones before it. If State has changed meanwhile,
// Apply refuses the command, and the next Decide uses the new State.
func Decide(s State, v View, now Time) []Command {
	d := &decider{s: s, v: v, now: max(now, s.Now)}
	for range maxPasses {
		made := len(d.commands)
		d.applyRules()
		if len(d.commands) == made {
			break
		}
	}
	return d.commands
}

// applyRules applies every rule once.
func (d *decider) applyRules() {
	d.updateNodes()
	d.updateRefutations()
	d.forgetRemovedMachines(TableRefutedProofs)
	d.forgetRemovedMachines(TableOSDMarks)
	d.updateHostShutdowns()
	d.updateMaintenance()
	d.endExpiredOperations()
	for _, name := range d.s.ServiceNames() {
		d.updateService(name)
	}
	d.updateFences()
	d.powerOnNodes()
	d.requests()
}

// decider collects commands. It applies each one to its own copy of State, so that the next rule
// sees the effect.
type decider struct {
	s        State
	v        View
	now      Time
	commands []Command
	blocked  []ServiceName // for which a rule of this round has found a reason
}

// propose adds a command and returns true if every member knows the command and Apply accepts it.
func (d *decider) propose(c Command) bool {
	if CheckProposal(&d.s, c) != nil {
		return false
	}
	s, err := Apply(d.s, Entry{At: d.now, By: d.v.Self, Command: c})
	if err != nil {
		return false
	}
	d.s = s
	d.commands = append(d.commands, c)
	return true
}

// updateNodes commits the state of each node as its heartbeats show it.
func (d *decider) updateNodes() {
	for _, name := range d.s.NodeNames() {
		node, v := d.s.Nodes[name], d.v.Nodes[name]
		switch {
		case v.Live == LiveOnline && v.BootID != node.BootID:
			d.updateBoot(node, v)
		case v.Live == LiveOnline && node.State != NodeOnline:
			d.propose(SetNodeState{Node: name, BootID: v.BootID, State: NodeOnline, Reason: "heard"})
		case v.Live == LiveSuspect && node.State == NodeOnline:
			d.propose(SetNodeState{
				Node: name, BootID: node.BootID, State: NodeSuspect,
				LastHeartbeat: d.lastHeartbeat(name), Reason: d.suspectReason(v),
			})
		case v.Live == LiveDown && node.canBecomeDown():
			d.propose(SetNodeState{
				Node: name, BootID: node.BootID, State: NodeDown,
				LastHeartbeat: d.lastHeartbeat(name), Reason: silenceReason(v),
			})
		}
		d.updateWatchdog(name)
		d.addOffProof(name)
	}
}

// canBecomeDown reports whether the node has ever booted, and is not down or fenced already.
func (n Node) canBecomeDown() bool {
	return n.BootID != "" && n.State != NodeDown && n.State != NodeFenced
}

// silenceReason describes how long a node has sent no heartbeats.
func silenceReason(v NodeView) string {
	return fmt.Sprintf("silent for %.1f s on every link", v.Silent.Seconds())
}

// suspectReason returns why a node is suspect. A silence shorter than Timing.Suspect is enough if its BMC reports off.
func (d *decider) suspectReason(v NodeView) string {
	reason := silenceReason(v)
	if v.Silent < d.s.Spec.Timing.Suspect {
		reason += ", and its BMC reports off"
	}
	return reason
}

// updateBoot commits the new boot of a node after its daemon has reported, or after the daemon had
// enough time to report.
func (d *decider) updateBoot(node Node, v NodeView) {
	timedOut := node.BootID != "" && d.now.Sub(node.Since) > d.s.Spec.Timing.Down
	if v.hasReportOfBoot() || timedOut {
		d.propose(Boot{Node: node.Name, BootID: v.BootID})
	}
}

// addOffProof commits a bmc-off proof that was read after the node fell silent, before any fence
// was ordered.
func (d *decider) addOffProof(name NodeName) {
	node, v := d.s.Nodes[name], d.v.Nodes[name]
	if v.OffProof == nil || v.Live == LiveOnline || v.Live == LiveUnknown {
		return
	}
	switch {
	case d.s.AtRest(): // the node was shut down on purpose
	case node.State == NodeFenced:
		d.replaceRefutedProof(name, *v.OffProof)
	case v.OffProof.BootID == node.BootID:
		d.propose(AddProof{Node: name, LastHeartbeat: d.lastHeartbeat(name), Ordered: node.Since, Proof: *v.OffProof})
	}
}

// AtRest reports whether every service is stopped in maintenance mode, as before the whole cluster is
// switched off. A node that goes off then is not lost.
func (s *State) AtRest() bool {
	return s.Maintenance.On && !slices.ContainsFunc(s.Spec.Services, func(spec ServiceSpec) bool {
		return !s.Services[spec.Name].Stopped || s.Services[spec.Name].Grant != nil
	})
}

// lastHeartbeat returns the time of the node's last heartbeat. An earlier leader may have committed
// an earlier time; then that one counts.
func (d *decider) lastHeartbeat(name NodeName) Time {
	heard := d.now.Add(-d.v.Nodes[name].Silent)
	if node := d.s.Nodes[name]; node.LastHeartbeat != 0 && node.State != NodeOnline {
		return min(node.LastHeartbeat, heard)
	}
	return heard
}

// holderLastHeartbeat returns the time of the last heartbeat from the boot that has the grant. If
// the node has booted since, that is the committed time.
func (d *decider) holderLastHeartbeat(g Grant) Time {
	if node := d.s.Nodes[g.Node]; node.BootID != g.BootID && node.LastHeartbeat != 0 {
		return node.LastHeartbeat
	}
	return d.lastHeartbeat(g.Node)
}

// updateMaintenance ends maintenance mode when it expires, and records which nodes it was offered to.
func (d *decider) updateMaintenance() {
	if d.s.Maintenance.On && d.now >= d.s.Maintenance.End {
		d.propose(EndMaintenance{})
	}
	for _, name := range d.s.NodeNames() {
		v := d.v.Nodes[name]
		if v.Live != LiveOnline {
			continue
		}
		accepted, wasOffered := d.s.Maintenance.Accepted[name]
		switch {
		case d.s.Maintenance.On && accepted != v.BootID:
			d.propose(AcceptMaintenance{Node: name, BootID: v.BootID})
		case !d.s.Maintenance.On && wasOffered && v.enforcesLeases():
			d.propose(AcceptMaintenance{Node: name, BootID: v.BootID, Ended: true})
		}
	}
}

// updateService applies the rules for one service.
func (d *decider) updateService(name ServiceName) {
	if d.s.Spec.Service(name) == nil {
		return
	}
	if svc := d.s.Services[name]; svc.Grant != nil {
		d.proveRebooted(svc.Grant.Node, svc.Grant.BootID)
		d.proveEarlierBoot(*svc.Grant)
		if _, off := d.s.FencedOff(svc); off {
			d.propose(EndLostGrant{Service: name, Epoch: svc.Grant.Epoch})
		} else {
			d.superviseGrant(svc)
		}
	}
	if d.s.Services[name].Grant == nil {
		d.proveLostClientsOff(d.s.Services[name])
		d.placeService(name)
	}
}

// setBlocked commits the reason why a service can't be granted or kept. An empty reason clears it.
func (d *decider) setBlocked(name ServiceName, reason string) {
	if reason != "" {
		d.blocked = append(d.blocked, name)
	}
	if reason != "" && !d.v.Settled {
		return
	}
	reason = Truncate(reason, MaxText) // compare the text as it is stored
	if d.s.Services[name].Blocked != reason {
		d.propose(BlockService{Service: name, Reason: reason})
	}
}

// unblock clears the reason unless a rule of this round has found one. Otherwise each round would clear it and commit it again.
func (d *decider) unblock(name ServiceName) {
	if !slices.Contains(d.blocked, name) {
		d.setBlocked(name, "")
	}
}

// proveRebooted commits a rebooted proof if the node is back with another boot and holds nothing
// (I3).
func (d *decider) proveRebooted(name NodeName, boot BootID) {
	node, v := d.s.Nodes[name], d.v.Nodes[name]
	if node.BootID == boot || boot == "" {
		return
	}
	if !v.isOnlineWith(node.BootID) {
		return
	}
	// I3: a new boot ID alone is no proof. The daemon of the new boot must report that no service has left a trace.
	if !v.hasReportOfBoot() || len(v.Report.Holds) > 0 {
		return
	}
	for _, p := range d.s.proofs(boot) {
		if p.Kind == ProofRebooted {
			return
		}
	}
	d.addNodeProof(name, Proof{Kind: ProofRebooted, BootID: boot, By: string(name), Reading: "it has rebooted and runs no service"})
}

// addNodeProof commits a proof of node scope. It belongs to the open fence of its boot, if there is
// one.
func (d *decider) addNodeProof(node NodeName, proof Proof) {
	c := AddProof{Node: node, LastHeartbeat: d.s.Nodes[node].LastHeartbeat, Proof: proof}
	if f := d.s.openFence(proof.BootID); f != nil {
		c.Fence = f.ID
	}
	d.propose(c)
}

// proveEarlierBoot extends a bmc-off proof to an earlier boot of the same node. The node had booted
// again after it got the grant, and lost its power before it could report that it holds nothing. A
// node that was off after the grant was given no longer runs the service (I3).
func (d *decider) proveEarlierBoot(g Grant) {
	node := d.s.Nodes[g.Node]
	off := func(boot BootID) int {
		return slices.IndexFunc(d.s.proofs(boot), func(p Proof) bool { return p.Kind == ProofBMCOff && p.At > g.Times.Granted })
	}
	i := off(node.BootID)
	if node.BootID == g.BootID || i < 0 || off(g.BootID) >= 0 {
		return
	}
	proof := d.s.proofs(node.BootID)[i]
	proof.BootID, proof.Reading = g.BootID, proof.Reading+", in a later boot"
	d.addNodeProof(g.Node, proof)
}
