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
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
	"github.com/keepone-ha/keepone/pkg/storage/cephmon"
)

// This file has the last checks before a VM leaves a host that is up, or starts there again after a crash (I3). libvirt's list is
// not enough for them. It lacks a qemu that can't exit, and a deployment that continues after its driver has reported a failure.

// quietHold is how long a VM is held before the status says why. Ordinary deployments of other VMs finish within it.
const quietHold = time.Minute

// busyHost is a host on which something may still write for a VM.
type busyHost struct {
	reasons map[int]string // by VM
	// until is when the host is checked again. A host that responds slowly is checked rarely, because the pass waits for it.
	until time.Time
}

// holdForOldWriters withdraws the starts for which the VM's host is up, and has not passed the checks.
func (snd *sender) holdForOldWriters(ctx context.Context, state *core.State, s *decide.Inventory, p decide.Plan) {
	starting := map[int][]int{}
	for _, vm := range s.InOrder(p) {
		own := s.HostFor(vm, s.Details[vm].Last().HostID)
		followsCrash := p[vm].Command.Starts() && s.HasCrashedOn(vm, own)
		if !own.IsOff() && (p[vm].Command == vmstate.Migrate || followsCrash) {
			starting[own.ID] = append(starting[own.ID], vm)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(starting)) {
		isDue := !s.Now.Before(snd.busyHosts[id].until)
		if isDue {
			snd.checkOldWriters(ctx, state, s, p, s.Host(id), starting[id])
		}
		for _, vm := range starting[id] {
			if reason := snd.busyHosts[id].reasons[vm]; reason != "" || !isDue {
				p[vm] = held(p[vm], reason, s.Now.Sub(snd.vms[vm].Attempts.IdleSince))
			}
		}
	}
}

// held returns a decision without its command. The reason is empty if the VM only waits for the next check of its host.
func held(d decide.Decision, reason string, idle time.Duration) decide.Decision {
	if reason == "" || idle < quietHold {
		d.Command = vmstate.None
		return d
	}
	if d.Command != vmstate.Migrate {
		return decide.WaitFor(opennebula.ForOperator, "it can't start yet: %s", reason)
	}
	d = decide.WaitFor(opennebula.ForOperator, "its start has failed, and it can't move yet: %s", reason)
	d.KeepsFailing = true
	return d
}

// checkOldWriters updates the host's entry in busyHosts.
func (snd *sender) checkOldWriters(ctx context.Context, state *core.State, s *decide.Inventory, p decide.Plan, h *decide.Host, vms []int) {
	began := clock.Now(ctx)
	writers, err := snd.listWriters(ctx, h.Name)
	reasons := map[int]string{}
	var toCutOff []int
	for _, vm := range vms {
		leaves := p[vm].Command == vmstate.Migrate
		switch reason := oldWriter(s, vm, h, writers, leaves); {
		case err != nil:
			reasons[vm] = core.Truncate(fmt.Sprintf("list the processes of %s: %v", h.Name, err), decide.MaxReason)
		case reason != "":
			reasons[vm] = reason
		case leaves && s.MayHaveLeftWrites(vm, h):
			toCutOff = append(toCutOff, vm)
		}
	}
	if err := snd.cutOffClients(ctx, state, s, h, toCutOff); err != nil {
		for _, vm := range toCutOff {
			reasons[vm] = core.Truncate("add its old clients to Ceph's blocklist: "+err.Error(), decide.MaxReason)
		}
	}
	if len(reasons) == 0 {
		delete(snd.busyHosts, h.ID)
		return
	}
	pause := max(decide.RepeatAfter, restFactor*clock.Since(ctx, began))
	snd.busyHosts[h.ID] = busyHost{reasons: reasons, until: clock.Now(ctx).Add(pause)}
}

func (r *run) listWriters(ctx context.Context, host string) (libvirt.Writers, error) {
	ctx, cancel := clock.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return r.Machines.Writers(ctx, host)
}

// oldWriter returns what in a listing of its host may write for a VM, or "". Only a copy shows its VM reliably. Unless the VM
// leaves, libvirt refuses a second start, and Ceph's locks keep an old client from writing.
func oldWriter(s *decide.Inventory, vm int, h *decide.Host, writers libvirt.Writers, leaves bool) string {
	at := slices.IndexFunc(writers.Copies, func(c libvirt.Copy) bool { return c.VM == vm })
	switch {
	case at >= 0 && writers.Copies[at].IsForgotten:
		return fmt.Sprintf("its old qemu (process %d) still exists on %s. Check the storage there, or reboot %[2]s", writers.Copies[at].PID, h.Name)
	case at >= 0:
		return "a deployment has just finished on " + h.Name
	case len(writers.Exiting) > 0 && (leaves || s.UncutWrites(vm, h) != ""):
		return fmt.Sprintf("a qemu (process %d) can't exit on %s. Check the storage there, or reboot %[2]s", writers.Exiting[0], h.Name)
	case leaves && len(writers.Deployments) > 0:
		return fmt.Sprintf("a deployment is still in progress on %s. Check libvirt and the storage there", h.Name)
	case leaves && s.MayHaveLeftWrites(vm, h) && slices.ContainsFunc(writers.UnsentTo, cephmon.IsOSDPort):
		return fmt.Sprintf("the kernel of %s is still sending requests of a dead process to Ceph. Check its network", h.Name)
	}
	return ""
}
