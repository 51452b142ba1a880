package reconcile

import (
	"cmp"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const (
	// shutdownTime is how long before its last heartbeat a host may have ended its VMs: libvirt ends before the
	// network.
	shutdownTime = 2 * time.Minute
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

// endedWith reports whether a VM ended together with this host. OpenNebula then has it in POWEROFF, as one that was
// shut down by its user.
func (h host) endedWith(p oned.Placement) bool {
	if h.downSince.IsZero() || p.Action != oned.ActionMonitor || !p.Run.Before(h.downSince) {
		return false
	}
	lost := h.downSince
	if heard := h.f.State.Machines[h.machine].Heard; heard > 0 {
		lost = h.f.wall(heard)
	} else if h.f.State.Spec.Host(h.machine) != nil {
		lost = lost.Add(-noticeTime)
	}
	return !p.RunEnd.Before(lost.Add(-shutdownTime))
}

// offOnLostHost is for a VM that is off on a host that is proven off. It is moved like the others, although it is
// off, and started after that.
func (v judged) offOnLostHost(shared bool) []Finding {
	switch {
	case v.vm.State != oned.StatePoweroff || !v.host.endedWith(v.d.Last()):
		return nil
	case !shared:
		return v.operator("it ran until its host was lost, and its disks are only there. Power that host on, then start the VM", OrderResume)
	case v.vm.Resched:
		return v.wait("it ran until its host was lost. OpenNebula's scheduler is to move it")
	}
	return v.order(OrderResched, "it ran until its host was lost. OpenNebula moves it to another host, and then it can start")
}

// offSinceMove is for a VM that was moved while it was off, and has not been started since. The move replaces
// the time at which the VM ended with its own. So only a move that keepone has ordered shows that the VM ran until
// its host was lost: the host hook also moves those whose guests shut down long before.
func (v judged) offSinceMove() []Finding {
	n := len(v.d.Placements)
	if n < 2 || !v.d.Last().Run.IsZero() {
		return nil
	}
	before := v.d.Placements[n-2]
	switch h, known := v.host.f.hostWith(before.HostID); {
	case !known || !h.endedWith(before):
	case v.ordered(OrderResched).After(before.Run):
		return v.order(OrderResume, "it ran until its earlier host, "+h.Name+", was lost")
	case before.RunEnd.Sub(h.downSince) < hookTime && v.host.f.Wall.Sub(before.RunEnd) < doubtTime:
		return v.operator("it was off when it was moved from "+h.Name+", which was lost. It ended with that host, or its guest shut down before. "+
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

// toMove is for a VM that OpenNebula has lost, and that its scheduler is to move.
func (v judged) toMove() []Finding {
	began := v.host.downSince
	for _, later := range []time.Time{v.host.f.Started, v.ordered(OrderResched)} {
		if later.After(began) {
			began = later
		}
	}
	if v.host.f.Wall.Sub(began) < longestMove {
		return v.wait("OpenNebula's scheduler is to move it. After a migration that has failed or was interrupted, OpenNebula 7 waits for 5 minutes")
	}
	why := cmp.Or(v.d.Message, "it never moves VMs with PCI devices, and with LIVE_RESCHEDS = 1 none with pinned CPUs")
	return v.finding(opennebula.NeedsOperator, "OpenNebula's scheduler was to move it, and has not: "+why+". Choose a host that has what it needs",
		fmt.Sprintf("onevm migrate --enforce --poff-hard %d HOST", v.vm.ID))
}
