package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// The states of an active VM that the model uses beside those of package oned.
const (
	lcmMigrate          = 4
	lcmShutdown         = 12
	lcmShutdownPoweroff = 18
	lcmBootUnknown      = 19
	lcmBootPoweroff     = 20
	lcmBootFailure      = 36
	lcmPrologUnknown    = 60
	lcmBackup           = 69
)

const (
	deployTime = time.Second
	// slowOperation is how long a shutdown, a migration and the operations of users take.
	slowOperation = 3 * time.Second
	// migrationEnd is how long the driver on the source needs to report a VM that has arrived on its target.
	migrationEnd = 500 * time.Millisecond
	// reviveAfter is how long after its end OpenNebula ignores a report that a VM runs.
	reviveAfter = 30 * time.Second
)

func (g *simVM) last() *oned.Placement { return &g.d.Placements[len(g.d.Placements)-1] }

func (g *simVM) stateName() string { return oned.StateName(g.d.State, g.d.LCM) }

// set gives the VM an active state. OpenNebula forgets a request to reschedule the VM when it migrates the VM, shuts it
// down, or loses track of it.
func (g *simVM) set(lcm int) {
	if lcm != oned.LCMRunning && lcm != lcmBackup {
		g.d.Resched = false
	}
	g.d.State, g.d.LCM = oned.StateActive, lcm
	g.turn++
}

// rest gives the VM a state that is not active.
func (g *simVM) rest(state int) {
	g.d.State, g.d.LCM, g.d.Resched = state, 0, false
	g.turn++
}

// isIdle reports whether the VM is active, and no operation is in progress.
func (g *simVM) isIdle() bool { return g.d.LCM == oned.LCMRunning || g.d.LCM == oned.LCMUnknown }

// moveTo adds a record to the VM's history. OpenNebula keeps all records. To save time, the model drops those before the
// last three in a row on which the VM was started.
func (c *cloud) moveTo(g *simVM, n *node) {
	const kept = 3
	first, inARow := 0, 0
	for i, p := range g.d.Placements {
		inARow++
		if p.Run.IsZero() {
			inARow = 0
		}
		if inARow >= kept {
			first = i + 1 - kept
		}
	}
	earlier := slices.Clone(g.d.Placements[first:])
	g.d.Placements = append(earlier, oned.Placement{Host: string(n.name), HostID: n.id, Driver: "ceph", Start: c.w.wall()})
	c.hosts[n.id].heardAt = c.w.now
}

// previousHost returns the host of the VM's last record but one.
func (c *cloud) previousHost(g *simVM) *cloudHost {
	return c.hosts[g.d.Placements[len(g.d.Placements)-2].HostID]
}

func refuse(format string, args ...any) error {
	return &xmlrpc.Refusal{Text: fmt.Sprintf(format, args...)}
}

// permits returns an error if the VM's lock forbids an operation. A lock also binds oneadmin. needs is the level of
// permission that the operation needs, and a lock forbids its own level and the higher ones.
func (g *simVM) permits(needs oned.Lock) error {
	if g.d.Lock == oned.Unlocked || g.d.Lock > needs {
		return nil
	}
	return &xmlrpc.Refusal{Code: xmlrpc.CodeAuthorization, Text: fmt.Sprintf("VM [%d] is locked", g.id)}
}

// setLock carries out one.vm.lock, which fails for a VM that is locked, and one.vm.unlock.
func (c *cloud) setLock(g *simVM, level oned.Lock) error {
	switch {
	case level == oned.Unlocked:
		c.w.note(eventCloud, "%s is unlocked", g.name())
	case g.d.Lock != oned.Unlocked:
		return refuse("VM [%d] is already locked", g.id)
	default:
		c.w.note(eventCloud, "%s is locked: %s", g.name(), level)
	}
	g.d.Lock = level
	return nil
}

// boot has a driver start the VM on its host.
func (c *cloud) boot(g *simVM, lcm int, takes time.Duration) {
	g.set(lcm)
	if lcm != lcmBootUnknown {
		g.last().Run = c.w.wall()
	}
	d := &deployment{c: c, g: g, h: c.hostOf(g)}
	c.enqueue(g, d.h, driverJob{after: takes, arrives: d.arrive, work: d.finish, done: g.booted})
}

func (g *simVM) booted(ok bool) {
	switch {
	case ok:
		g.set(oned.LCMRunning)
	case g.d.LCM == lcmBootUnknown:
		g.set(oned.LCMUnknown)
	case g.d.LCM == lcmBootPoweroff:
		g.rest(oned.StatePoweroff)
	default:
		g.set(lcmBootFailure)
	}
}

