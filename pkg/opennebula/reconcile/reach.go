package reconcile

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const (
	// heardLately is more than the 30 s after which a VM that runs has new monitoring data.
	heardLately = time.Minute
	// heardBefore is the least time between the loss of a host and the host hook's request: OpenNebula waits
	// for 3 minutes, and the hook for one. If all hosts were lost together, the data of each is older.
	heardBefore = 4 * time.Minute
	// catchUpTime is how long old data says nothing after the front-end was paused. With the 40 s for which a host is
	// watched afterwards, it exceeds the 2 minutes between two reports of a host without VMs.
	catchUpTime = 90 * time.Second
)

// Reach describes the monitoring data that the front-end receives from OpenNebula's hosts. It distinguishes a lost host from
// a front-end that has lost its network. The state of a host can't do that, because OpenNebula changes it minutes after the
// loss, and up to 10 minutes after the host is back.
type Reach struct {
	Holder core.NodeName // that runs the front-end
	// CutOff is why the holder may have lost the front-end's network; empty: it has not.
	CutOff string
	// Heard contains the time at which the newest monitoring data of each host was stored, and for a lost host also that of
	// its VMs. OpenNebula can be configured to store none.
	Heard map[int]time.Time
	Clock time.Time // now, by the clock of the front-end
}

// since reports whether there is data of the host that is newer than the age.
func (r Reach) since(host int, age time.Duration) bool {
	at := r.Heard[host]
	return !at.IsZero() && r.Clock.Sub(at) < age
}

// othersAnswer reports whether the front-end reaches another machine than the host and its own node.
// It reaches that node over the node's own bridge, with or without a network.
func (f Facts) othersAnswer(host int) bool {
	ownNode, unknown := false, 0
	for _, other := range f.Hosts {
		machine, known := opennebula.MachineOf(&f.State, other.Name)
		own := known && machine == f.Reach.Holder
		ownNode = ownNode || own
		_, recorded := f.Reach.Heard[other.ID]
		switch {
		case own, other.ID == host, other.State != oned.HostMonitored, recorded && !f.Reach.since(other.ID, heardBefore):
		case known:
			return true
		default:
			unknown++
		}
	}
	// One that keepone does not know may be the front-end's node by another name.
	return unknown > 1 || (unknown == 1 && ownNode)
}

// Doubt returns why a host that does not run keepone should not be fenced although OpenNebula has lost it,
// or "". It may be well, or its VMs could start nowhere.
func (f Facts) Doubt(machine core.NodeName) string {
	h, known := f.hostOf(machine)
	switch {
	case f.Reach.CutOff != "":
		return f.Reach.cutOff()
	case !known:
		return "OpenNebula has no such host"
	case f.isCatchingUp():
		return "the front-end has just been without a quorum, so OpenNebula's monitoring data is outdated. Try again in two minutes"
	case !f.othersAnswer(h.ID):
		return alone + fmt.Sprintf(". Check that network. If it works: `keepone fence %s`", machine)
	}
	return ""
}

// isCatchingUp reports whether the front-end's node has recently had an outage for lack of a quorum. OpenNebula received
// no data then, and takes healthy hosts for lost.
func (f Facts) isCatchingUp() bool {
	return slices.ContainsFunc(f.State.History, func(e core.Event) bool {
		return e.Kind == core.EventOutage && e.Node == f.Reach.Holder && f.Now.Sub(e.At) < min(catchUpTime, f.Settle)
	})
}

// alone is the cause of a front-end that may have lost its network.
const alone = "OpenNebula reaches no other host, except perhaps the front-end's own node, so the front-end may have lost its network"

func (r Reach) cutOff() string {
	return fmt.Sprintf("the front-end may have lost its network on %s: %s", r.Holder, r.CutOff)
}

// hostOf returns OpenNebula's host that is the machine.
func (f Facts) hostOf(machine core.NodeName) (oned.Host, bool) {
	for _, h := range f.Hosts {
		if name, known := opennebula.MachineOf(&f.State, h.Name); known && name == machine {
			return h, true
		}
	}
	return oned.Host{}, false
}

// Lost returns the hosts without keepone that OpenNebula has lost.
func (f Facts) Lost() []core.NodeName {
	var all []core.NodeName
	for _, listed := range f.Hosts {
		if h := f.host(listed); h.machine != "" && f.State.Spec.Host(h.machine) != nil && h.lost() {
			all = append(all, h.machine)
		}
	}
	return all
}

// HearsOf returns the host of a machine, and its VMs that have new monitoring data while it runs.
func (f Facts) HearsOf(machine core.NodeName) (hostID int, vms []int) {
	h, known := f.hostOf(machine)
	for _, vm := range f.VMs {
		isRunningOrUnknown := runs(vm) && (vm.LCM == oned.LCMRunning || vm.LCM == oned.LCMUnknown)
		if known && vm.HostID == h.ID && isRunningOrUnknown {
			vms = append(vms, vm.ID)
		}
	}
	return h.ID, vms
}

// HeardFrom returns when the newest monitoring data of the machine was stored.
func (f Facts) HeardFrom(machine core.NodeName) time.Time {
	h, _ := f.hostOf(machine)
	return f.Reach.Heard[h.ID]
}
