package restart

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file finds the lost machines, and stores their rows.

// loss is the row of a machine during one pass.
type loss struct {
	opennebula.Loss
	// remaining is stored as Loss.Remaining. It is kept apart because a new incident replaces Loss.
	remaining opennebula.Remaining
	machine   hoststate.Machine
	host      *decide.Host // nil if the machine is not a host of OpenNebula
	isRemoved bool         // keepone does not watch the machine any more
	// isOutdated means that the loss is older than the state of the front-end's volume. That state does not show what has
	// become of its VMs, so only its host is handled.
	isOutdated bool
	// mayBeCausedByVM is false if the loss has another explanation.
	mayBeCausedByVM bool
	allClear        bool // an event has reported the machine as silent, and now it sends heartbeats
}

// isProven reports whether the loss is open, and its host was proven off or has booted.
func (l *loss) isProven() bool { return l.Open && l.Down != 0 && l.host != nil }

// trackedVMs returns the VMs that keepone is trying to start again.
func (l *loss) trackedVMs() []int {
	if l.Open && l.Down != 0 {
		return l.Pending
	}
	return l.remaining.VMs
}

// losses returns the machines that are lost, that are not back in OpenNebula yet, or whose VMs are still down.
func (r *recorder) losses(s *core.State, machines []hoststate.Machine) (all []*loss, next pace) {
	setup, _ := opennebula.Restarts(s, r.Service)
	since := max(setup.Since, s.Services[r.Service].TurnedBack.At)
	after := s.GuestsAfter(r.Service)
	for i, m := range slices.Concat(machines, r.removedMachines(s, machines)) {
		row, _ := opennebula.Losses.Get(s, opennebula.LossKey(r.Service, m.Name))
		l := &loss{Loss: row.Value, remaining: row.Value.Remaining, machine: m, isRemoved: i >= len(machines)}
		if l.remaining.Down <= since {
			l.remaining = opennebula.Remaining{}
		}
		wentDown := m.Down > max(setup.Since, l.Down)
		switch {
		case wentDown && l.isNewIncident():
			l.begin(s, since)
		case l.Open:
		case isSilentLoss(m, after), wentDown && isSwitchedOnAgain(s, m):
			l.beginSilence(wentDown)
		default:
			if !l.isRemoved {
				next = max(next, paceBeforeLoss(m, wentDown))
			}
			if len(row.Value.Remaining.VMs) == 0 {
				continue
			}
		}
		if l.Open && l.Down != 0 && l.Down <= since {
			l.isOutdated = true
			l.Loss = opennebula.Loss{Down: l.Down, Open: true, Return: l.Return, Times: l.Times, Told: l.Told}
		}
		all = append(all, l)
	}
	return all, next
}

// removedMachines returns the machines that have a row, and that keepone does not watch any more. Their VMs may still be
// down.
func (r *recorder) removedMachines(s *core.State, watched []hoststate.Machine) []hoststate.Machine {
	var removed []hoststate.Machine
	for _, key := range slices.Sorted(maps.Keys(s.Rows(opennebula.Losses.Name))) {
		name, isOwn := strings.CutPrefix(key, opennebula.LossKey(r.Service, ""))
		isWatched := slices.ContainsFunc(watched, func(m hoststate.Machine) bool { return string(m.Name) == name })
		if isOwn && !isWatched {
			removed = append(removed, hoststate.Machine{Name: core.NodeName(name)})
		}
	}
	return removed
}

// forgetRemovedMachines removes the finished losses of machines that have left the cluster document, because they would fill
// the table.
func (r *recorder) forgetRemovedMachines(ctx context.Context, s *core.State, watched []hoststate.Machine) error {
	for _, m := range r.removedMachines(s, watched) {
		key := opennebula.LossKey(r.Service, m.Name)
		row, _ := opennebula.Losses.Get(s, key)
		if s.Spec.Machine(m.Name) != nil || row.Value.IsUnfinished() {
			continue
		}
		bounded, cancel := clock.WithTimeout(ctx, storeTimeout)
		_, err := r.Cluster.Propose(bounded, opennebula.Losses.Remove(s, key))
		cancel()
		if err != nil {
			return fmt.Errorf("remove the loss of %s: %w", m.Name, err)
		}
	}
	return nil
}

