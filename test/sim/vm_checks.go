package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
)

const (
	// restartBound is how long a VM that could run may be down. It races the ordinary wait for a silent host, the readings
	// of a slow fence device, the boot of a host, and OpenNebula's refusal to revive a VM that has just ended.
	restartBound = 2 * time.Minute
	// noticeBound is how long a VM may be down before the status names it.
	noticeBound = 2 * time.Minute
)

// vmWatch is what the checks remember about a VM.
type vmWatch struct {
	byHand        handwork
	lostWithHost  bool          // a machine that it was active on has lost its power or Ceph since it last ran well
	hasCrashed    bool          // since it last ran well
	loginKilledBy *daemon       // the run of keeponed that has killed the login of its driver, which then did not respond
	couldRun      time.Duration // since then it is down although it could run; 0: it runs, or it can't
	excused       vmExcuse
	waitEnds      time.Duration // of a silent host that it depends on; 0: there was no long wait
	slowness      time.Duration // of that host's fence devices
	unnoticed     time.Duration // since then it is down, and the status could name it; 0: it runs, or it was named
}

// checkStart checks that a VM that starts has no other copy that can write (I3), and was not deleted.
func (c *cloud) checkStart(g *simVM, n *node) {
	for _, other := range g.copies {
		isExcused := other.disowned || c.isExposed(g, other.n) || c.isExposed(g, n)
		if c.canWrite(g, other) && !isExcused {
			c.w.checks.breaks("I3: %s starts on %s, and runs on %s", g.Name(), n.name, other.n.name)
		}
	}
	if g.deleted {
		c.w.checks.breaks("%s starts on %s, and its user has deleted it", g.Name(), n.name)
	}
}

// checkExit checks a process that a shutdown or a power-off by keepone ends.
func (c *cloud) checkExit(g *simVM, p *vmCopy) {
	if !p.isAsked {
		c.w.checks.breaks("%s is powered off on %s, and its guest was never asked to shut down", g.Name(), p.n.name)
	}
	if g.hasTPM && !p.tpmIsSaved {
		c.w.checks.breaks("%s stops on %s, and loses the state of its TPM", g.Name(), p.n.name)
	}
}

// checkVMsWereAsked checks a node that an orderly stop switches off.
func (c *cloud) checkVMsWereAsked(n *node) {
	h := c.hosts[n.id]
	if h.libvirtHangs || (h.hungAt != 0 && c.w.now-h.hungAt < time.Second) {
		return
	}
	for _, g := range c.vms {
		if p := g.copyOn(n); p != nil && !p.isAsked && !g.hasTPM {
			c.w.checks.breaks("keepone shuts %s down, and has never asked %s to shut down", n.name, g.Name())
		}
	}
}

// checkOpen checks that no two VMs have one disk open for writing.
func (c *cloud) checkOpen(g *simVM, disk string) {
	if other := c.writerOf(disk, g); other != nil {
		c.w.checks.breaks("I6: %s opens %s for writing, and %s has it open on %v", g.Name(), disk, other.Name(), other.copiesOf())
	}
}

// writerOf returns a VM that has a disk open, or nil. It leaves one VM out.
func (c *cloud) writerOf(disk string, except *simVM) *simVM {
	for _, g := range c.vms {
		for _, p := range g.copies {
			if g != except && p.runs() && slices.Contains(p.disks, disk) {
				return g
			}
		}
	}
	return nil
}

// checkCutOff checks that a process that is about to be blocklisted does not run. The old copy on a machine with a storage
// fence has nothing to lose. It still owns the lock if the VM's new host is lost before the first write.
func (c *cloud) checkCutOff(g *simVM, p *vmCopy) {
	c.excuseByLie(g)
	isOldCopy := c.w.ceph.blocksMachine(p.n) && c.hostOf(g).n != p.n
	if p.runs() && !p.disowned && !isOldCopy {
		c.w.checks.breaks("%s runs on %s, and is cut off from its disk", g.Name(), p.n.name)
	}
}

