package restart

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
	"github.com/keepone-ha/keepone/pkg/storage/cephmon"
)

// This file has the last checks before a VM leaves a host that is up, or starts there again after a crash (I3). libvirt's list is
// not enough for them. It lacks a qemu that can't exit, and a deployment that continues after its driver has reported a failure.

// uncutWrites returns why Ceph's blocklist may not stop all writes of a VM on a host, or "".
func (s *inventory) uncutWrites(vm int, h *host) string {
	return vmstate.UncutWrites(vm, s.Details[vm], h.Offer, s.writes)
}

// mayHaveLeftWrites reports whether a process of the VM may have been killed during the present boot of its host. That kernel
// completes the writes of the process when its storage is reachable again. A start that has failed leaves none.
func (s *inventory) mayHaveLeftWrites(vm int, h *host) bool {
	booted := h.machine.Physical().Down
	wasThereAt := func(t core.Time) bool { return t > booted && s.arrivalOf(vm).Before(s.wall(t)) }
	wasReleased := h.machine.WasCutOffAfter(booted) && wasThereAt(h.machine.Fence.Released)
	wasShutDown := s.stopped.has(vm) && wasThereAt(s.stopped.Since)
	return s.hasCrashedOn(vm, h) || wasReleased || wasShutDown
}

// arrivalOf returns since when OpenNebula has listed a VM on its host, whatever became of its migrations that never started it.
func (s *inventory) arrivalOf(vm int) time.Time {
	d := s.Details[vm]
	arrival := d.Last().Start
	for _, p := range slices.Backward(d.Placements) {
		switch {
		case p.HostID == d.Last().HostID:
			arrival = p.Start
		case !p.Run.IsZero():
			return arrival
		}
	}
	return arrival
}

// hasCrashedOn reports whether a process of the VM has died during the present boot of a host.
func (s *inventory) hasCrashedOn(vm int, h *host) bool {
	booted := s.earliestWall(h.machine.Physical().Down)
	if s.crashes.readings[h.machine.Name].of(vm).At.After(booted) {
		return true
	}
	return slices.ContainsFunc(s.crashes.Down, func(c opennebula.Crash) bool {
		return c.VM == vm && c.Machine == h.machine.Name && c.At.After(booted)
	})
}

// quietHold is how long a VM is held before the status says why. Ordinary deployments of other VMs finish within it.
const quietHold = time.Minute

// busyHost is a host on which something may still write for a VM.
type busyHost struct {
	reasons map[int]string // by VM
	// until is when the host is checked again. A host that responds slowly is checked rarely, because the pass waits for it.
	until time.Time
}

// holdForOldWriters withdraws the starts for which the VM's host is up, and has not passed the checks.
func (r *Restarter) holdForOldWriters(ctx context.Context, state *core.State, s *inventory, p plan) {
	starting := map[int][]int{}
	for _, vm := range s.inOrder(p) {
		own := s.hostFor(vm, s.Details[vm].Last().HostID)
		followsCrash := p[vm].command.Starts() && s.hasCrashedOn(vm, own)
		if !own.isOff() && (p[vm].command == vmstate.Migrate || followsCrash) {
			starting[own.ID] = append(starting[own.ID], vm)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(starting)) {
		isDue := !s.now.Before(r.busyHosts[id].until)
		if isDue {
			r.checkOldWriters(ctx, state, s, p, s.host(id), starting[id])
		}
		for _, vm := range starting[id] {
			if reason := r.busyHosts[id].reasons[vm]; reason != "" || !isDue {
				p[vm] = held(p[vm], reason, s.now.Sub(r.trackVM(s, vm).attempts.idleSince))
			}
		}
	}
}

// held returns a decision without its command. The reason is empty if the VM only waits for the next check of its host.
func held(d decision, reason string, idle time.Duration) decision {
	if reason == "" || idle < quietHold {
		d.command = vmstate.None
		return d
	}
	if d.command != vmstate.Migrate {
		return waitFor(opennebula.ForOperator, "it can't start yet: %s", reason)
	}
	d = waitFor(opennebula.ForOperator, "its start has failed, and it can't move yet: %s", reason)
	d.keepsFailing = true
	return d
}

// checkOldWriters updates the host's entry in busyHosts.
func (r *Restarter) checkOldWriters(ctx context.Context, state *core.State, s *inventory, p plan, h *host, vms []int) {
	began := clock.Now(ctx)
	writers, err := r.listWriters(ctx, h.Name)
	reasons := map[int]string{}
	var toCutOff []int
	for _, vm := range vms {
		leaves := p[vm].command == vmstate.Migrate
		switch reason := s.oldWriter(vm, h, writers, leaves); {
		case err != nil:
			reasons[vm] = core.Truncate(fmt.Sprintf("list the processes of %s: %v", h.Name, err), maxReason)
		case reason != "":
			reasons[vm] = reason
		case leaves && s.mayHaveLeftWrites(vm, h):
			toCutOff = append(toCutOff, vm)
		}
	}
	if err := r.cutOffClients(ctx, state, s, h, toCutOff); err != nil {
		for _, vm := range toCutOff {
			reasons[vm] = core.Truncate("add its old clients to Ceph's blocklist: "+err.Error(), maxReason)
		}
	}
	if len(reasons) == 0 {
		delete(r.busyHosts, h.ID)
		return
	}
	pause := max(repeatAfter, restFactor*clock.Since(ctx, began))
	r.busyHosts[h.ID] = busyHost{reasons: reasons, until: clock.Now(ctx).Add(pause)}
}

func (r *Restarter) listWriters(ctx context.Context, host string) (libvirt.Writers, error) {
	ctx, cancel := clock.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return r.Machines.Writers(ctx, host)
}

// oldWriter returns what in a listing of its host may write for a VM, or "". Only a copy shows its VM reliably. Unless the VM
// leaves, libvirt refuses a second start, and Ceph's locks keep an old client from writing.
func (s *inventory) oldWriter(vm int, h *host, writers libvirt.Writers, leaves bool) string {
	at := slices.IndexFunc(writers.Copies, func(c libvirt.Copy) bool { return c.VM == vm })
	switch {
	case at >= 0 && writers.Copies[at].IsForgotten:
		return fmt.Sprintf("its old qemu (process %d) still exists on %s. Check the storage there, or reboot %[2]s", writers.Copies[at].PID, h.Name)
	case at >= 0:
		return "a deployment has just finished on " + h.Name
	case len(writers.Exiting) > 0 && (leaves || s.uncutWrites(vm, h) != ""):
		return fmt.Sprintf("a qemu (process %d) can't exit on %s. Check the storage there, or reboot %[2]s", writers.Exiting[0], h.Name)
	case leaves && len(writers.Deployments) > 0:
		return fmt.Sprintf("a deployment is still in progress on %s. Check libvirt and the storage there", h.Name)
	case leaves && s.mayHaveLeftWrites(vm, h) && slices.ContainsFunc(writers.UnsentTo, cephmon.IsOSDPort):
		return fmt.Sprintf("the kernel of %s is still sending requests of a dead process to Ceph. Check its network", h.Name)
	}
	return ""
}
