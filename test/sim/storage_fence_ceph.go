package sim

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	pkgceph "github.com/keepone-ha/keepone/pkg/storage/ceph"
)

const (
	// lostHostTimeout is how long the helper of a storage fence waits for one operation.
	lostHostTimeout = 4 * cephTimeout
	// notifyTimeout is how long Ceph waits for a watcher that does not respond.
	notifyTimeout = 3 * time.Second
	cephPoll      = 100 * time.Millisecond
)

var errBlocklisted = broken(fault.CodeBlocklisted, "this client has been cut off")

// addressesOf returns the addresses of a machine. Its Ceph clients use the first one.
func addressesOf(n *node) []netip.Addr { return []netip.Addr{linkAddr(n.id, 0), linkAddr(n.id, 1)} }

// blocksMachine reports whether every client of a machine is on the blocklist.
func (c *ceph) blocksMachine(n *node) bool { return c.blockedAddresses[linkAddr(n.id, 0)].isListed() }

// addressEntry returns the newest entry for the IP address of a client, or nil.
func (c *ceph) addressEntry(client string) *listing {
	if len(c.blockedAddresses) == 0 {
		return nil
	}
	return c.blockedAddresses[pkgceph.ClientIP(client)]
}

func (c *ceph) unblockAddresses(addresses []netip.Addr) {
	for _, address := range addresses {
		if entry := c.blockedAddresses[address]; entry.isListed() {
			c.expire(entry)
		}
	}
}

// submit has the monitors commit a change after the earlier ones, even if its sender has exited by then.
func (c *ceph) submit(change func()) {
	c.proposals = append(c.proposals, change)
	if len(c.proposals) == 1 {
		c.w.at(c.w.between(50*time.Millisecond, time.Second)+c.w.between(0, c.slow), c.commitProposals)
	}
}

func (c *ceph) commitProposals() {
	if !c.answers() || c.stall > c.w.now {
		c.w.at(cephPoll, c.commitProposals)
		return
	}
	for _, change := range c.proposals {
		change()
	}
	c.proposals = nil
}

// fenceCeph is the helper that calls Ceph for the storage fences of one node.
type fenceCeph struct {
	c *cloud
	n *node
}

// await returns nil when the node reaches the monitors and a condition is true.
func (f fenceCeph) await(ctx context.Context, isDone func() bool) error {
	w := f.c.w
	deadline := w.now + lostHostTimeout
	for !w.ceph.answers() || !w.net.reachesCeph(f.n) || !isDone() {
		if clock.Pause(ctx, cephPoll) != nil || w.now >= deadline {
			return broken(fault.CodeCephAway, "Ceph does not respond")
		}
	}
	return spanOf(ctx).Err()
}

// connect starts the helper. The monitors ignore the blocklist.
func (f fenceCeph) connect(ctx context.Context) error {
	w := f.c.w
	if err := clock.Pause(ctx, w.between(50*time.Millisecond, 300*time.Millisecond)+w.between(0, w.ceph.slow)); err != nil {
		return err
	}
	return f.await(ctx, func() bool { return true })
}

// readOSDs is a request to every OSD.
func (f fenceCeph) readOSDs(ctx context.Context) error {
	w := f.c.w
	if err := f.await(ctx, func() bool { return slices.Max(w.ceph.blocked[:]) <= w.now }); err != nil {
		return err
	}
	if w.ceph.blocksMachine(f.n) {
		return errBlocklisted
	}
	return nil
}

// commit sends a change to the monitors, and waits for their response.
func (f fenceCeph) commit(ctx context.Context, change func()) error {
	isCommitted := false
	f.c.w.ceph.submit(func() {
		change()
		isCommitted = true
	})
	return f.await(ctx, func() bool { return isCommitted })
}

func (f fenceCeph) mayBlock() bool { return !f.c.w.ceph.refuses && !f.c.w.faults.keyless[f.n] }

func (f fenceCeph) Monitors(ctx context.Context) ([]netip.Addr, error) {
	return []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, 250})}, f.connect(ctx)
}

func (f fenceCeph) CheckPermissions(ctx context.Context, pools []string) error {
	if err := f.connect(ctx); err != nil {
		return err
	}
	if !f.mayBlock() || f.c.w.ceph.keeps {
		return broken(fault.CodeNoCap, "client.keepone is not permitted to remove entries from Ceph's blocklist")
	}
	if len(pools) == 0 {
		return nil
	}
	return f.readOSDs(ctx)
}

func (f fenceCeph) Clients(ctx context.Context, images []string, ping bool) (map[string]pkgceph.ImageClients, error) {
	if err := f.connect(ctx); err != nil {
		return nil, err
	}
	if err := f.readOSDs(ctx); err != nil {
		return nil, err
	}
	all := map[string]pkgceph.ImageClients{}
	isAnySilent := false
	for _, image := range images {
		found := f.c.clientsOf(image)
		if !ping {
			found.Responding = nil
		} else if len(found.Responding) < len(found.Watchers) {
			isAnySilent = true
		}
		all[image] = found
	}
	if isAnySilent {
		return all, clock.Pause(ctx, notifyTimeout)
	}
	return all, nil
}

