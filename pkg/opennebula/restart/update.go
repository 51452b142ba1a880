package restart

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file enters the decisions of a pass into the row of a loss.

// recorder keeps the rows of State from which the status and the next holder read what is to be done.
type recorder struct {
	*run
	hosts       *hostKeeper
	fencer      *fenceRequester
	connections *connections

	restarted []int // VMs that run again since this pass
	started   startedVMs
}

// storeAll enters the decisions into the rows, and commits them. It returns how soon the next pass is needed.
func (r *recorder) storeAll(ctx context.Context, w *work, s *decide.Inventory, d decisions) (pace, error) {
	r.restarted = nil
	// These come first, because the rows of the losses and crashes tell a new VM from one that they have dealt with.
	if err := r.storeSuspects(ctx, &w.state, s, d.plan); err != nil {
		return paceWatch, err
	}
	if err := r.storeStartOrder(ctx, &w.state, d.order); err != nil {
		return paceWatch, err
	}
	next := paceNone
	for _, l := range w.losses {
		next = max(next, r.update(ctx, &w.state, s, l, d.plan))
		if err := r.store(ctx, &w.state, s, l); err != nil {
			return paceWatch, err
		}
	}
	forStopped, err := r.storeStopped(ctx, &w.state, s, d.plan)
	if err != nil {
		return paceWatch, err
	}
	forCrashed, err := r.storeCrashed(ctx, &w.state, s, d.plan)
	return max(next, forStopped, forCrashed), err
}

// update records the decisions in a loss, and closes the loss once its host is back in use. It returns how soon the loss
// needs the next pass.
func (r *recorder) update(ctx context.Context, state *core.State, s *decide.Inventory, l *loss, p decide.Plan) pace {
	l.Obstacle, l.Advice = "", ""
	l.NeedsConfirmation, l.MayPass = false, false
	l.Unreachable = nil
	if hasReleased(l.row().AllWaits(), p) {
		l.Released = s.At
	}
	next := paceNone
	if len(l.remaining.VMs) > 0 {
		next = r.updateRemaining(s, l, p)
	}
	isOnlySilent := l.Down == 0 && !l.isRemoved && len(hostsNamedLike(s, l)) == 0
	switch {
	case !l.Open:
	case l.host == nil && !isOnlySilent:
		next = max(next, updateWithoutHost(s, l))
	case l.Down == 0:
		next = max(next, r.fencer.updateSilent(ctx, state, s, l, p))
	default:
		next = r.updateProven(ctx, state, s, l, p)
	}
	l.Names = s.NamesOf(l.row().StartingVMs())
	return next
}

// updateRemaining handles the VMs that were still down when their loss was closed.
func (r *recorder) updateRemaining(s *decide.Inventory, l *loss, p decide.Plan) pace {
	down, isBusy := r.sortOut(s, l, p, l.remaining.VMs)
	if len(down) == 0 {
		l.remaining = opennebula.Remaining{}
		return paceNone
	}
	l.remaining.VMs = down
	l.remaining.Waits = waitsOf(s, p, down)
	if isBusy {
		return paceBusy
	}
	return paceWatch
}

// hostsNamedLike returns the hosts that fit the name of the lost machine, if there are several.
func hostsNamedLike(s *decide.Inventory, l *loss) []*decide.Host {
	return slices.DeleteFunc(slices.Clone(s.Hosts), func(h *decide.Host) bool { return h.SharesNameOf != l.machine.Name })
}

// updateWithoutHost handles a machine that is not, or not clearly, one host of OpenNebula.
func updateWithoutHost(s *decide.Inventory, l *loss) pace {
	var candidates []string
	var vms []int
	for _, h := range hostsNamedLike(s, l) {
		candidates = append(candidates, h.Name)
		vms = append(vms, s.ActiveOn(h)...)
	}
	switch {
	case len(vms) > 0 && l.machine.State != hoststate.Up:
		l.Obstacle = fmt.Sprintf("keepone starts no VM of %s, because its name matches several hosts in OpenNebula: %s",
			l.machine.Name, core.Truncate(strings.Join(candidates, ", "), decide.MaxReason))
		l.Advice = "Set host_name for it in the cluster document"
		return paceWatch
	case l.Down == 0 || len(l.Pending) == 0:
		l.Loss = opennebula.Loss{Down: max(l.Down, l.machine.Down)}
		return paceNone
	}
	l.close()
	return paceWatch
}