// isNewIncident reports whether the machine's newest proof or boot shows that its VMs have stopped. While the machine is
// silent, a proof or boot from before its last heartbeat does not.
func (l *loss) isNewIncident() bool {
	if l.machine.State != hoststate.Off && l.machine.State != hoststate.Up {
		return false
	}
	isOnlySilent := l.Open && l.Down == 0
	return !isOnlySilent || l.machine.Down > l.Times.Heard
}

// isSilentLoss reports whether a machine without a proof has to be handled as a loss. The leader proves a node off
// automatically, but a standalone host only on request.
func isSilentLoss(m hoststate.Machine, after time.Duration) bool {
	if m.State != hoststate.Silent {
		return false
	}
	return m.Silent >= after || (m.BMC.Off && !m.IsNode)
}

// isSwitchedOnAgain reports whether a machine was powered on after its proof, and sends no heartbeats yet. Its VMs wait for
// its boot, which may take minutes, so the status has to name them.
func isSwitchedOnAgain(s *core.State, m hoststate.Machine) bool {
	return m.State == hoststate.Unknown && s.Refutation(core.View{}, m.Name) == core.RefutedByPower
}

// paceBeforeLoss returns the delay until the next check of a machine that does not count as lost yet.
func paceBeforeLoss(m hoststate.Machine, wentDown bool) pace {
	hasEarlyProof := m.IsNode && wentDown && m.OffAt == 0 // a proof can come before the node counts as silent
	switch {
	case m.State == hoststate.Unknown && hasEarlyProof:
		return paceBusy
	case m.State == hoststate.Unknown, m.State == hoststate.Silent: // either can become a loss without a change of State
		return paceWatch
	}
	return paceNone
}

// beginSilence records that a machine is silent. If it has also gone down since its last loss, the silence counts from
// before that, so that the boot is still a new incident when its heartbeats resume.
func (l *loss) beginSilence(wentDown bool) {
	heard := l.machine.Heard
	if wentDown {
		heard = min(heard, l.machine.Down.Add(-time.Nanosecond))
	}
	l.Loss = opennebula.Loss{Open: true, Times: opennebula.LossTimes{Heard: heard}}
}

// begin records a new proof or boot. A loss that is open continues, because its VMs are still to run again.
func (l *loss) begin(s *core.State, since core.Time) {
	m := l.machine
	if l.Return != opennebula.ReturnAgentDue { // in that step keepone may have set the host offline
		l.Return = ""
	}
	isUnfinished := l.Open && l.Down > since
	if isUnfinished && (m.State == hoststate.Up || len(l.Pending) > 0) {
		if l.Booted || m.State == hoststate.Off {
			l.Left = nil // the machine has been up, so they may have been started since
		}
		l.Down = m.Down
		l.Booted = m.State == hoststate.Up
		return
	}
	times := opennebula.LossTimes{Heard: cmp.Or(m.Heard, m.Down), Noticed: m.Down, Proven: m.Down}
	if l.Open && l.Down == 0 {
		times.Heard = l.Times.Heard
	}
	if !l.Open && m.WasCutOffAfter(max(l.Down, since)) { // maintenance mode began before any pass had seen that fence
		times.Heard = min(times.Heard, m.Fence.Heard)
	}
	for _, f := range s.Fences {
		if f.Node == m.Name && f.State == core.FenceConfirmed && f.Closed == m.Down {
			times.Noticed = f.Ordered
		}
	}
	if m.IsCutOff() {
		times.Noticed = m.Fence.Began
	}
	lastReport := opennebula.LastReport{}
	if l.Open {
		lastReport = l.Told
	}
	l.Loss = opennebula.Loss{
		Down: m.Down, Booted: m.State == hoststate.Up, Open: true, Proof: m.Proof, Times: times, Told: lastReport,
		Pending: l.remaining.VMs, Return: l.Return,
	}
	l.remaining = opennebula.Remaining{}
}

