package sim

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file is a world that reacts to what keepone does: a VM hangs each host on which it starts, and a kernel kills VMs while
// they use too much memory. It also has the operator who starts the VMs that keepone holds back.

// The documented times for suspects. They are not taken from the product.
const (
	probation     = 10 * time.Minute
	suspicionTime = time.Hour
)

const (
	// harmDelay is how long a VM runs before it hangs its host, or before the kernel kills one.
	harmDelay = 20 * time.Second
	// adviceDelay is how long an operator needs to follow the advice about a VM that is held back.
	adviceDelay = 15 * time.Second
	// longestSilence is how long a machine may hang until it is powered off.
	longestSilence = 16 * time.Minute
)

// vmHarm is what the world knows about a VM as the cause of failures.
type vmHarm struct {
	hangsHosts bool
	hung       []core.NodeName // by this VM, during the present fault
	// mayBeSuspectUntil is how long keepone may have a reason to hold the VM back. It does not expire while the VM is down.
	mayBeSuspectUntil time.Duration
	restartedAt       time.Duration
	// leftBeforeFailure is a machine that has failed during the VM's probation, while the VM was elsewhere.
	leftBeforeFailure *node
	killedBy          *cloudHost // for lack of memory, since it last started
	heldSince         time.Duration
	requests          int // of the operator, since it last ran
}

// vmHangsHosts lets a VM hang its host now, and each host on which it starts.
func vmHangsHosts(c *cloud, g *simVM, _ Act) func() {
	g.hangsHosts = true
	g.hung = nil
	c.hangHost(g, g.copyOn(c.hostOf(g).n))
	return func() {
		g.hangsHosts = false
		for _, name := range g.hung {
			c.w.names[name].resume()
		}
	}
}

// hasHarmfulVM reports whether a VM hangs its hosts. An episode lasts as long as that, because each host takes a minute.
func (c *cloud) hasHarmfulVM() bool {
	return c != nil && slices.ContainsFunc(c.vms, func(g *simVM) bool { return g.hangsHosts })
}

func (c *cloud) hangHost(g *simVM, p *vmCopy) {
	if !g.hangsHosts || g.copyOn(p.n) != p || !p.n.alive() {
		return
	}
	c.w.note(eventVM, "%s hangs %s", g.Name(), p.n.name)
	g.hung = append(g.hung, p.n.name)
	p.n.pause()
	// keepone can't know of the first two: the first host may have hung by itself, and the second one shows that it has not.
	if len(g.hung) > 2 {
		c.w.checks.breaks("I11: keepone has carried %s from host to host, and it has hung %v", g.Name(), g.hung)
	}
}

// hostLacksMemory leaves a host room for one VM less than it runs.
func hostLacksMemory(c *cloud, g *simVM, _ Act) func() {
	h := c.hostOf(g)
	if h.lacksMemory {
		return c.w.noEffect()
	}
	h.lacksMemory = true
	h.room = len(c.runningOn(h)) - 1
	c.killForMemory(h)
	return func() { h.lacksMemory = false }
}

func (c *cloud) runningOn(h *cloudHost) []*simVM {
	return slices.DeleteFunc(slices.Clone(c.vms), func(g *simVM) bool { return !g.runsOn(h.n) })
}

// killForMemory kills the VM that has run longest, because that one has touched the most memory.
func (c *cloud) killForMemory(h *cloudHost) {
	there := c.runningOn(h)
	if !h.lacksMemory || len(there) <= h.room || !h.n.alive() {
		return
	}
	g := slices.MinFunc(there, func(a, b *simVM) int { return a.copyOn(h.n).id - b.copyOn(h.n).id })
	if c.hostOf(g) != h || !c.runsWell(g) {
		return
	}
	vmCrashes(c, g, Act{})
	if crash, isLogged := h.crashes[g.ID]; isLogged && !g.runsOn(h.n) {
		crash.LacksMemory = true
		h.crashes[g.ID] = crash
		g.killedBy = h
	}
}

// withUnusedMemory adds the monitoring data about the memory of a host that has killed a VM.
func (h *cloudHost) withUnusedMemory(offer oned.Offer) oned.Offer {
	if len(h.crashes) == 0 {
		return offer
	}
	unused := h.Memory
	if h.lacksMemory {
		unused = 0
	}
	offer.Attributes = map[string][]string{"FREE_MEMORY": {strconv.FormatInt(unused, 10)}}
	return offer
}

// reactToStart is what the new process of a VM does to its host.
func (c *cloud) reactToStart(g *simVM, p *vmCopy) {
	h := c.hosts[p.n.id]
	isByKeepone := g.requests == 0 && !g.lostWithHost && slices.Contains(opennebula.CrashedOf(c.w.raft.newest(), service(0)).DownVMs(), g.ID)
	if g.killedBy == h && h.lacksMemory && isByKeepone {
		c.w.checks.breaks("I11: keepone starts %s on %s, whose kernel has just killed it for lack of memory", g.Name(), h.n.name)
	}
	g.killedBy = nil
	g.restartedAt = c.w.now
	g.leftBeforeFailure = nil
	g.requests = 0
	if g.hangsHosts {
		c.w.at(harmDelay, func() { c.hangHost(g, p) })
	}
	if h.lacksMemory {
		c.w.at(harmDelay, func() { c.killForMemory(h) })
	}
}