// excuseByLie is called for each command about a VM. It excuses only the processes of this VM on machines whose fence
// device lies now. A command after the lie, or a further copy, is checked as always.
func (c *cloud) excuseByLie(g *simVM) {
	for _, p := range g.copies {
		if p.runs() && p.n.seemsOff() {
			p.disowned = true
			g.byHand = afterLie
			c.w.excused.use(excuseLie)
		}
	}
	for _, h := range c.hosts {
		if h.n.seemsOff() {
			h.dropDeployments(g)
		}
	}
}

// checkHostIsBack checks a host that keepone takes for usable again.
func (c *cloud) checkHostIsBack(h *cloudHost) {
	hasBooted := h.n.alive() && c.w.now >= h.logins
	if hasBooted && h.State == oned.HostMonitored && !h.hasAgent() {
		c.w.checks.breaks("%s is in use again, and has no monitoring agent", h.n.name)
	}
}

// powerLost removes what a machine loses with its power.
func (c *cloud) powerLost(n *node) {
	if c == nil {
		return
	}
	h := c.hosts[n.id]
	h.deployments = nil
	h.exposed = nil
	h.unsentUntil = 0
	c.noteLostVMs(n)
}

// noteLostVMs notes the VMs that are lost with a machine.
func (c *cloud) noteLostVMs(n *node) {
	c.noteFailureOn(n, nil)
	for _, g := range c.vms {
		listed := g.State == oned.StateActive && c.hostOf(g).n == n
		if listed || g.runsOn(n) {
			g.lostWithHost = true
		}
	}
}

// runsAsListed reports whether the VM runs once, on the host and with the disks that the database has for it.
func (c *cloud) runsAsListed(g *simVM) bool {
	p := g.copyOn(c.hostOf(g).n)
	return p != nil && !p.hasLostDisks() && len(g.copiesOf()) == 1 && slices.Equal(p.disks, g.Needs.Images)
}

// runsWell is runsAsListed for a VM on which no operation is in progress.
func (c *cloud) runsWell(g *simVM) bool { return g.LCM == oned.LCMRunning && c.runsAsListed(g) }

// isSettled reports whether the VM is as its user wants it. OpenNebula may not have noticed yet that it runs.
func (c *cloud) isSettled(g *simVM) bool {
	if g.terminated {
		return g.State == oned.StateDone && len(g.copiesOf()) == 0
	}
	return c.runsAsListed(g) && (g.IsIdle() || g.byHand == noHandwork)
}

// isBeingStopped reports whether keepone has requested the VM's shutdown, and does not want it to run yet.
func isBeingStopped(state *core.State, g *simVM) bool {
	if slices.Contains(plan.CurrentRoll(state).StoppedVMs[service(0)], g.ID) {
		return true
	}
	stopped := opennebula.StoppedOf(state, service(0))
	return stopped.Due == 0 && slices.Contains(stopped.All(), g.ID)
}