// close marks the loss as over. The VMs that are still down remain, until they run or are deleted.
func (l *loss) close() {
	if len(l.Pending) > 0 {
		l.remaining = opennebula.Remaining{Down: l.Down, VMs: l.Pending, Waits: l.Waits}
	}
	l.Open = false
	l.Pending = nil
	l.Waits = nil
	l.Return = ""
}

// row returns what is stored of the loss.
func (l *loss) row() opennebula.Loss {
	row := l.Loss
	row.Remaining = l.remaining
	return row
}

const (
	// tellEvery is the least time between two events about a loss that continues.
	tellEvery = time.Minute
	// bootTime is how long libvirt and sshd may need to respond after the boot of their host.
	bootTime = time.Minute
)

// nextReport returns the current numbers of the loss, and whether an event has to report them now.
func (l *loss) nextReport(now core.Time) (opennebula.LastReport, bool) {
	row := l.row()
	running, waiting := row.Counts()
	is := opennebula.LastReport{At: now, Running: running, Down: len(row.DownVMs()), Obstacle: l.Obstacle != "", MayPass: l.MayPass}
	was := l.Told
	was.At = now
	isNewCount := is.Down != was.Down || is.Running != was.Running
	// A VM that is tried again keeps the cause that was reported.
	is.Unexplained = !is.Obstacle && waiting < is.Down && (was.Unexplained || isNewCount)
	hasJustBooted := l.Open && l.machine.State == hoststate.Up && now.Sub(l.Down) < bootTime
	isBeingReadAgain := l.machine.State == hoststate.Unknown && l.machine.OffAt != 0 // as after each change of the holder
	switch {
	case is == was:
		return is, false
	case !is.Obstacle && l.Down == 0:
		return is, false
	case !is.Obstacle && is.Down == 0: // VMs run again, or a problem is over that an event has reported
		return is, running > 0 || was.Down > 0 || was.Obstacle
	case !is.Obstacle && row.WaitsOnlyForOrder(): // its owners want that
		return is, false
	case hasJustBooted, isBeingReadAgain, l.Told.At != 0 && now.Sub(l.Told.At) < tellEvery:
		return is, false
	}
	return is, is.Down == waiting || is.Obstacle || l.IsSlow(now)
}

// storeTimeout limits the commit of a row.
const storeTimeout = 5 * time.Second

// store commits the row if it has changed. The commit is refused if another holder has changed the row since state.
func (r *recorder) store(ctx context.Context, state *core.State, s *decide.Inventory, l *loss) error {
	name := l.machine.Name
	key := opennebula.LossKey(r.Service, name)
	report, isDue := l.nextReport(r.Cluster.Now())
	hasNotPassed := l.Told.MayPass && report.Obstacle && !report.MayPass
	if isDue {
		l.Told = report
	}
	c, err := opennebula.Losses.Put(state, key, l.row())
	if err != nil || c.Value == state.Rows(opennebula.Losses.Name)[key].Value {
		return err
	}
	c.Service = r.Service
	switch {
	case l.allClear:
		c.EventKind = core.EventVMs
		c.Node = name
		c.Reason = fmt.Sprintf("%s is heard again without a reboot, and its VMs were not touched", name)
		c.Facts = history.VMsUntouched.Facts()
	case isDue:
		c.EventKind = core.EventVMs
		c.Node = name
		c.Proof = l.Proof
		c.Reason = l.row().Reason(name)
		if hasNotPassed {
			c.Reason = core.Truncate(terminal.WithFullStop(c.Reason)+" This has not passed by itself", core.MaxText)
		}
		c.Facts = l.row().Facts(name)
		c.Facts.Affected = ifStorable(state, r.started.affectedBy(s, l.row()))
		c.Phases = l.Times.Phases()
	}
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if _, err := r.Cluster.Propose(ctx, c); err != nil {
		return fmt.Errorf("store the loss of %s: %w", name, err)
	}
	return nil
}