// updateProven handles a loss whose host was proven off, or has booted.
func (r *recorder) updateProven(ctx context.Context, state *core.State, s *decide.Inventory, l *loss, p decide.Plan) pace {
	down, isBusy := r.sortOut(s, l, p, l.Pending)
	l.Pending = down
	l.Waits = waitsOf(s, p, down)
	for _, vm := range l.Left {
		if decided, planned := p[vm]; planned && decided.IsBusy() {
			isBusy = true
		}
	}
	if l.machine.State == hoststate.Silent {
		r.fencer.updateSilentAgain(ctx, state, s, l, p)
	}
	if l.machine.IsCutOff() {
		r.fencer.fenceCutOffHost(ctx, state, s, l)
	}
	var next pace
	switch {
	case l.host.IsUp(): // VMs that are being started do not hold the host back
		next = r.hosts.returnHost(ctx, state, s, l)
		if l.host.Domains == nil { // only its libvirt can tell which VMs have stopped with the reboot
			l.addUnreachableVMs(s)
			l.MayPass = s.At.Sub(l.Down) < bootTime
		}
	case l.host.IsOff() && len(l.Pending) == 0 && !r.connections.isWatchingLogins(s, l.host):
		next = paceNone // its boot causes the next pass
	default:
		next = paceWatch
	}
	if isBusy {
		return paceBusy
	}
	if l.host.IsUp() && l.Return == opennebula.ReturnDone {
		l.close()
		if len(l.remaining.VMs) > 0 {
			return paceWatch
		}
	}
	return next
}

// sortOut moves the VMs that run again to Running, and those that stay off to Left. It returns the others, and whether
// one of the VMs is about to change.
func (r *recorder) sortOut(s *decide.Inventory, l *loss, p decide.Plan, vms []int) (down []int, isBusy bool) {
	running := map[string][]int{}
	for name, earlier := range l.Running {
		for _, vm := range earlier {
			if slices.Contains(vms, vm) { // it was lost a second time
				l.RunningNames = nil
				continue
			}
			running[name] = append(running[name], vm)
		}
	}
	var migrating, restarted []int
	for _, vm := range vms {
		decided, exists := p[vm]
		// A VM that was being migrated has never stopped, unless it has to be started.
		neverStopped := slices.Contains(l.Migrating, vm) && !decided.Command.Starts()
		switch {
		case !exists:
			continue // it was deleted
		case decided.Outcome == decide.RunsAgain && neverStopped:
		case decided.Outcome == decide.RunsAgain:
			name := s.Details[vm].Last().Host
			running[name] = append(running[name], vm)
			restarted = append(restarted, vm)
			l.Times.Ran = r.Cluster.Now()
		case decided.Outcome == decide.LeftOff:
			l.Left = append(l.Left, vm)
		default:
			down = append(down, vm)
			if neverStopped {
				migrating = append(migrating, vm)
			}
		}
		isBusy = isBusy || decided.IsBusy()
	}
	l.Running = running
	r.started.note(s, restarted, l.Times.Ran)
	r.restarted = append(r.restarted, restarted...)
	for _, name := range s.NamesOf(restarted) {
		l.RunningNames = opennebula.AddName(l.RunningNames, name)
	}
	l.Migrating = migrating
	return down, isBusy
}

// waitsOf groups the VMs that wait by their reason, in the order of their IDs. That of OpenNebula's lists depends on the query.
func waitsOf(s *decide.Inventory, p decide.Plan, vms []int) []opennebula.Wait {
	var waiting []oned.VM
	for _, vm := range s.VMs {
		decided := p[vm.ID]
		isNamed := decided.Outcome == decide.Waiting || decided.KeepsFailing
		if isNamed && slices.Contains(vms, vm.ID) {
			waiting = append(waiting, vm)
		}
	}
	slices.SortFunc(waiting, func(a, b oned.VM) int { return cmp.Compare(a.ID, b.ID) })
	var groups []opennebula.Wait
	for _, vm := range waiting {
		groups = opennebula.AddWait(groups, p[vm.ID].WaitsFor, p[vm.ID].Reason, vm.ID, vm.Name)
	}
	for i, group := range groups {
		groups[i].NeedsRequest = !slices.ContainsFunc(group.VMs, func(vm int) bool { return !p[vm].NeedsRequest })
		silent := p[group.VMs[0]].SilentHost
		if !slices.ContainsFunc(group.VMs, func(vm int) bool { return p[vm].SilentHost != silent }) {
			groups[i].SilentHost = silent
		}
	}
	return groups
}

// hasReleased reports whether the plan starts a VM that has waited so far. One whose starts keep failing still counts as waiting.
func hasReleased(earlier []opennebula.Wait, p decide.Plan) bool {
	isReleased := func(vm int) bool { return p[vm].Outcome == decide.InProgress && !p[vm].KeepsFailing }
	return slices.ContainsFunc(earlier, func(w opennebula.Wait) bool { return slices.ContainsFunc(w.VMs, isReleased) })
}