// checkVMs checks that each VM that is down runs again if it can, and is named in the status if it does not.
func (c *cloud) checkVMs() {
	w := c.w
	state := w.raft.newest()
	compared := !state.Services[service(0)].TurnedBack.Pending() && !w.ceph.images[0].awaitsRollback()
	atWork := w.serves(0) && w.hasLeader()
	unconfirmed := opennebula.UnconfirmedOf(state, service(0))
	awaitsUPS := w.shedVMsMayWait()
	for _, g := range c.vms {
		if g.terminated || g.isOffOnPurpose || !c.isDown(g) {
			g.couldRun, g.unnoticed = 0, 0
			g.excused = vmExcuse{}
			g.waitEnds, g.slowness = 0, 0
			if g.mayBeSuspectUntil < w.now {
				g.mayBeSuspectUntil = 0
			}
			w.excused.during(0, g, "")
			isConfirmed := atWork && compared && !c.hostOf(g).n.seemsOff()
			// keepone's request to shut down may be older than the rollback, and the guest may still obey it.
			if g.byHand == afterRollback && isBeingStopped(state, g) {
				continue
			}
			if isConfirmed && !unconfirmed.Has(g.ID) && c.runsWell(g) {
				g.vmWatch = vmWatch{}
				g.copyOn(c.hostOf(g).n).disowned = false
			}
			continue
		}
		if g.byHand == noHandwork && c.hasReachedLimit(g) {
			g.byHand = afterRestartLimit
		}
		isShed := awaitsUPS && isBeingStopped(state, g)
		attended := atWork && !state.Maintenance.On && w.plan() == "" && !isShed
		var excused vmExcuse
		switch {
		case w.plan() != "" || isShed:
			excused.why = excusePlan
		case !atWork:
			excused.why = excuseFrontEndDown
		case state.Maintenance.On:
			excused.why = excuseOperator
		case !compared:
			excused.why = excuseRollback
		default:
			excused = cmp.Or(vmExcuse{why: c.watchHeldVM(state, g)}, c.restartExcuse(g))
		}
		if excused != g.excused && excused.why != "" {
			w.say("%s is down, and has no deadline: %s", g.Name(), excused)
		}
		g.excused = excused
		w.excused.duringDowntimeOf(g, excused.why, attended)
		if w.hasLasted(&g.couldRun, excused.why == "", 0) && w.now > c.renewDeadline(g) {
			w.checks.stalls("%s for %s, although it could run", c.standing(g), (w.now - g.couldRun).Round(time.Second))
		}
		if w.hasLasted(&g.unnoticed, attended && g.byHand.needsNotice() && c.isWatched(state, g), noticeBound) {
			g.unnoticed = 0
			if !c.namedInStatus()(g) {
				w.checks.stalls("%s, and the status has not named it within %s", c.standing(g), noticeBound)
			}
		}
	}
}

// isWatched reports whether keepone knows the machine of a VM. It does not if an operator has removed that node from
// the cluster before keepone had recorded its loss.
func (c *cloud) isWatched(state *core.State, g *simVM) bool {
	loss, _ := opennebula.Losses.Get(state, opennebula.LossKey(service(0), c.hostOf(g).n.name))
	return (c.isInCluster(state, g) && !c.hasCrashedUnseen(g)) || slices.Contains(loss.Value.DownVMs(), g.ID)
}

// isInCluster reports whether the machine of a VM is a member or a standalone host. keepone has no proof for any other.
func (c *cloud) isInCluster(state *core.State, g *simVM) bool {
	return hasMachine(state, c.hostOf(g).n.name)
}

func hasMachine(state *core.State, name core.NodeName) bool {
	_, isMember := state.Nodes[name]
	return isMember || state.Spec.Host(name) != nil
}

// mayRunOnRemovedNode reports whether the target of a failed migration, or the source of an unfinished one, is off, and an
// operator has removed it from the cluster. keepone can neither query that node nor prove it off (I3). The status must still
// name the VM.
func (c *cloud) mayRunOnRemovedNode(g *simVM) bool {
	return slices.ContainsFunc(c.possibleHostsOf(g), func(h *cloudHost) bool {
		return !h.n.power && !hasMachine(c.w.raft.newest(), h.n.name)
	})
}

// hasLasted reports whether a condition has been true for longer than a bound. since keeps its beginning.
func (w *World) hasLasted(since *time.Duration, condition bool, bound time.Duration) bool {
	switch {
	case !condition:
		*since = 0
	case *since == 0:
		*since = w.now
	}
	return condition && w.now-*since > bound
}

// isRestarting reports whether some VM is down that could run.
func (c *cloud) isRestarting() bool {
	return c != nil && slices.ContainsFunc(c.vms, func(g *simVM) bool { return g.couldRun > 0 })
}

