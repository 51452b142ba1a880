package sim

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
)

// This file connects the model of oned to the simulated machines.

const (
	// slowOperation is how long a shutdown, a migration and the operations of users take.
	slowOperation = 3 * time.Second
	// migrationEnd is how long the driver on the source needs to report a VM that has arrived on its target.
	migrationEnd = 500 * time.Millisecond
)

// surroundings implements onedtest.World and onedtest.Observer.
type surroundings struct{ c *cloud }

func (s surroundings) Now() time.Time                       { return s.c.w.wall() }
func (s surroundings) After(delay time.Duration, do func()) { s.c.w.at(delay, do) }
func (s surroundings) Reaches(h *onedtest.Host) bool        { return s.c.reaches(s.c.hosts[h.ID].n) }
func (s surroundings) StartAgent(h *onedtest.Host)          { s.c.startAgent(s.c.hosts[h.ID]) }

func (s surroundings) Soon(do func()) {
	front := s.c.front()
	s.c.w.at(s.c.w.between(0, 100*time.Millisecond), func() {
		if s.c.front() == front {
			do()
		}
	})
}

func (s surroundings) Prolog(vm *onedtest.VM) {
	c, g := s.c, s.c.vms[vm.ID]
	c.drive(g, c.hostOf(g), onedtest.DeployTime/4, func(*node) bool { return true }, func(bool) { c.db.Prepared(vm) })
}

func (s surroundings) Deploy(vm *onedtest.VM, takes time.Duration) {
	c, g := s.c, s.c.vms[vm.ID]
	d := &deployment{c: c, g: g, h: c.hostOf(g)}
	c.enqueue(g, d.h, driverJob{after: takes, arrives: d.arrive, work: d.finish, done: func(ok bool) { c.db.Booted(vm, ok) }})
}

func (s surroundings) PowerOff(vm *onedtest.VM, isHard bool) { s.c.powerOff(s.c.vms[vm.ID], isHard) }

func (s surroundings) Terminate(vm *onedtest.VM) {
	c, g := s.c, s.c.vms[vm.ID]
	work := func(n *node) bool {
		c.w.note(eventVM, "%s shuts down on %s", g.Name(), n.name)
		c.endCopy(g, n)
		return true
	}
	c.drive(g, c.hostOf(g), slowOperation, work, func(ok bool) { c.db.HasShutDown(vm, ok) })
}

// MigrateLive works on the source. If the source fails after the VM has arrived, OpenNebula takes the migration for failed, and
// lists the VM on a host that does not run it.
func (s surroundings) MigrateLive(vm *onedtest.VM) {
	c, g := s.c, s.c.vms[vm.ID]
	from, to, turn := c.previousHost(g), c.hostOf(g), g.Turn
	if p := g.copyOn(from.n); p != nil && !p.hasLostDisks() {
		g.lostWithHost = false // its restart is over, even if a host that is cut off still has the old copy
	}
	transfer := func(*node) bool {
		if !g.runsOn(from.n) || !c.reaches(to.n) || g.Turn != turn {
			return false
		}
		if g.copyOn(from.n).hasLostDisks() || c.w.ceph.blocksMachine(to.n) {
			return false
		}
		c.w.note(eventVM, "%s migrates to %s", g.Name(), to.n.name)
		c.moveCopy(g, from.n, to.n)
		return true
	}
	c.drive(g, from, slowOperation, transfer, func(arrived bool) {
		if arrived {
			c.reportArrival(g, from)
		} else {
			c.db.Migrated(vm, false)
		}
	})
}

func (c *cloud) reportArrival(g *simVM, from *cloudHost) {
	front := c.front()
	life, turn := from.n.life, g.Turn
	c.w.at(migrationEnd, func() {
		connectionBroke := !from.n.power || from.n.life != life
		switch {
		case g.Turn != turn:
		case c.front() != front:
			c.driverLost(g)
		default:
			c.db.Migrated(&g.VM, !connectionBroke)
		}
	})
}

// previousHost returns the host of the VM's last record but one.
func (c *cloud) previousHost(g *simVM) *cloudHost { return c.hosts[g.PreviousHost()] }

func (s surroundings) Commanded(vm *onedtest.VM)    { s.c.excuseByLie(s.c.vms[vm.ID]) }
func (s surroundings) Redeploying(vm *onedtest.VM)  { s.c.excuseByClearing(s.c.vms[vm.ID]) }
func (s surroundings) Removed(vm *onedtest.VM)      { s.c.passDisksOn(s.c.vms[vm.ID]) }
func (s surroundings) HostUpdated(h *onedtest.Host) { s.c.hosts[h.ID].heardAt = s.c.w.now }

func (s surroundings) MigrationFailed(vm *onedtest.VM) {
	c, g := s.c, s.c.vms[vm.ID]
	if g.runsOn(c.previousHost(g).n) {
		g.byHand = afterFailedMigration
	}
	if c.runsAsListed(g) {
		g.lostWithHost = false // only the target was lost
	}
}

func (s surroundings) LockChanged(vm *onedtest.VM) {
	if vm.Lock == oned.Unlocked {
		s.c.w.note(eventCloud, "%s is unlocked", vm.Name())
	} else {
		s.c.w.note(eventCloud, "%s is locked: %s", vm.Name(), vm.Lock)
	}
}

func (s surroundings) HostStateChanged(h *onedtest.Host) {
	if h.State == oned.HostOffline {
		s.c.hosts[h.ID].agent = ""
	}
	s.c.w.note(eventCloud, "host %s is %s", h.Name, h.State)
}

func (s surroundings) Marking(h *onedtest.Host, name, value string) {
	if name == onedtest.MarkLost && value == "" && h.HasMark(name) {
		s.c.checkHostIsBack(s.c.hosts[h.ID])
	}
}
