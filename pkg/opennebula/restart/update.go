package restart

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file enters the decisions of a pass into the row of a loss.

// update records the decisions in a loss, and closes the loss once its host is back in use. It returns how soon the loss
// needs the next pass.
func (r *Restarter) update(ctx context.Context, state *core.State, s *inventory, l *loss, p plan) pace {
	l.Obstacle, l.Advice = "", ""
	l.NeedsConfirmation = false
	l.Unreachable = nil
	if hasReleased(l.row().AllWaits(), p) {
		l.Released = s.at
	}
	next := paceNone
	if len(l.remaining.VMs) > 0 {
		next = r.updateRemaining(s, l, p)
	}
	isOnlySilent := l.Down == 0 && !l.isRemoved && len(s.hostsNamedLike(l)) == 0
	switch {
	case !l.Open:
	case l.host == nil && !isOnlySilent:
		next = max(next, updateWithoutHost(s, l))
	case l.Down == 0:
		next = max(next, r.updateSilent(ctx, state, s, l))
	default:
		next = r.updateProven(ctx, state, s, l, p)
	}
	l.Names = s.namesOf(l.row().StartingVMs())
	return next
}

// updateRemaining handles the VMs that were still down when their loss was closed.
func (r *Restarter) updateRemaining(s *inventory, l *loss, p plan) pace {
	down, isBusy := r.sortOut(s, l, p, l.remaining.VMs)
	if len(down) == 0 {
		l.remaining = opennebula.Remaining{}
		return paceNone
	}
	l.remaining.VMs = down
	l.remaining.Waits = s.waitsOf(p, down)
	if isBusy {
		return paceBusy
	}
	return paceWatch
}

// hostsNamedLike returns the hosts that fit the name of the lost machine, if there are several.
func (s *inventory) hostsNamedLike(l *loss) []*host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool { return h.sharesNameOf != l.machine.Name })
}

// updateWithoutHost handles a machine that is not, or not clearly, one host of OpenNebula.
func updateWithoutHost(s *inventory, l *loss) pace {
	var candidates []string
	var vms []int
	for _, h := range s.hostsNamedLike(l) {
		candidates = append(candidates, h.Name)
		vms = append(vms, s.activeOn(h)...)
	}
	switch {
	case len(vms) > 0 && l.machine.State != hoststate.Up:
		l.Obstacle = fmt.Sprintf("keepone starts no VM of %s, because its name matches several hosts in OpenNebula: %s",
			l.machine.Name, core.Truncate(strings.Join(candidates, ", "), maxReason))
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
func (r *Restarter) updateProven(ctx context.Context, state *core.State, s *inventory, l *loss, p plan) pace {
	down, isBusy := r.sortOut(s, l, p, l.Pending)
	l.Pending = down
	l.Waits = s.waitsOf(p, down)
	for _, vm := range l.Left {
		if decided, planned := p[vm]; planned && decided.isBusy() {
			isBusy = true
		}
	}
	if l.machine.State == hoststate.Silent {
		r.updateSilentAgain(ctx, state, s, l)
	}
	if l.machine.IsCutOff() {
		r.fenceCutOffHost(ctx, state, s, l)
	}
	var next pace
	switch {
	case l.host.isUp(): // VMs that are being started do not hold the host back
		next = r.returnHost(ctx, state, s, l)
		if l.host.domains == nil { // only its libvirt can tell which VMs have stopped with the reboot
			l.addUnreachableVMs(s)
		}
	case l.host.isOff() && len(l.Pending) == 0 && !r.isWatchingLogins(s, l.host):
		next = paceNone // its boot causes the next pass
	default:
		next = paceWatch
	}
	if isBusy {
		return paceBusy
	}
	if l.host.isUp() && l.Return == opennebula.ReturnDone {
		l.close()
		if len(l.remaining.VMs) > 0 {
			return paceWatch
		}
	}
	return next
}

// isBusy reports whether a command or a driver is about to change the VM.
func (d decision) isBusy() bool {
	return d.outcome == inProgress || d.command != vmstate.None || d.isDeferred
}

// sortOut moves the VMs that run again to Running, and those that stay off to Left. It returns the others, and whether
// one of the VMs is about to change.
func (r *Restarter) sortOut(s *inventory, l *loss, p plan, vms []int) (down []int, isBusy bool) {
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
		neverStopped := slices.Contains(l.Migrating, vm) && !decided.command.Starts()
		switch {
		case !exists:
			continue // it was deleted
		case decided.outcome == runsAgain && neverStopped:
		case decided.outcome == runsAgain:
			name := s.Details[vm].Last().Host
			running[name] = append(running[name], vm)
			restarted = append(restarted, vm)
			l.Times.Ran = r.Cluster.Now()
		case decided.outcome == leftOff:
			l.Left = append(l.Left, vm)
		default:
			down = append(down, vm)
			if neverStopped {
				migrating = append(migrating, vm)
			}
		}
		isBusy = isBusy || decided.isBusy()
	}
	l.Running = running
	s.restarted = append(s.restarted, restarted...)
	for _, name := range s.namesOf(restarted) {
		l.RunningNames = opennebula.AddName(l.RunningNames, name)
	}
	l.Migrating = migrating
	return down, isBusy
}

// waitsOf groups the VMs that wait by their reason.
func (s *inventory) waitsOf(p plan, vms []int) []opennebula.Wait {
	var groups []opennebula.Wait
	for _, vm := range s.VMs {
		decided := p[vm.ID]
		isNamed := decided.outcome == waiting || decided.keepsFailing
		if isNamed && slices.Contains(vms, vm.ID) {
			groups = opennebula.AddWait(groups, decided.waitsFor, decided.reason, vm.ID, vm.Name)
		}
	}
	return groups
}

// namesOf returns the names of the first of some VMs.
func (s *inventory) namesOf(vms []int) []string {
	var names []string
	for _, vm := range s.VMs {
		if slices.Contains(vms, vm.ID) {
			names = opennebula.AddName(names, vm.Name)
		}
	}
	return names
}