// anyDown reports whether some VM is down that its user wants to run.
func (c *cloud) anyDown() bool {
	return c != nil && slices.ContainsFunc(c.vms, func(g *simVM) bool { return !g.terminated && c.isDown(g) })
}

// namedInStatus returns a function that reports whether a problem of the present status names a VM. A long list is
// abbreviated there, so a VM also counts if the JSON lists it, or if the status refers to the list of repairs.
func (c *cloud) namedInStatus() func(*simVM) bool {
	status := c.w.status()
	var words []string
	var listed []int
	var afterAnnouncement []string // keepone does not read the database after that, so it can name only the hosts
	hasRepairs := false
	for _, p := range status.Problems {
		ofProblem := strings.FieldsFunc(p.Text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
		words = append(words, ofProblem...)
		if p.Kind == opennebula.KindRollbackNotDone {
			afterAnnouncement = ofProblem
		}
		hasRepairs = hasRepairs || p.Kind == opennebula.KindRepair
	}
	waits := c.stoppedByKeepone().Waits
	for _, h := range opennebula.LostHosts.Of(status.Extra) {
		waits = append(waits, h.Waits...)
		if names := h.DownNames(); len(names) > 0 && slices.Contains(words, names[0]) {
			listed = append(listed, h.DownIDs...)
		}
	}
	for _, wait := range waits {
		if len(wait.Names) > 0 && slices.Contains(words, wait.Names[0]) {
			listed = append(listed, wait.VMs...)
		}
	}
	return func(g *simVM) bool {
		if g.byHand == afterRollback && (hasRepairs || slices.Contains(afterAnnouncement, string(c.hostOf(g).n.name))) {
			return true
		}
		return slices.Contains(words, g.Name()) || slices.Contains(listed, g.ID)
	}
}

// standing describes a VM that is not settled.
func (c *cloud) standing(g *simVM) string {
	is := "is down"
	if on := g.copiesOf(); len(on) > 0 {
		is = fmt.Sprint("runs on ", on)
		if c.isDown(g) {
			is += ", without its disks or on a silent host"
		}
	}
	return fmt.Sprintf("%s %s (%s on %s)", g.Name(), is, g.StateName(), g.Current().Host)
}

// unsettled returns what is still wrong with the VMs and their hosts, or "".
func (c *cloud) unsettled() string {
	if c == nil {
		return ""
	}
	for _, h := range c.hosts {
		if left := c.leftOfStorageFence(h); left != "" {
			return left
		}
	}
	for _, g := range c.vms {
		if !c.isSettled(g) {
			return c.standing(g)
		}
		if g.Lock != g.lock && !g.terminated {
			return fmt.Sprintf("%s has the lock %s, and its user has set %s", g.Name(), g.Lock, g.lock)
		}
	}
	if c.w.raft.newest().Services[service(0)].TurnedBack.Pending() {
		return "the VMs were not compared with the database"
	}
	if list := opennebula.UnconfirmedOf(c.w.raft.newest(), service(0)); !list.IsEmpty() {
		return fmt.Sprintf("keepone has not confirmed the VMs %v", list.VMs)
	}
	if down := opennebula.CrashedOf(c.w.raft.newest(), service(0)).DownVMs(); len(down) > 0 {
		return fmt.Sprintf("keepone still has to restart the crashed VMs %v", down)
	}
	if left := c.stoppedByKeepone(); !left.IsEmpty() {
		return fmt.Sprintf("keepone still has to start the VMs %v", left.All())
	}
	for _, h := range c.hosts {
		if h.State != oned.HostMonitored {
			return fmt.Sprintf("host %s is %s", h.n.name, h.State)
		}
		loss, _ := opennebula.Losses.Get(c.w.raft.newest(), opennebula.LossKey(service(0), h.n.name))
		if loss.Value.Open {
			return fmt.Sprintf("the loss of %s is still open", h.n.name)
		}
	}
	return ""
}
