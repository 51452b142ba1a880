package sim

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// vmCommands need a cluster with `guests`.
var vmCommands = []command{
	{name: "vm-restarts", begin: ofVM(vmRestarts)},
	{name: "vm-ends", begin: ofVM(vmEnds)},
	{name: "vm-crashes", begin: ofVM(vmCrashes)},
	{name: "vm-shuts-down", begin: ofVM(vmShutsDown)},
	{name: "vm-backup", begin: ofVM(vmBackup)},
	{name: "vm-migrates", begin: ofVM(vmMigrates)},
	{name: "vm-locked", begin: ofVM(vmLocked)},
	{name: "vm-terminates", begin: ofVM(vmTerminates)},
	{name: "vm-gives-disks", begin: ofVM(vmGivesDisks)},
	{name: "vm-broken", begin: ofVM(vmBroken)},
	{name: "vm-hangs-hosts", begin: ofVM(vmHangsHosts)},
	{name: "host-lacks-memory", begin: ofVM(hostLacksMemory)},
	{name: "clock-set-back", begin: clockSetBack},
	{name: "ask-start-vm", begin: askStart},
	{name: "users-act", begin: usersAct},
	{name: "vm-network-missing", begin: networkMissing},
	{name: "starts-stall", begin: startsStall},
	{name: "libvirt-hangs", begin: libvirtHangs},
	{name: "drivers-mute", begin: driversMute},
	{name: "ask-reconcile", begin: operates(opennebula.MethodReconcile, opennebula.Reconcile{Service: service(0), Apply: true})},
	{name: "ask-checked", begin: askChecked},
}

// askChecked is an operator who lets the comparison after a rollback accept the VMs of a host.
func askChecked(w *World, n *node, a Act) func() {
	return operates(opennebula.MethodReconcile, opennebula.Reconcile{Service: service(0), Checked: []string{string(n.name)}})(w, n, a)
}

// ofVM returns a command for the first VM that runs well on a machine.
func ofVM(do func(c *cloud, g *simVM, a Act) (repair func())) func(*World, *node, Act) func() {
	return func(w *World, n *node, a Act) func() {
		c := w.cloud
		if c == nil || !c.reaches(n) {
			return w.noEffect()
		}
		for _, g := range c.vms {
			if c.hostOf(g).n == n && c.runsWell(g) && !g.terminated {
				return do(c, g, a)
			}
		}
		return w.noEffect()
	}
}

// vmRestarts is a user who powers a VM off and starts it.
func vmRestarts(c *cloud, g *simVM, _ Act) func() {
	return c.w.affect(g.Permits(oned.LockManage) == nil && !c.isGateClosed(), func() {
		c.endCopy(g, c.hostOf(g).n)
		g.Rest(oned.StatePoweroff)
		c.db.Resume(&g.VM, slowOperation)
	})
}

// vmEnds is a host that ends a VM and reports that, as during its shutdown.
func vmEnds(c *cloud, g *simVM, _ Act) func() {
	c.endCopy(g, c.hostOf(g).n)
	c.db.Reported(&g.VM, false)
	return nil
}

func vmBackup(c *cloud, g *simVM, _ Act) func() {
	g.Set(onedtest.LCMBackup)
	c.drive(g, c.hostOf(g), slowOperation, func(*node) bool { return true }, func(bool) { g.Set(oned.LCMRunning) })
	return nil
}

// vmMigrates is a live migration to the next machine.
func vmMigrates(c *cloud, g *simVM, _ Act) func() {
	to := c.hosts[(g.Current().HostID+1)%len(c.hosts)]
	possible := !to.n.witness && to.State == oned.HostMonitored && g.Permits(oned.LockAdmin) == nil
	return c.w.affect(possible, func() { c.db.MigrateLive(&g.VM, &to.Host) })
}

// vmLocked is `onevm lock`. The lock stays until the cluster has settled after the episode.
func vmLocked(c *cloud, g *simVM, a Act) func() {
	levels := []oned.Lock{oned.LockUse, oned.LockManage, oned.LockAdmin}
	level := levels[a.Much%len(levels)]
	if at := slices.IndexFunc(levels, func(l oned.Lock) bool { return l.String() == a.Value }); at >= 0 {
		level = levels[at]
	}
	return c.w.affect(g.lock == oned.Unlocked, func() { g.lock, g.Lock = level, level })
}

// vmTerminates is `onevm terminate`. Half of the VMs always remain, for the later episodes.
func vmTerminates(c *cloud, g *simVM, _ Act) func() {
	gone := 0
	for _, other := range c.vms {
		if other.terminated {
			gone++
		}
	}
	return c.w.affect(gone < len(c.vms)/2 && g.Permits(oned.LockManage) == nil, func() {
		g.terminated = true
		c.db.Terminate(&g.VM)
	})
}

// passDisksOn gives the disks of a VM that has been deleted to another one.
func (c *cloud) passDisksOn(g *simVM) {
	if g.deleted || len(g.copiesOf()) > 0 {
		return
	}
	g.deleted = true
	if heir := c.heirOf(g); heir != nil {
		c.attach(heir, g.Needs.Images)
	}
}

// vmGivesDisks is a user who detaches the disks of a VM that runs, and attaches them to another one.
func vmGivesDisks(c *cloud, g *simVM, _ Act) func() {
	heir, disks := c.heirOf(g), g.Needs.Images
	return c.w.affect(heir != nil && len(disks) > 0 && !c.isGateClosed(), func() {
		c.closeDisks(g.copyOn(c.hostOf(g).n))
		g.setDisks(nil)
		c.attach(heir, disks)
	})
}

// heirOf returns the last VM that runs well on another host, or nil.
func (c *cloud) heirOf(g *simVM) *simVM {
	for _, heir := range slices.Backward(c.vms) {
		if c.runsWell(heir) && !heir.terminated && c.hostOf(heir) != c.hostOf(g) {
			return heir
		}
	}
	return nil
}

// attach attaches disks to a VM that runs. Its user leaves out those that some process has open.
func (c *cloud) attach(g *simVM, disks []string) {
	for _, disk := range disks {
		if c.writerOf(disk, nil) != nil {
			continue
		}
		c.w.note(eventVM, "%s gets %s", g.Name(), disk)
		g.setDisks(append(slices.Clone(g.Needs.Images), disk))
		c.open(g, g.copyOn(c.hostOf(g).n), disk)
	}
}

func vmBroken(_ *cloud, g *simVM, _ Act) func() {
	g.broken = true
	return func() { g.broken = false }
}

func libvirtHangs(w *World, n *node, _ Act) func() {
	if w.cloud == nil {
		return w.noEffect()
	}
	h := w.cloud.hosts[n.id]
	h.libvirtHangs = true
	return func() { h.libvirtHangs = false }
}

func startsStall(w *World, n *node, _ Act) func() {
	if w.cloud == nil {
		return w.noEffect()
	}
	h := w.cloud.hosts[n.id]
	h.startsStall = true
	return func() { h.startsStall = false }
}

func driversMute(w *World, _ *node, _ Act) func() {
	if w.cloud == nil {
		return w.noEffect()
	}
	w.cloud.muteDrivers = true
	return func() { w.cloud.muteDrivers = false }
}

// networkMissing makes each start of a VM fail on a machine.
func networkMissing(w *World, n *node, _ Act) func() {
	c := w.cloud
	if c == nil {
		return w.noEffect()
	}
	if c.lackNetwork == nil {
		c.lackNetwork = map[*node]bool{}
	}
	c.lackNetwork[n] = true
	return func() { delete(c.lackNetwork, n) }
}
