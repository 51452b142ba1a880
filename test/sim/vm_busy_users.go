package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
)

// This file contains users who see only OpenNebula's database, and who start VMs and attach disks whenever it permits that.
// They stand for scheduled actions too, so they remove the locks that are in their way.

// spareDisks is the number of persistent images that no VM has at first.
const spareDisks = 2

// imageName returns the name of a persistent image in Ceph.
func imageName(id int) string { return fmt.Sprint("one/one-", id) }

// usersAct lets the users work until the fault is repaired.
func usersAct(w *World, _ *node, _ Act) func() {
	c := w.cloud
	if c == nil {
		return w.noEffect()
	}
	isOver := false
	next := w.rng.IntN(len(c.vms))
	var act func()
	act = func() {
		if isOver {
			return
		}
		if c.front().n != nil {
			c.resumeAll()
			c.changeDisk(c.vms[next])
			next = (next + 1) % len(c.vms)
		}
		w.at(w.between(100*time.Millisecond, 2*time.Second), act)
	}
	act()
	return func() { isOver = true }
}

// resumeAll is `onevm resume` for each VM that OpenNebula lists as powered off, and that should run.
func (c *cloud) resumeAll() {
	if c.w.order() != nil { // users know of a shutdown of the cluster
		return
	}
	for _, g := range c.vms {
		isWanted := !g.terminated && !g.isOffOnPurpose
		if g.State == oned.StatePoweroff && isWanted && !c.isMisledByOpenNebula(g) {
			c.w.say("a user resumes %s on %s", g.Name(), g.Current().Host)
			c.db.Resume(&g.VM, onedtest.DeployTime)
		}
	}
}

// isMisledByOpenNebula reports whether a start of the VM would create a second writer for another reason than a rollback.
// OpenNebula loses track of a VM in a failed migration, with or without keepone.
func (c *cloud) isMisledByOpenNebula(g *simVM) bool {
	runsElsewhere := slices.ContainsFunc(g.copies, func(p *vmCopy) bool {
		return p.runs() && p.n != c.hostOf(g).n && !p.predatesRollback
	})
	return runsElsewhere || slices.ContainsFunc(g.Needs.Images, func(disk string) bool { return c.hasWriterSinceRollback(disk, g) })
}

// hasWriterSinceRollback reports whether a process that has started since the last rollback has a disk open. It leaves one VM out.
func (c *cloud) hasWriterSinceRollback(disk string, except *simVM) bool {
	return slices.ContainsFunc(c.vms, func(g *simVM) bool {
		return g != except && slices.ContainsFunc(g.copies, func(p *vmCopy) bool {
			return p.runs() && !p.predatesRollback && slices.Contains(p.disks, disk)
		})
	})
}

// changeDisk attaches an image that OpenNebula lists as unused to a running VM. Without one it detaches the VM's newest disk.
func (c *cloud) changeDisk(g *simVM) {
	p := g.copyOn(c.hostOf(g).n)
	isRunning := g.LCM == oned.LCMRunning && p != nil && !p.hasLostDisks()
	if !isRunning || g.terminated || !c.driversReach(p.n) {
		return
	}
	for id := range len(c.vms) + spareDisks {
		disk := imageName(id)
		if c.isListed(disk) || c.hasWriterSinceRollback(disk, nil) || slices.Contains(p.disks, disk) {
			continue
		}
		c.w.note(eventVM, "%s gets %s", g.Name(), disk)
		g.setDisks(append(slices.Clone(g.Needs.Images), disk))
		c.open(g, p, disk)
		return
	}
	if last := len(p.disks) - 1; last > 0 && c.runsAsListed(g) {
		c.w.note(eventVM, "%s loses %s", g.Name(), p.disks[last])
		if disk := c.disks[p.disks[last]]; disk.owner == p.client {
			*disk = vmDisk{}
		}
		p.disks = slices.Clone(p.disks[:last])
		g.setDisks(slices.Clone(p.disks))
	}
}

// isListed reports whether the database has a VM that uses a disk.
func (c *cloud) isListed(disk string) bool {
	return slices.ContainsFunc(c.vms, func(g *simVM) bool {
		return g.State != oned.StateDone && slices.Contains(g.Needs.Images, disk)
	})
}

// drawUsers lets users work in a third of the episodes, and before, during and after each rollback and upgrade. It has a
// generator of its own, so that it changes no other fault of a seed.
func drawUsers(seed uint64, all []Episode) {
	const long = 40 * time.Second // outlasts a rollback and the start of the front-end
	rng := rand.New(rand.NewPCG(seed, 2))
	for i := range all {
		acts := all[i].Acts
		users := Act{Command: "users-act", At: time.Duration(rng.Int64N(int64(strikes))).Truncate(time.Millisecond), For: long / 2, Much: 1}
		rollback := slices.IndexFunc(acts, func(a Act) bool { return a.Command == "ask-rollback" || a.Command == "ask-upgrade" })
		isPrediction := slices.ContainsFunc(acts, func(a Act) bool { return a.Command == "predicted-power-cut" })
		switch {
		case rollback >= 0:
			users.At = max(acts[rollback].At-users.At, 0)
			users.For = strikes + long
		case isPrediction || rng.IntN(3) > 0:
			continue
		}
		all[i].Acts = append(acts, users)
		slices.SortStableFunc(all[i].Acts, func(a, b Act) int { return int(a.At - b.At) })
	}
}
