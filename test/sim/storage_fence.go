package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// The product's own code cuts a silent host off from Ceph, and releases it.
//
//	storage_fence.go         what the blocklist does to VMs, and the faults
//	storage_fence_ceph.go    Ceph, as that code calls it
//	storage_fence_host.go    a KVM host, as that code calls it
//	storage_fence_checks.go  the guarantees

// hostFence is the truth about the storage fence of a host.
type hostFence struct {
	isFenced    bool          // keepone has added its entries, and has not removed them
	unblockedAt time.Duration // when keepone last removed them
	lifelessAt  time.Duration // when it last showed no sign of life; 0: never
	unsentUntil time.Duration // until then its kernel sends the requests of a destroyed VM
	clearedAt   time.Duration // when an operator last removed its entries; 0: never
	exposed     []*simVM      // whose old copies that operator has unblocked

	// The newest period in which keepone could check its addresses, without the skipped time.
	wellSince, wellUntil time.Duration
}

// storageFences returns what a daemon needs for storage fences.
func (d *daemon) storageFences() access.StorageFences {
	c := d.n.w.cloud
	if c == nil {
		return access.StorageFences{}
	}
	return access.StorageFences{
		Ceph:  fenceCeph{c, d.n},
		Local: fencedHost{c: c, h: c.hosts[d.n.id]},
		Remote: func(_ core.ServiceName, name string) access.FencedHost {
			return fencedHost{c: c, h: c.hosts[c.w.names[core.NodeName(name)].id], from: d.n}
		},
	}
}

// isBlocked reports whether the process has disks on Ceph, and is on the blocklist.
func (p *vmCopy) isBlocked() bool { return len(p.disks) > 0 && p.n.w.ceph.banned(p.client) }

// hasLostDisks reports whether the process is of no use to its user any more.
func (p *vmCopy) hasLostDisks() bool { return p.hasIOErrors || p.isBlocked() }

// reachesCeph reports whether the process can send requests now.
func (p *vmCopy) reachesCeph() bool { return p.runs() && p.n.alive() && p.n.w.net.reachesCeph(p.n) }

// respondsToCeph reports whether the process acknowledges a notification.
func (p *vmCopy) respondsToCeph() bool {
	return len(p.disks) > 0 && p.reachesCeph() && !p.hasLostDisks()
}

// useDisks lets each process renew its watches. A process that Ceph refuses never recovers.
func (c *cloud) useDisks() {
	for _, g := range c.vms {
		for _, p := range g.copies {
			switch {
			case p.hasIOErrors || !p.reachesCeph():
			case p.isBlocked():
				p.hasIOErrors = true
				c.w.note(eventVM, "%s gets I/O errors on %s", g.Name(), p.n.name)
			default:
				p.watchedAt = c.w.now
			}
		}
	}
}

var storageFenceCommands = []command{
	{name: "pull-plug", begin: pullPlug},
	{name: "unreachable", begin: unreachable(isolate)},
	{name: "reaches-only-ceph", begin: unreachable(cutFromPeers)},
	{name: "vm-never-writes", begin: ofVM(vmNeverWrites)},
	{name: "vm-writes-elsewhere", begin: ofVM(vmWritesElsewhere)},
	{name: "unblock-refused", begin: unblockRefused},
	{name: "blocklist-cleared", begin: blocklistCleared},
}

func pullPlug(w *World, n *node, _ Act) func() {
	if !n.power {
		return w.noEffect()
	}
	n.cut()
	n.isPlugPulled = true
	return func() {
		if n.isPlugPulled {
			n.boot()
		}
	}
}

// unreachable returns a fault of a machine's links that also affects its BMC and the services' network.
func unreachable(cutLinks func(*World, *node, Act) func()) func(*World, *node, Act) func() {
	return func(w *World, n *node, a Act) func() {
		repairLinks := cutLinks(w, n, a)
		w.clients.unplugged[n] = true
		n.isBMCPortDown = true
		return func() {
			repairLinks()
			delete(w.clients.unplugged, n)
			n.isBMCPortDown = false
			n.deviceRepairedAt, n.freeSince = w.now, w.now
		}
	}
}

func vmNeverWrites(c *cloud, g *simVM, _ Act) func() {
	for _, name := range g.Needs.Images {
		*c.disks[name] = vmDisk{}
	}
	return nil
}

// vmWritesElsewhere gives a VM a disk on NFS, until the cluster has settled after the episode.
func vmWritesElsewhere(c *cloud, g *simVM, _ Act) func() {
	return c.w.affect(!c.hostOf(g).isFenced, func() { g.writesOutsideCeph = true })
}

func unblockRefused(w *World, _ *node, _ Act) func() {
	w.ceph.keeps = true
	return func() { w.ceph.keeps = false }
}

// blocklistCleared is an operator who removes the entries of hosts and of their VMs.
func blocklistCleared(w *World, _ *node, _ Act) func() {
	c := w.cloud
	if c == nil || !slices.ContainsFunc(w.machines(), w.ceph.blocksMachine) {
		return w.noEffect()
	}
	for _, h := range c.hosts {
		if w.ceph.blocksMachine(h.n) {
			c.clearEntries(h)
		}
	}
	return nil
}

func (c *cloud) clearEntries(h *cloudHost) {
	h.clearedAt = c.w.now
	c.w.ceph.unblockAddresses(addressesOf(h.n))
	for _, g := range c.vms {
		if p := g.copyOn(h.n); p != nil {
			delete(c.w.ceph.blocklist, p.client)
		}
		if c.hostOf(g) != h || g.deleted {
			h.exposed = append(h.exposed, g)
		}
	}
}
