package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const (
	// evidenceLasts is how long after its checks for signs of life keepone may still send the entries.
	evidenceLasts = 55 * time.Second
	// verificationLasts is how long keepone may act on a reading of the blocklist.
	verificationLasts = 12 * time.Second
	// addressCheckTime is how long a machine must be well until keepone has to know its addresses. It races the longest
	// pause between two checks that fail.
	addressCheckTime = 6 * time.Minute
)

// isRefusedByOSDs reports whether the OSDs with the disks of VMs know an entry for the process.
func (c *cloud) isRefusedByOSDs(p *vmCopy) bool {
	isKnown := func(entry *listing) bool { return entry.isListed() && entry.since <= c.osdmap }
	return isKnown(c.w.ceph.blocklist[p.client]) || isKnown(c.w.ceph.addressEntry(p.client))
}

// canWrite reports whether a process can change the VM's data, now or when its machine continues.
func (c *cloud) canWrite(g *simVM, p *vmCopy) bool {
	writesOnlyToCeph := len(p.disks) > 0 && !g.writesOutsideCeph && !g.hasTPM
	return p.runs() && (!writesOnlyToCeph || !c.isRefusedByOSDs(p))
}

// isExposed reports whether an operator has unblocked the VM's old host, too late for keepone to notice.
func (c *cloud) isExposed(g *simVM, n *node) bool { return slices.Contains(c.hosts[n.id].exposed, g) }

// excuseByClearing is called for the command that moves a VM. A later command is checked as always.
func (c *cloud) excuseByClearing(g *simVM) {
	for _, h := range c.hosts {
		if h.isFenced && h.clearedAt != 0 && c.w.now-h.clearedAt <= verificationLasts {
			h.exposed = append(h.exposed, g)
			c.w.excused.use(excuseClearedBlocklist)
		}
	}
}

// watchSignsOfLife notes the machines that keepone may take for dead now.
func (c *cloud) watchSignsOfLife() {
	for _, h := range c.hosts {
		if !c.showsLife(h) {
			h.lifelessAt = c.w.now
		}
	}
}

// showsLife reports whether a machine is certain to be heard, to accept a login, or to have a VM that responds to Ceph.
func (c *cloud) showsLife(h *cloudHost) bool {
	w, n := c.w, h.n
	if n.outside && !n.isLost() {
		return true
	}
	if c.reaches(n) {
		return true
	}
	if n.prompt() && w.hasLeader() && w.raft.leader.prompt() && w.net.connected(w.raft.leader, n) {
		return true
	}
	return slices.ContainsFunc(c.vms, func(g *simVM) bool {
		return c.hostOf(g) == h && c.runsWell(g) && g.copyOn(n).respondsToCeph()
	})
}

// checkBlock checks a machine whose entries keepone sends to the monitors.
func (c *cloud) checkBlock(h *cloudHost) {
	c.w.checks.doesNoHarm("%s is cut off from Ceph", h.n.name)
	switch {
	case !c.hasStorageFence():
		c.w.checks.breaks("%s is cut off from Ceph, and the storage fence is disabled", h.n.name)
	case h.isFenced:
	case h.lifelessAt == 0 || c.w.now-h.lifelessAt > evidenceLasts:
		c.w.checks.breaks("%s is cut off from Ceph, and has shown life all the time", h.n.name)
	}
}

// checkUnblock checks that nothing is left on a machine that could write once its entries are removed (I3). A VM with a TPM
// never starts elsewhere.
func (c *cloud) checkUnblock(h *cloudHost) {
	for _, g := range c.vms {
		if p := g.copyOn(h.n); p != nil && len(p.disks) > 0 && !g.hasTPM {
			c.w.checks.breaks("I3: %s is unblocked, and has an old copy of %s", h.n.name, g.Name())
		}
	}
	for _, d := range h.deployments {
		if c.hostOf(d.g) != h {
			c.w.checks.breaks("I3: %s is unblocked, and is still deploying %s", h.n.name, d.g.Name())
		}
	}
	if c.w.now < h.unsentUntil {
		c.w.checks.breaks("I3: %s is unblocked, and is still sending the requests of an old copy", h.n.name)
	}
}

// checkDestroy checks that a release destroys only what the fence has affected.
func (c *cloud) checkDestroy(g *simVM, p *vmCopy) {
	c.w.checks.doesNoHarm("%s is destroyed on %s", g.Name(), p.n.name)
	if !p.wasFenced {
		c.w.checks.breaks("%s is destroyed on %s, and was never cut off from Ceph", g.Name(), p.n.name)
	}
}

func (c *cloud) hasStorageFence() bool {
	return !c.w.shape.NoStorageFence
}

// isLifeless reports whether nothing of a machine can respond, not even a fence device.
func (c *cloud) isLifeless(n *node) bool {
	return c.isSilent(n) && n.bmc.isDead() && c.w.shape.Devices == onlyBMC
}

// couldCutOff reports whether keepone has everything that it needs for the storage fence of a machine.
func (c *cloud) couldCutOff(h *cloudHost) bool {
	if !c.hasStorageFence() || !c.isLifeless(h.n) || !c.w.ceph.well() || c.w.clients.unplugged[c.front().n] {
		return false
	}
	return h.wellUntil-h.wellSince > addressCheckTime || len(opennebula.CephAddressesOf(c.w.raft.newest(), h.n.name)) > 0
}

// watchWellHosts notes since when keepone has been able to find the addresses of each machine.
func (c *cloud) watchWellHosts() {
	w := c.w
	played := w.now - w.calm // no timer expires in the time that is skipped
	isClusterWell := w.faults.onlyHarmless() && w.serves(0) && w.hasLeader()
	for _, h := range c.hosts {
		if c.isLifeless(h.n) {
			continue
		}
		if !isClusterWell || !c.reaches(h.n) || h.isFenced {
			h.wellSince = played
		}
		h.wellUntil = played
	}
}

// gainsFromStorageFence reports whether the VM may start elsewhere once its host is cut off.
func (g *simVM) gainsFromStorageFence() bool {
	return len(g.Needs.Images) > 0 && !g.writesOutsideCeph && !g.hasTPM && g.State == oned.StateActive
}

// leftOfStorageFence returns what still has to be undone for a machine, or "".
func (c *cloud) leftOfStorageFence(h *cloudHost) string {
	for _, address := range addressesOf(h.n) {
		if c.w.ceph.blockedAddresses[address].isListed() {
			return fmt.Sprintf("the address %s of %s is on Ceph's blocklist", address, h.n.name)
		}
	}
	if fence := opennebula.StorageFenceOf(c.w.raft.newest(), h.n.name); fence.IsActive() {
		return fmt.Sprintf("the storage fence of %s is in the step %s", h.n.name, fence.Step)
	}
	if len(h.deployments) > 0 {
		return fmt.Sprintf("%s is still deploying %s", h.n.name, h.deployments[0].g.Name())
	}
	return ""
}