// reported handles a report of the VM's host.
func (c *cloud) reported(g *simVM, runs bool) {
	switch {
	case !runs && g.isIdle():
		g.rest(oned.StatePoweroff)
		g.last().Action, g.last().RunEnd = oned.ActionMonitor, c.w.wall()
	case !runs && (g.d.LCM == lcmShutdown || g.d.LCM == lcmShutdownPoweroff):
		c.hasShutDown(g, true)
	case runs && g.d.LCM == oned.LCMUnknown:
		g.set(oned.LCMRunning)
	case runs && g.d.State == oned.StatePoweroff && c.w.wall().Sub(g.last().RunEnd) >= reviveAfter:
		c.moveTo(g, c.hostOf(g).n)
		g.last().Run = c.w.wall()
		g.set(oned.LCMRunning)
	}
}

// act carries out one.vm.action.
func (c *cloud) act(g *simVM, action string) error {
	needs := oned.LockManage
	if action == "resched" || action == "unresched" {
		needs = oned.LockAdmin
	}
	if err := g.permits(needs); err != nil {
		return err
	}
	c.excuseByLie(g)
	isHard := action == "poweroff-hard"
	switch {
	case action == "resume" && (g.d.State == oned.StatePoweroff || g.d.LCM == oned.LCMUnknown):
		c.resume(g, deployTime)
	case (action == "poweroff" || isHard) && g.isIdle(), isHard && g.d.LCM == lcmShutdownPoweroff:
		g.last().Action = powerOffAction(isHard)
		c.powerOff(g, isHard)
	case action == "resched" && g.isIdle():
		g.d.Resched = true
		c.w.at(slowOperation, func() { c.schedule(g) })
	case action == "unresched":
		g.d.Resched = false
	default:
		return refuse("%s is not available for state %s", action, g.stateName())
	}
	return nil
}

func (c *cloud) resume(g *simVM, takes time.Duration) {
	if g.d.LCM == oned.LCMUnknown {
		c.boot(g, lcmBootUnknown, takes)
		return
	}
	c.moveTo(g, c.hostOf(g).n)
	c.boot(g, lcmBootPoweroff, takes)
}

// terminate has a driver shut the VM down for its deletion.
func (c *cloud) terminate(g *simVM) {
	g.set(lcmShutdown)
	work := func(n *node) bool {
		c.w.note(eventVM, "%s shuts down on %s", g.name(), n.name)
		c.endCopy(g, n)
		return true
	}
	c.drive(g, c.hostOf(g), slowOperation, work, func(ok bool) { c.hasShutDown(g, ok) })
}

func (c *cloud) hasShutDown(g *simVM, ok bool) {
	switch {
	case !ok:
		g.set(oned.LCMRunning)
	case g.d.LCM == lcmShutdown:
		c.remove(g)
	default:
		g.rest(oned.StatePoweroff)
		g.last().RunEnd = c.w.wall()
	}
}

// schedule is OpenNebula's scheduler for a VM that is to leave its host.
func (c *cloud) schedule(g *simVM) {
	if !g.d.Resched {
		return
	}
	from := c.hostOf(g)
	to := slices.IndexFunc(c.hosts, func(h *cloudHost) bool { return h != from && c.takesVMs(h) })
	if to < 0 || !g.isIdle() || g.permits(oned.LockAdmin) != nil {
		c.w.at(slowOperation, func() { c.schedule(g) })
		return
	}
	g.d.Resched = false
	if g.d.LCM == oned.LCMUnknown {
		c.redeploy(g, c.hosts[to])
		return
	}
	c.migrateLive(g, c.hosts[to])
}

// migrate carries out one.vm.migrate for a VM whose host is lost.
func (c *cloud) migrate(g *simVM, to *cloudHost) error {
	if err := g.permits(oned.LockAdmin); err != nil {
		return err
	}
	switch {
	case g.d.LCM != oned.LCMUnknown || c.hostOf(g) == to:
		return refuse("migrate is not available for state %s on %s", g.stateName(), g.last().Host)
	case c.offer(to).Free.Memory < vmMemory:
		return refuse("not enough memory on %s", to.n.name)
	}
	c.excuseByLie(g)
	c.excuseByClearing(g)
	c.redeploy(g, to)
	return nil
}

