package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
)

// This file decides whether a VM that is down could run. It uses the truth and the manual, and not what keepone believes. A
// machine excuses only the VMs that depend on it.

// vmExcuse is the zero value if the deadline applies.
type vmExcuse struct {
	why     excuse
	machine *node // that the VM waits for; nil if it waits for no single one
}

func (e vmExcuse) String() string {
	if e.machine == nil {
		return e.why
	}
	return string(e.machine.name) + ": " + e.why
}

// restartExcuse returns what keepone lacks to start a VM that is down, if anything. The front-end runs, and there is a leader.
func (c *cloud) restartExcuse(g *simVM) vmExcuse {
	w, own := c.w, c.hostOf(g)
	switch {
	case g.byHand != noHandwork:
		return vmExcuse{why: g.byHand.excuse()}
	case c.hasCrashedUnseen(g):
		return vmExcuse{excuseOtherFault, own.n}
	case !c.isInCluster(w.raft.newest(), g) || c.mayRunOnRemovedNode(g):
		return vmExcuse{why: excuseRemovedNode}
	case w.faults.lastsInCeph():
		return vmExcuse{why: excuseCeph}
	}
	for _, n := range []*node{w.where("holder"), w.raft.leader} {
		if why := c.excuseOfRunningMachine(n); why != "" {
			return vmExcuse{why, n}
		}
	}
	for _, h := range c.possibleHostsOf(g) {
		if why := c.excuseOfHost(g, h); why != "" {
			return vmExcuse{why, h.n}
		}
	}
	if !c.isSilent(own.n) || slices.ContainsFunc(c.hosts, func(h *cloudHost) bool { return c.takesVMs(h) && c.reaches(h.n) }) {
		return vmExcuse{}
	}
	return vmExcuse{why: excuseNoHost}
}

// possibleHostsOf returns the hosts on which a VM may run for all that the database says: its own, the source of an unfinished
// migration, and the target of a failed one. keepone has to rule out each of them (I3).
func (c *cloud) possibleHostsOf(g *simVM) []*cloudHost {
	hosts := []*cloudHost{c.hostOf(g)}
	for i, p := range g.Placements {
		wasFailedTarget := p.Run.IsZero() && p.Prolog.IsZero()
		isSource := g.LCM == onedtest.LCMMigrate && i == len(g.Placements)-2
		if wasFailedTarget || isSource {
			hosts = append(hosts, c.hosts[p.HostID])
		}
	}
	return hosts
}

// excuseOfRunningMachine returns why a machine that is not silent may be unable to do its part.
func (c *cloud) excuseOfRunningMachine(n *node) excuse {
	switch {
	case c.w.faults.lastsOn(n):
		return excuseOtherFault
	case !n.outside && (!n.prompt() || !c.w.isMember(n)):
		return excuseUnwellNode
	}
	return ""
}

// excuseOfHost returns why keepone can neither query a host about a VM, nor make sure that the VM is harmless there.
func (c *cloud) excuseOfHost(g *simVM, h *cloudHost) excuse {
	if h.n.belied {
		return excuseHostNotProven
	}
	if c.isSilent(h.n) {
		return c.excuseOfSilentHost(g, h)
	}
	if why := c.excuseOfRunningMachine(h.n); why != "" {
		return why
	}
	// I3: a later run of keeponed does not know of that kill, and has to wait until ssh would have given up.
	isKillForgotten := g.loginKilledBy != nil && g.loginKilledBy.n.daemon != g.loginKilledBy
	if isKillForgotten && c.w.now < max(h.n.bootedAt, h.unblockedAt)+loginPatience {
		return excuseLoginInFlight
	}
	isBooting := c.w.now < h.logins // restartBound includes that
	return excuseUnless(c.reaches(h.n) || isBooting, excuseOwnHost)
}

func (c *cloud) excuseOfSilentHost(g *simVM, h *cloudHost) excuse {
	n := h.n
	switch {
	case c.isSeenOff(n):
		return ""
	case g.gainsFromStorageFence() && c.couldCutOff(h):
		return ""
	case !n.canBePoweredOff():
		return excuseHostNotProven
	case c.isOnAgain(h):
		return excuseHostOnAgain
	case c.w.hasReachedPowerOffLimit():
		return excusePowerOffLimit
	case c.w.ceph.needs(n):
		return excuseCephNeedsIt
	}
	isSpared := c.looksLikeLostNetwork(h) || c.isDisabledByOperator(h)
	return excuseUnless(!isSpared, excuseSparedHost)
}

// isOnAgain reports whether a device has reported a node as off during its present silence, and something else than keepone's
// automatic power-on has changed that. The manual leaves such a node to the operator.
func (c *cloud) isOnAgain(h *cloudHost) bool {
	own := h.currentSilence()
	return own != nil && !h.n.outside && h.n.readOffAt > own.began-time.Second && !h.n.isInSelfTest
}

// callsOfPowerOff is how often a power-off calls a slow device, including a first attempt that times out.
const callsOfPowerOff = 12

// renewDeadline returns by when a VM that could run has to. That is restartBound after it could, unless a host that the VM depends
// on has had a longer wait than the ordinary one, or has to be powered off by a slow device.
func (c *cloud) renewDeadline(g *simVM) time.Duration {
	for _, h := range c.possibleHostsOf(g) {
		if c.isSilent(h.n) && !c.isSeenOff(h.n) && !h.isFenced {
			g.waitEnds = max(g.waitEnds, c.longWaitEnds(h))
			g.slowness = max(g.slowness, h.n.bmc.slow, h.n.pdu.slow)
		}
	}
	waitEnds := max(g.waitEnds, g.couldRun+ordinaryWait)
	return waitEnds + restartBound - ordinaryWait + callsOfPowerOff*g.slowness
}

// isSeenOff reports whether a machine's fence devices show that it is off, so that keepone needs no intervention.
func (c *cloud) isSeenOff(n *node) bool {
	isShownByBMC := c.w.shape.Devices != onlyOutlets && !n.bmc.isDead() && !n.isInSelfTest
	return !n.power && (isShownByBMC || n.pdu.isCut()) && n.canBePoweredOff()
}

// isSilent reports whether nothing that runs on a machine can respond.
func (c *cloud) isSilent(n *node) bool {
	w := c.w
	isInCorosync := w.shape.OwnRing && !n.outside
	return !n.alive() || (w.clients.unplugged[n] && !w.net.reachesCeph(n) && !isInCorosync)
}

// isDown reports whether the VM has no process that serves its user. One on a host that hangs or has lost all networks does not.
func (c *cloud) isDown(g *simVM) bool {
	return !slices.ContainsFunc(g.copies, func(p *vmCopy) bool { return p.runs() && !p.hasLostDisks() && !c.isSilent(p.n) })
}