// noteFailureOn notes that a machine is lost, or that a VM has died there. The VMs that were started there shortly before may be
// the cause.
func (c *cloud) noteFailureOn(n *node, victim *simVM) {
	failedAt := c.w.now
	if n.paused {
		failedAt = n.pausedAt
	} else if victim == nil {
		failedAt -= longestSilence // it may have been unreachable for long
	}
	// After a false report of "off", keepone takes each VM that runs there for restarted.
	wasBelied := n.beliedAt != 0 && failedAt-n.beliedAt < probation+time.Minute
	for _, g := range c.vms {
		wasStarting := c.hostOf(g).n == n && (g.lostWithHost || g.hasCrashed || g.byHand == afterLie)
		wasStarted := g.restartedAt != 0 && failedAt-g.restartedAt < probation+time.Minute
		mayBeThere := slices.Contains(c.possibleHostsOf(g), c.hosts[n.id]) || g.runsOn(n)
		if g != victim && mayBeThere && (wasStarting || wasStarted || wasBelied) {
			g.mayBeSuspectUntil = c.w.now + suspicionTime + longestSilence
		}
		if wasStarted && !mayBeThere && victim == nil {
			g.leftBeforeFailure = n
		}
	}
}

// noteRollbackOf notes that a rollback may have undone the record of a VM's migration. keepone then finds the VM on the host that
// has failed.
func (c *cloud) noteRollbackOf(g *simVM) {
	if c.hostOf(g).n == g.leftBeforeFailure {
		g.mayBeSuspectUntil = c.w.now + suspicionTime + longestSilence
	}
}

// watchHeldVM checks that keepone has a reason to hold back a VM that is down, and lets the operator start it. It returns the
// excuse for a VM that nobody starts.
func (c *cloud) watchHeldVM(state *core.State, g *simVM) excuse {
	w := c.w
	if g.mayBeSuspectUntil >= w.now {
		g.mayBeSuspectUntil = w.now + suspicionTime
	}
	now := opennebula.Instant{At: state.Now, Wall: w.wall()}
	report := opennebula.NewVMReport(state, now, opennebula.VMProtection{Service: string(service(0)), ID: g.ID})
	if report.Suspicion != "" && g.mayBeSuspectUntil == 0 {
		w.checks.breaks("keepone holds %s back without a reason: %s", g.Name(), report.Suspicion)
	}
	switch {
	case g.hangsHosts && len(g.hung) > 1:
		return excuseSuspect
	case g.killedBy != nil && g.killedBy.lacksMemory && !c.couldLeave(g):
		return excuseNoMemory
	case w.shape.Seed == 0 && !w.journal.closed: // the scripts of scenarios have their own operator
		return excuseUnless(report.Suspicion == "", excuseSuspect)
	}
	isAdvised := report.NeedsRequest && report.WaitsFor != opennebula.ForOrder && g.byHand != afterFailedStart
	if w.hasLasted(&g.heldSince, isAdvised, adviceDelay) {
		g.heldSince = 0
		c.requestStart(g)
	}
	return ""
}

// couldLeave reports whether a VM that has crashed could start on another host.
func (c *cloud) couldLeave(g *simVM) bool {
	return !g.writesOutsideCeph && !g.hasTPM && slices.ContainsFunc(c.hosts, func(h *cloudHost) bool {
		return h != c.hostOf(g) && !h.lacksMemory && c.takesVMs(h)
	})
}

// requestStart is `keepone vm start`. After a refusal the operator names a host.
func (c *cloud) requestStart(g *simVM) {
	request := opennebula.StartVMsRequest{VMs: []int{g.ID}}
	usable := slices.DeleteFunc(slices.Clone(c.hosts), func(h *cloudHost) bool { return !c.takesVMs(h) || !c.reaches(h.n) })
	if g.requests > 0 && len(usable) > 0 && !c.reaches(c.hostOf(g).n) {
		request.Host = string(usable[g.requests%len(usable)].n.name)
	}
	g.requests++
	operates(opennebula.MethodStartVMs, request)(c.w, nil, Act{})
}

// askStart is an operator who starts the first VM that is down and listed on a machine.
func askStart(w *World, n *node, _ Act) func() {
	if c := w.cloud; c != nil {
		for _, g := range c.vms {
			if c.hostOf(g).n == n && c.isDown(g) {
				c.requestStart(g)
				return nil
			}
		}
	}
	return w.noEffect()
}

// clockSetBack lets all times in OpenNebula's database lie in the future, as they do for a holder whose clock battery was empty
// in a blackout.
func clockSetBack(w *World, _ *node, a Act) func() {
	if w.cloud == nil {
		return w.noEffect()
	}
	for _, g := range w.cloud.vms {
		for i := range g.Placements {
			p := &g.Placements[i]
			for _, recorded := range []*time.Time{&p.Start, &p.Prolog, &p.Run, &p.RunEnd} {
				if !recorded.IsZero() {
					*recorded = recorded.Add(time.Duration(a.Much) * time.Hour)
				}
			}
		}
	}
	return nil
}

// giveToTenant gives some VMs of a seed to groups of their own. One of them tries to delay all other VMs.
func giveToTenant(g *simVM) {
	const firstGroup = 100
	if g.ID%4 == 1 {
		g.Tenant = firstGroup + g.ID
		g.Needs.Priority = 1_000_000
		g.Needs.Wait.Time = time.Hour
	}
}

// drawReaction draws an episode in which keepone's own restart can cause the next failure.
func drawReaction(rng *rand.Rand, shape Shape) Episode {
	name, _ := drawMachine(rng, shape)
	a := drawOn(rng, shape, name, "vm-hangs-hosts", "host-lacks-memory")
	a.At = 5*time.Second + a.At/10
	a.For = time.Minute
	if a.Command == "vm-hangs-hosts" {
		a.For = 200 * time.Second // enough for three hosts
	}
	return Episode{Calm: 2 * time.Hour, Acts: []Act{a}}
}
