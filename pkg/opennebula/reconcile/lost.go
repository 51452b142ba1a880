package reconcile

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

const (
	// noticeTime is how long OpenNebula and its host hook may need until they have a host fenced that sends no
	// heartbeats.
	noticeTime = 6 * time.Minute
	// longestMove is more than OpenNebula's scheduler needs for a VM that it can move. After a migration that has
	// failed, OpenNebula 7 waits for 5 minutes.
	longestMove = 10 * time.Minute
	// hookTime is more than the host hook needs after a fence until all VMs of the host have moved.
	hookTime = time.Hour
	// doubtTime is how long a VM is listed that may have run until its host was lost.
	doubtTime = 24 * time.Hour
)

// endedWith reports whether a VM stopped together with this host. OpenNebula then lists it as POWEROFF, like a VM that its
// user has shut down.
func (h host) endedWith(d oned.Details, p oned.Placement) bool {
	return !h.downSince.IsZero() && vmstate.StoppedWithHost(vmstate.WithRealStart(d, p), h.lastHeard(), h.downSince)
}

// lastHeard returns the host's last sign of life before its newest proof or boot, or the earliest time that may be.
func (h host) lastHeard() time.Time {
	if heard := h.f.State.Machines[h.machine].Heard; heard > 0 {
		return h.f.wall(heard)
	}
	if h.f.State.Spec.Host(h.machine) != nil {
		return h.downSince.Add(-noticeTime)
	}
	return h.downSince
}

// offer returns the host with the defaults that it gives its VMs.
func (h host) offer() oned.Offer {
	offer := h.f.Offers[h.ID]
	offer.Host = h.Host
	return offer
}

// onLostHost returns the findings for a VM whose host is proven off (I3).
//
// No command that is ordered here can destroy a disk that has data. Only OrderRecreate deletes disks, and only those of
// a VM that is being prepared. The others end an operation or change OpenNebula's state.
func (c vmCase) onLostHost() []Finding {
	f := c.host.f
	switch {
	case c.state.Phase == vmstate.Running: // see host.findings
		return nil
	case c.state.Phase == vmstate.PoweredOff:
		return c.offOnLostHost()
	case c.state.IsMeantToRun() && c.state.Phase != vmstate.Migrating && c.obstacle() != "":
		return c.operator(c.obstacle()+", which is off. Power that host on, then start the VM", OrderResume)
	case c.state.Phase == vmstate.Unknown && c.vm.Resched:
		return c.toMove()
	case c.state.Phase == vmstate.Unknown:
		return c.orderUnlessElsewhere(orders[c.state.HostOff], "its host is off, so it can start on another one")
	case c.state.HasDriver() && !c.isSuspect() && (!f.settled(f.Started) || !f.settled(c.host.downSince)):
		return c.wait("its host is off. OpenNebula may still notice that the operation has failed")
	}
	return c.endOnLostHost()
}

// obstacle returns why the VM can run only on its own host, or "".
func (c vmCase) obstacle() string {
	storage := vmstate.Storage{Shared: c.host.f.Shared, BeforeVersion7: c.host.f.BeforeVersion7}
	return vmstate.Obstacle(c.details, c.host.offer(), storage)
}

// endOnLostHost handles an operation that can't finish without the lost host.
func (c vmCase) endOnLostHost() []Finding {
	next, here := orders[c.state.HostOff], c.host.Name
	switch {
	case c.state.Phase == vmstate.Migrating: // unlike the restart, a repair does not follow the VM to its source
		return c.operator("it was being migrated to "+here+", which is off. --failure returns it to its earlier host. "+
			"If it does not run there, OpenNebula then shows POWEROFF, and `onevm resume` starts it", OrderFailure)
	case next == OrderRecreate:
		return c.orderUnlessElsewhere(next, "its host is off, and it has never run there")
	case c.state.Phase == vmstate.Booting, c.state.Phase == vmstate.Restoring: // elsewhere it boots from its disks
		return c.orderUnlessElsewhere(next, "its host is off. OpenNebula moves only VMs that it counts as running, so this is the first step")
	case next != "":
		return c.order(next, "its host is off, so the operation can't finish")
	case strings.HasPrefix(c.state.Name, "PROLOG"):
		return c.operator("its files were being moved to "+here+", which is off. Power that host on first. "+c.howToFinishMove(), OrderShow)
	case c.state.Phase == vmstate.ShuttingDown, c.state.Phase == vmstate.Deleting:
		return c.operator("its host is off, so the operation can't finish. Some of its files may be left there", OrderSuccess)
	}
	return c.operator("the operation needs "+here+", which is off. Power that host on first", OrderRetry)
}

// offOnLostHost returns the findings for a VM in POWEROFF on a host that is proven off. It is moved like the others,
// although it is off, and started after that.
func (c vmCase) offOnLostHost() []Finding {
	switch {
	case !c.host.endedWith(c.details, c.details.Last()):
		return nil
	case c.obstacle() != "":
		return c.operator("it ran until its host was lost, and "+c.obstacle()+". Power that host on, then start the VM", OrderResume)
	case c.vm.Resched:
		return c.wait("it ran until its host was lost. OpenNebula's scheduler is expected to move it")
	}
	return c.orderUnlessElsewhere(OrderResched, "it ran until its host was lost. OpenNebula moves it to another host, and then it can start")
}

// offSinceMove handles a VM that was moved while it was off, and has not been started since. The move overwrites the time at
// which the VM stopped. So only a move that keepone has requested shows that the VM ran until its host was lost: the host
// hook also moves VMs whose guests shut down long before.
func (c vmCase) offSinceMove() []Finding {
	if !c.details.Last().Run.IsZero() {
		return nil
	}
	before := vmstate.Previous(c.details)
	switch h, known := c.host.f.hostWith(before.HostID); {
	case !known || !h.endedWith(c.details, before):
	case c.ordered(OrderResched).After(before.Run):
		return c.order(OrderResume, "it ran until its earlier host, "+h.Name+", was lost")
	case before.RunEnd.Sub(h.downSince) < hookTime && c.host.f.Wall.Sub(before.RunEnd) < doubtTime:
		return c.operator("it was off when it was moved from "+h.Name+", which was lost. It stopped when that host failed, or its guest had shut down earlier. "+
			"Start it if it is meant to run", OrderResume)
	}
	return nil
}

func (f Facts) hostWith(id int) (host, bool) {
	for _, h := range f.Hosts {
		if h.ID == id {
			return f.host(h), true
		}
	}
	return host{}, false
}

// toMove handles a VM that OpenNebula has lost, and that its scheduler is expected to move.
func (c vmCase) toMove() []Finding {
	began := c.host.downSince
	for _, later := range []time.Time{c.host.f.Started, c.ordered(OrderResched)} {
		if later.After(began) {
			began = later
		}
	}
	if c.host.f.Wall.Sub(began) < longestMove {
		return c.wait("OpenNebula's scheduler is expected to move it. After a migration that has failed or was interrupted, OpenNebula 7 waits for 5 minutes")
	}
	why := cmp.Or(c.details.Message, "it never moves VMs with PCI devices, and with LIVE_RESCHEDS = 1 none with pinned CPUs")
	return c.finding(opennebula.NeedsOperator, "OpenNebula's scheduler should have moved it, but has not: "+why+". Choose a host that has what it needs",
		fmt.Sprintf("onevm migrate --enforce --poff-hard %d HOST", c.vm.ID))
}