// lockedImages returns the disks whose lock belongs to a client at one of the addresses.
func (f fenceCeph) lockedImages(ctx context.Context, _ []string, at []netip.Addr) ([]string, error) {
	if err := f.connect(ctx); err != nil {
		return nil, err
	}
	var images []string
	for _, image := range slices.Sorted(maps.Keys(f.c.disks)) {
		if slices.Contains(at, pkgceph.ClientIP(f.c.disks[image].owner)) {
			images = append(images, image)
		}
	}
	return images, f.readOSDs(ctx)
}

// clientsOf returns the clients of a VM's disk. An OSD drops the watches of blocked clients.
func (c *cloud) clientsOf(disk string) (found pkgceph.ImageClients) {
	if owner := c.disks[disk].owner; owner != "" {
		found.Owners = []string{owner}
	}
	if c.w.shape.Mirrored {
		const mirror = "203.0.113.9:0/1"
		found.Watchers, found.Responding = []string{mirror}, []string{mirror}
	}
	for _, g := range c.vms {
		for _, p := range g.copies {
			switch {
			case !slices.Contains(p.disks, disk) || p.hasLostDisks():
			case p.respondsToCeph():
				found.Watchers = append(found.Watchers, p.client)
				found.Responding = append(found.Responding, p.client)
			case c.w.now-p.watchedAt < watchTimeout:
				found.Watchers = append(found.Watchers, p.client)
			}
		}
	}
	return found
}

func (f fenceCeph) Block(ctx context.Context, block pkgceph.HostBlock) error {
	if err := f.connect(ctx); err != nil {
		return err
	}
	if !f.mayBlock() {
		return broken(fault.CodeNoCap, "the keyring may not blocklist")
	}
	for _, h := range f.c.hostsAt(block.Addresses) {
		f.c.checkBlock(h)
	}
	if err := f.commit(ctx, func() { f.c.block(block) }); err != nil {
		return err
	}
	if err := f.readOSDs(ctx); err != nil {
		return err
	}
	var owners []string
	for _, image := range block.Images {
		disk := f.c.disks[image]
		if slices.Contains(block.Addresses, pkgceph.ClientIP(disk.owner)) && !f.c.w.ceph.blocklist[disk.owner].isListed() {
			owners = append(owners, disk.owner)
		}
	}
	if len(owners) > 0 {
		if err := f.commit(ctx, func() { f.c.w.ceph.ban(owners) }); err != nil {
			return err
		}
	}
	if len(block.Images) > 0 { // the helper probes only the pools of these
		f.c.osdmap = f.c.w.ceph.osdmap
	}
	return nil
}

func (f fenceCeph) Blocked(ctx context.Context, addresses []netip.Addr) ([]netip.Addr, error) {
	if err := f.connect(ctx); err != nil {
		return nil, err
	}
	isFree := func(address netip.Addr) bool { return !f.c.w.ceph.blockedAddresses[address].isListed() }
	return slices.DeleteFunc(slices.Clone(addresses), isFree), nil
}

func (f fenceCeph) Unblock(ctx context.Context, addresses []netip.Addr) error {
	if err := f.CheckPermissions(ctx, nil); err != nil {
		return err
	}
	return f.commit(ctx, func() { f.c.unblock(addresses) })
}

// hostsAt returns the hosts whose Ceph clients use one of the addresses.
func (c *cloud) hostsAt(addresses []netip.Addr) []*cloudHost {
	isElsewhere := func(h *cloudHost) bool { return !slices.Contains(addresses, linkAddr(h.n.id, 0)) }
	return slices.DeleteFunc(slices.Clone(c.hosts), isElsewhere)
}

// block is the monitors' commit of keepone's entries.
func (c *cloud) block(block pkgceph.HostBlock) {
	w := c.w
	for _, h := range c.hostsAt(block.Addresses) {
		if !w.ceph.blocksMachine(h.n) {
			w.note(eventBlocklist, "%s is blocked", h.n.name)
		}
		h.isFenced = true
		for _, g := range c.vms {
			p := g.copyOn(h.n)
			if p != nil {
				p.wasFenced = true
			}
		}
		c.noteLostVMs(h.n)
	}
	epoch := w.ceph.ban(block.Clients)
	for _, address := range block.Addresses {
		if !w.ceph.blockedAddresses[address].isListed() {
			w.ceph.blockedAddresses[address] = &listing{since: epoch, until: w.now + blocklistFor}
		}
	}
	w.at(w.between(time.Millisecond, 50*time.Millisecond+w.ceph.late), func() { c.osdmap = max(c.osdmap, epoch) })
}

// unblock is the monitors' commit of their removal.
func (c *cloud) unblock(addresses []netip.Addr) {
	for _, h := range c.hostsAt(addresses) {
		if c.w.ceph.blocksMachine(h.n) {
			c.w.note(eventBlocklist, "%s is unblocked", h.n.name)
			c.checkUnblock(h)
		}
		h.isFenced = false
		h.unblockedAt = c.w.now
		h.exposed = nil
	}
	c.w.ceph.unblockAddresses(addresses)
}
