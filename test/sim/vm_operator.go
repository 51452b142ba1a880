package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// handwork is a reason why keepone may leave a VM to an operator. The operator touches no other VM.
type handwork int

const (
	noHandwork handwork = iota

	// The operator acts without being told.
	afterLie         // a fence device has reported the VM's machine as off while it was on
	afterLostLog     // `keepone recover` has lost what keepone knew of the VM
	afterOwnShutdown // its user has shut it down from inside, and wants it to run again

	// The operator acts only when the status names the VM.
	afterRollback        // no host has confirmed the VM since the database was turned back
	afterLostDriver      // the front-end has ended during an operation, and no machine of the VM was lost
	afterFailedStart     // a start of the VM has failed on a host that runs
	afterFailedMigration // the VM runs on the target of a migration that OpenNebula takes for failed
	afterRestartLimit    // keepone has restarted the VM too often
)

func (h handwork) needsNotice() bool { return h == noHandwork || h >= afterRollback }

func (h handwork) excuse() excuse {
	return [...]excuse{
		afterLie: excuseLie, afterLostLog: excuseLostLog, afterLostDriver: excuseLostDriver,
		afterRollback: excuseUnconfirmed, afterFailedStart: excuseFailedStart, afterFailedMigration: excuseFailedMigration,
		afterOwnShutdown: excuseOperator, afterRestartLimit: excuseRestartLimit,
	}[h]
}

// driverLost notes that the driver of the VM's present operation has ended with the front-end.
func (c *cloud) driverLost(g *simVM) {
	switch {
	case g.byHand != noHandwork:
	case slices.Contains(c.stoppedByKeepone().All(), g.ID): // keepone has to finish what it has begun
	case !g.lostWithHost:
		g.byHand = afterLostDriver
	}
}

func (c *cloud) stoppedByKeepone() opennebula.Stopped {
	return opennebula.StoppedOf(c.w.raft.newest(), service(0))
}

// watchTime returns for how long keepone watches the VMs that have got its shutdown request and still run, because their
// guests may yet obey. It returns 0 if keepone has to start one of them.
func (c *cloud) watchTime() time.Duration {
	if c == nil {
		return 0
	}
	stopped := c.stoppedByKeepone()
	isDown := func(g *simVM) bool { return slices.Contains(stopped.All(), g.ID) && !c.runsAsListed(g) }
	if !stopped.IsDue() || slices.ContainsFunc(c.vms, isDown) {
		return 0
	}
	return stopped.Until.Sub(stopped.Due)
}

// watchTurns leaves the VMs to the operator when a rollback is announced. keepone distrusts the database from then on,
// even if the rollback is never carried out.
func (c *cloud) watchTurns(was, is *core.State) {
	if c == nil || was.Services[service(0)].TurnedBack.At == is.Services[service(0)].TurnedBack.At {
		return
	}
	for _, g := range c.vms {
		g.byHand = afterRollback
	}
}

// loseLog leaves each VM to the operator until it is seen running well.
func (c *cloud) loseLog() {
	if c == nil {
		return
	}
	for _, g := range c.vms {
		g.byHand = afterLostLog
	}
}

// mend does what is left to an operator.
func (c *cloud) mend() {
	w := c.w
	if !w.serves(0) || !w.hasLeader() {
		return
	}
	state := w.raft.newest()
	for _, h := range c.hosts {
		c.mendHost(h)
	}
	if state.Services[service(0)].TurnedBack.Pending() && w.isAdvised("keepone switchover %s", service(0)) {
		w.ask(core.AddRequest{RequestKind: core.RequestSwitchover, Service: service(0)})
	}
	var named func(*simVM) bool
	for _, g := range c.vms {
		// OpenNebula terminates no VM that is booting, and starts none that is shutting down.
		awaitsDriver := (g.terminated || g.LCM == onedtest.LCMShutdownPoweroff) && c.hasDriver(g)
		if c.isSettled(g) || awaitsDriver {
			continue
		}
		if named == nil {
			named = c.namedInStatus()
		}
		// After a rollback an operator needs no notice that a VM is not listed as running, or has other disks.
		obvious := !g.byHand.needsNotice() || (g.byHand == afterRollback && (!g.IsIdle() || g.runsOn(c.hostOf(g).n)))
		if g.terminated && !g.deleted {
			w.excused.use(excuseLostDriver)
			c.terminateByHand(g)
		} else if g.byHand != noHandwork && (obvious || named(g)) {
			w.excused.use(g.byHand.excuse())
			c.mendVM(state, g)
		}
	}
}

