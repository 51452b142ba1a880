package vmpower

import (
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file decides what a round of switch_stop.go records, sends and waits for. It does no I/O.

const (
	// repeatShutdownAfter is the time between two requests that libvirt has accepted. A guest that boots or sleeps misses one.
	repeatShutdownAfter = 20 * time.Second
	// retryShutdownAfter is the same for a request that has failed.
	retryShutdownAfter = 3 * time.Second
	// leastShutdownTime is what a guest gets that was found only at the end of guests_limit.
	leastShutdownTime = 10 * time.Second
	// hostPatience is how long the shutdown waits for a host that does not respond.
	hostPatience = 20 * time.Second
	// driverPatience is how long the shutdown waits for OpenNebula to start or migrate a VM. Its driver may have been lost
	// with an earlier front-end.
	driverPatience = 30 * time.Second
)

func (r *stopRound) decide() {
	for _, c := range r.unreadClouds() {
		if r.awaits(c) {
			r.result.AwaitedFrontEnds = append(r.result.AwaitedFrontEnds, c.service)
		} else {
			r.result.AbsentFrontEnds = append(r.result.AbsentFrontEnds, c.service)
		}
	}
	for _, h := range r.hosts {
		r.forgetStopped(h)
		switch {
		case !h.isRead:
			r.decideUnread(h)
		case h.HasLibvirt:
			r.memory.responded[h.key()] = r.now
			r.decideDomains(h)
			r.decideStarting(h)
		default:
			r.decideWithoutLibvirt(h)
		}
	}
	r.result.Running = opennebula.SortedSet(r.result.Running)
}

// awaits reports whether the shutdown waits for a front-end that has not responded. Only the front-end reaches the
// standalone hosts. Maintenance mode is on, so a front-end whose holder is lost does not come back.
func (r *stopRound) awaits(c *stopCloud) bool { return c.holder != "" && !r.ask.Hard }

// selects reports whether the round is for a VM. listed is nil if OpenNebula does not have it as active.
func (r *stopRound) selects(listed *listedVM) bool {
	return r.ask.Shed == nil || (listed != nil && listed.Priority < r.ask.Shed.Below)
}

// find returns the record of an active VM, or nil. During a migration OpenNebula lists the VM on the target.
func (c *stopCloud) find(vm int) *listedVM {
	if c == nil {
		return nil
	}
	for _, h := range c.listing.Hosts {
		if at := slices.IndexFunc(h.VMs, func(listed listedVM) bool { return listed.ID == vm }); at >= 0 {
			return &h.VMs[at]
		}
	}
	return nil
}

// decideDomains handles the VMs that have a process on a host. libvirt ignores OpenNebula's locks.
func (r *stopRound) decideDomains(h *stopHost) {
	for _, vm := range slices.Sorted(maps.Keys(h.domains)) {
		listed, isPaused := h.cloud.find(vm), h.domains[vm]
		var state vmstate.State
		if listed != nil {
			state = listed.state()
		}
		isMigrating := state.Phase == vmstate.Migrating && r.now.Sub(r.memory.began) < driverPatience
		isMovedOrSaved := listed != nil && state.HasDriver() && (isPaused || isMigrating)
		switch {
		case !r.selects(listed):
		case isMovedOrSaved && !r.ask.Hard: // libvirt refuses a request until that is over
			r.add(h, vm)
			r.result.Running = append(r.result.Running, vm)
		case isPaused: // it can't obey, and a resume may create a second copy (I3)
		case r.recordOf(h, vm).hasTPM:
			r.add(h, vm)
			r.decideWithTPM(h, vm, listed)
		default:
			r.add(h, vm)
			r.result.Running = append(r.result.Running, vm)
			r.stopByLibvirt(h, vm)
		}
	}
}

func (r *stopRound) decideWithTPM(h *stopHost, vm int, listed *listedVM) {
	switch {
	case listed != nil:
		r.result.Running = append(r.result.Running, vm)
		r.stopByOpenNebula(h, *listed)
	case len(r.result.AwaitedFrontEnds) == 0:
		r.result.WithTPM = append(r.result.WithTPM, vm)
	}
}

// decideStarting handles the VMs that are about to get a process on a host.
func (r *stopRound) decideStarting(h *stopHost) {
	for _, vm := range r.meantToRun(h) {
		phase := vm.state().Phase
		if phase != vmstate.Booting && phase != vmstate.Restoring && phase != vmstate.Migrating {
			continue
		}
		r.add(h, vm.ID)
		if r.now.Sub(r.memory.began) < driverPatience {
			r.result.Running = append(r.result.Running, vm.ID)
		}
	}
}

// meantToRun returns the VMs of the round that OpenNebula runs or starts on a host. It leaves out those that only an earlier
// state of the database lists, which may have been deleted since (I3).
func (r *stopRound) meantToRun(h *stopHost) []listedVM {
	if h.cloud == nil {
		return nil
	}
	unconfirmed := opennebula.UnconfirmedOf(&r.state, h.cloud.service)
	return slices.DeleteFunc(slices.Clone(h.VMs), func(vm listedVM) bool {
		state := vm.state()
		staysOff := !state.IsMeantToRun() || state.Failed
		return staysOff || unconfirmed.Has(vm.ID) || !r.selects(&vm)
	})
}

// decideUnread handles a host that does not respond. It gets no request by OpenNebula either, because the driver would wait
// for the host, and might stop the VM after its next start.
func (r *stopRound) decideUnread(h *stopHost) {
	vms := r.meantToRun(h)
	if r.ask.Shed != nil || (h.cloud != nil && len(vms) == 0) {
		return
	}
	if r.now.Sub(r.lastResponse(h)) < hostPatience && !r.isProvenOff(h) && !r.ask.Hard {
		r.result.AwaitedHosts = append(r.result.AwaitedHosts, h.Name)
	} else {
		r.result.SilentHosts = append(r.result.SilentHosts, h.Name)
	}
	if h.cloud == nil || r.isLossHandled(h) {
		return
	}
	for _, vm := range vms {
		r.add(h, vm.ID)
	}
}

// isLossHandled reports whether the automatic restart notices it if the VMs of a host stop with the host.
func (r *stopRound) isLossHandled(h *stopHost) bool {
	_, restarts := opennebula.Restarts(&r.state, h.cloud.service)
	_, hasGuard := opennebula.Guards.Get(&r.state, string(h.machine))
	sendsHeartbeats := hasGuard || r.state.Spec.Node(h.machine) != nil
	return restarts && h.HasLibvirt && sendsHeartbeats
}

// decideWithoutLibvirt handles a host with another hypervisor, such as LXC.
func (r *stopRound) decideWithoutLibvirt(h *stopHost) {
	meantToRun, stopped := r.meantToRun(h), opennebula.StoppedOf(&r.state, h.cloud.service)
	for _, vm := range h.VMs {
		isRequested := vm.state().Phase == vmstate.ShuttingDown && slices.Contains(stopped.ByOpenNebula, vm.ID)
		if isRequested || slices.Contains(meantToRun, vm) {
			r.add(h, vm.ID)
			r.result.Running = append(r.result.Running, vm.ID)
			r.stopByOpenNebula(h, vm)
		}
	}
}

func (r *stopRound) recordOf(h *stopHost, vm int) *stopRecord {
	key := vmOnHost{h.key(), vm}
	if r.memory.vms[key] == nil {
		r.memory.vms[key] = &stopRecord{}
	}
	return r.memory.vms[key]
}

// forgetStopped forgets the shutdown requests of the VMs that have stopped on a host. If a user starts such a VM again, its
// guest knows nothing of them.
func (r *stopRound) forgetStopped(h *stopHost) {
	if !h.isRead {
		return
	}
	for key, record := range r.memory.vms {
		if key.host == h.key() && !h.runs(key.vm) {
			record.first = time.Time{}
			record.next = time.Time{}
		}
	}
}

// runs reports whether a host that was read has a process of the VM. Without libvirt only OpenNebula knows that.
func (h *stopHost) runs(vm int) bool {
	if h.HasLibvirt {
		return h.domains.Has(vm)
	}
	return slices.ContainsFunc(h.VMs, func(listed listedVM) bool { return listed.ID == vm })
}

// stopRequest is what a VM gets in a round.
type stopRequest int

const (
	noRequest stopRequest = iota
	shutdownRequest
	powerOffRequest
)

// nextRequest returns the request that is due, and counts it as sent. A VM is never powered off before it was asked to shut
// down.
func (r *stopRound) nextRequest(record *stopRecord) stopRequest {
	wasAsked := !record.first.IsZero()
	switch {
	case r.ask.Hard && wasAsked && r.now.Sub(record.first) >= leastShutdownTime:
		return powerOffRequest
	case r.now.Before(record.next):
		return noRequest
	}
	if !wasAsked {
		record.first = r.now
	}
	record.next = r.now.Add(retryShutdownAfter)
	return shutdownRequest
}

func (r *stopRound) stopByLibvirt(h *stopHost, vm int) {
	switch r.nextRequest(r.recordOf(h, vm)) {
	case shutdownRequest:
		h.shutDown = append(h.shutDown, vm)
	case powerOffRequest:
		h.destroy = append(h.destroy, vm)
	case noRequest:
	}
}

func (r *stopRound) stopByOpenNebula(h *stopHost, vm listedVM) {
	c, state := h.cloud, vm.state()
	record := r.recordOf(h, vm.ID)
	isIdle := state.Phase == vmstate.Running || state.Phase == vmstate.Unknown
	awaitsVM := state.Name == "SHUTDOWN_POWEROFF" && !record.poweredOff
	switch request := r.nextRequest(record); {
	case request == shutdownRequest && isIdle:
		c.powerOff.ShutDown = append(c.powerOff.ShutDown, vm.ID)
		c.asked = append(c.asked, record)
	case request == powerOffRequest && (isIdle || awaitsVM):
		c.powerOff.CutOff = append(c.powerOff.CutOff, vm.ID)
		record.poweredOff = true
	default:
		return
	}
	if isIdle { // otherwise a user may have begun the shutdown
		c.add.ByOpenNebula = append(c.add.ByOpenNebula, vm.ID)
	}
}

// add marks a VM to be recorded, so that it is started again.
func (r *stopRound) add(h *stopHost, vm int) {
	if h.cloud != nil {
		h.cloud.add.VMs = append(h.cloud.add.VMs, vm)
		r.see(h.cloud, h, vm)
		return
	}
	for _, c := range r.unreadClouds() {
		if c.add.OnNodes == nil {
			c.add.OnNodes = map[core.NodeName][]int{}
		}
		c.add.OnNodes[h.machine] = append(c.add.OnNodes[h.machine], vm)
		r.see(c, h, vm)
	}
}

// withStopped returns the row of a front-end with further VMs, and whether that changes the row. None of its VMs is due.
func withStopped(state *core.State, service core.ServiceName, add opennebula.Stopped) (opennebula.Stopped, bool) {
	was, turn := opennebula.StoppedOf(state, service), state.Services[service].TurnedBack
	row := opennebula.Stopped{
		VMs:          opennebula.SortedSet(slices.Concat(was.VMs, add.VMs)),
		ByOpenNebula: opennebula.SortedSet(slices.Concat(was.ByOpenNebula, add.ByOpenNebula)),
		OnNodes:      maps.Clone(was.OnNodes), Turn: turn.At, Since: was.Since,
		Seen: mergeSeen(was.Seen, add.Seen),
	}
	for node, vms := range add.OnNodes {
		if row.OnNodes == nil {
			row.OnNodes = map[core.NodeName][]int{}
		}
		row.OnNodes[node] = opennebula.SortedSet(slices.Concat(row.OnNodes[node], vms))
	}
	unconfirmed, added := opennebula.UnconfirmedOf(state, service), add.All()
	earlier, doubtful := was.All(), was.DoubtfulAfter(turn.At)
	for _, vm := range row.All() {
		isDoubtful := slices.Contains(doubtful, vm)
		if slices.Contains(added, vm) {
			isConfirmed := slices.Contains(earlier, vm) && !isDoubtful
			isDoubtful = (turn.Pending() && !isConfirmed) || unconfirmed.Has(vm)
		}
		if isDoubtful {
			row.Doubtful = append(row.Doubtful, vm)
		}
	}
	return row, !reflect.DeepEqual(row, was)
}