// redeploy starts a VM in the state UNKNOWN on another host.
func (c *cloud) redeploy(g *simVM, to *cloudHost) {
	c.moveTo(g, to.n)
	front := c.front()
	c.w.at(c.w.between(0, 100*time.Millisecond), func() { // the VM is UNKNOWN on its new host until then
		if c.front() == front && g.d.LCM == oned.LCMUnknown {
			c.prolog(g)
		}
	})
}

func (c *cloud) prolog(g *simVM) {
	g.set(lcmPrologUnknown)
	g.last().Prolog = c.w.wall()
	c.drive(g, c.hostOf(g), deployTime/4, func(*node) bool { return true }, func(bool) { c.boot(g, oned.LCMBoot, deployTime) })
}

// migrateLive moves a VM that runs. The driver works on the source. If the source fails after the VM has arrived,
// OpenNebula takes the migration for failed, and lists the VM on a host that does not run it.
func (c *cloud) migrateLive(g *simVM, to *cloudHost) {
	from := c.hostOf(g)
	if p := g.copyOn(from.n); p != nil && !p.hasLostDisks() {
		g.lostWithHost = false // its restart is over, even if a host that is cut off still has the old copy
	}
	c.moveTo(g, to.n)
	g.set(lcmMigrate)
	turn := g.turn
	transfer := func(*node) bool {
		if !g.runsOn(from.n) || !c.reaches(to.n) || g.turn != turn {
			return false
		}
		if g.copyOn(from.n).hasLostDisks() || c.w.ceph.blocksMachine(to.n) {
			return false
		}
		c.w.note(eventVM, "%s migrates to %s", g.name(), to.n.name)
		c.moveCopy(g, from.n, to.n)
		return true
	}
	c.drive(g, from, slowOperation, transfer, func(arrived bool) {
		if arrived {
			c.reportArrival(g, from)
		} else {
			c.migrated(g, false)
		}
	})
}

func (c *cloud) reportArrival(g *simVM, from *cloudHost) {
	front := c.front()
	life, turn := from.n.life, g.turn
	c.w.at(migrationEnd, func() {
		connectionBroke := !from.n.power || from.n.life != life
		switch {
		case g.turn != turn:
		case c.front() != front:
			c.driverLost(g)
		default:
			c.migrated(g, !connectionBroke)
		}
	})
}

// migrated ends a live migration. After a failure the database has the VM on its source again.
func (c *cloud) migrated(g *simVM, ok bool) {
	if !ok {
		if g.runsOn(c.hostOf(g).n) {
			g.byHand = afterFailedMigration
		}
		c.moveTo(g, c.previousHost(g).n)
		if c.runsAsListed(g) {
			g.lostWithHost = false // only the target was lost
		}
	}
	g.last().Run = c.w.wall()
	g.set(oned.LCMRunning)
}

// recoverVM carries out one.vm.recover.
func (c *cloud) recoverVM(g *simVM, how oned.Recovery) error {
	if err := g.permits(oned.LockAdmin); err != nil {
		return err
	}
	if g.d.State != oned.StateActive || how == oned.RecoverRecreate {
		return refuse("recover is not available for state %s", g.stateName())
	}
	c.excuseByLie(g)
	if how == oned.RecoverRetry {
		c.retry(g)
		return nil
	}
	ok := how == oned.RecoverSuccess
	switch g.d.LCM {
	case oned.LCMRunning, oned.LCMUnknown:
	case lcmMigrate:
		c.migrated(g, ok)
	case lcmShutdown, lcmShutdownPoweroff:
		c.hasShutDown(g, ok)
	case lcmPrologUnknown:
		if ok {
			c.boot(g, oned.LCMBoot, deployTime)
		} else {
			g.booted(false)
		}
	case lcmBackup:
		g.set(oned.LCMRunning)
	default:
		g.booted(ok)
	}
	return nil
}

// retry runs the driver of the VM's state again.
func (c *cloud) retry(g *simVM) {
	switch g.d.LCM {
	case lcmPrologUnknown:
		c.prolog(g)
	case oned.LCMBoot, lcmBootFailure:
		c.boot(g, oned.LCMBoot, deployTime)
	case lcmBootUnknown, lcmBootPoweroff:
		c.boot(g, g.d.LCM, deployTime)
	case lcmShutdown:
		c.terminate(g)
	case lcmShutdownPoweroff:
		c.powerOff(g, g.last().Action == oned.ActionPoweroffHard)
	}
}