func (c *cloud) mendHost(h *cloudHost) {
	awaitsReport := h.State == oned.HostError || (h.State == oned.HostInit && h.initByRollback)
	switch {
	case h.n.outside && h.n.belied && h.HasMark(onedtest.MarkLost):
		c.w.excused.use(excuseLie)
		h.n.cut() // it runs although it was proven off: only its next boot counts
	case awaitsReport && !h.HasMark(onedtest.MarkLost) && c.reaches(h.n):
		c.w.excused.use(excuseSlowMonitoring)
		c.startAgent(h) // OpenNebula itself would need up to ten minutes
	}
}

// mendVM shuts down the copies that the database does not know, or whose disks delay the comparison, and then starts the VM or deletes it again.
func (c *cloud) mendVM(state *core.State, g *simVM) {
	h := c.hostOf(g)
	isUnlisted := func(disk string) bool { return !slices.Contains(g.Needs.Images, disk) }
	own := g.copyOn(h.n)
	delaysComparison := state.Services[service(0)].IsTurnedBack() && own != nil && slices.ContainsFunc(own.disks, isUnlisted)
	for _, other := range c.hosts {
		other.dropDeployments(g)
		if (other != h || g.State == oned.StateDone || delaysComparison) && g.runsOn(other.n) {
			c.w.say("an operator shuts %s down on %s", g.Name(), other.n.name)
			c.endCopy(g, other.n)
		}
	}
	// A machine needs minutes to boot, in which keepone sees that it is on. An operator can start nothing before.
	hostIsBack := c.reaches(h.n) && !c.w.ceph.blocksMachine(h.n) && !h.HasMark(onedtest.MarkLost) && state.Nodes[h.n.name].State != core.NodeFenced
	isDrained := h.HasMark(onedtest.MarkDrained) || state.Nodes[h.n.name].Standby
	switch {
	case state.Services[service(0)].TurnedBack.Pending():
	case g.terminated:
		c.terminateByHand(g)
	case hostIsBack && (!isDrained || g.runsOn(h.n)):
		c.w.say("an operator starts %s on %s", g.Name(), h.n.name)
		if p := g.copyOn(h.n); p != nil {
			g.setDisks(p.disks)
		}
		g.setDisks(slices.DeleteFunc(slices.Clone(g.Needs.Images), func(disk string) bool { return c.writerOf(disk, g) != nil }))
		c.put(g, h.n)
		g.restartedAt = c.w.now // keepone can't tell who has started a VM that it wanted to run
		g.Resched = false
	}
}

func (c *cloud) terminateByHand(g *simVM) {
	c.w.say("an operator deletes %s", g.Name())
	for _, h := range c.hosts {
		h.dropDeployments(g)
		c.endCopy(g, h.n)
	}
	c.db.Remove(&g.VM)
}

// endEpisode is called when everything has settled. The users unlock their VMs then.
func (c *cloud) endEpisode() {
	if c == nil {
		return
	}
	for _, g := range c.vms {
		g.lock, g.Lock = oned.Unlocked, oned.Unlocked
		g.writesOutsideCeph = false
	}
}

// noteFailedStart records that a start has failed on a host that runs. A VM that its user has shut down stays that user's
// business, because OpenNebula reports the failure to them, and keepone had no reason to start the VM.
func (g *simVM) noteFailedStart() {
	if g.byHand != afterOwnShutdown || g.lostWithHost {
		g.byHand = afterFailedStart
	}
}
