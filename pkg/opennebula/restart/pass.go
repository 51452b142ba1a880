package restart

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/internal/power"
)

// loss is the row of a machine during one pass.
type loss struct {
	opennebula.Loss
	machine  power.Machine
	host     *host // nil: it is no host of OpenNebula
	allClear bool  // an event has said that it is silent, and now it is heard
}

// pass does what can be done now about every lost machine.
func (r *Restarter) pass(ctx context.Context) (pace, error) {
	state, _ := r.Cluster.Watch()
	if !r.mayAct(&state) {
		return paceNone, nil
	}
	view, err := r.Cluster.LeaderView(ctx) // I3: only a leader knows whether a machine is heard again
	if err != nil {
		return paceWatch, err
	}
	state, _ = r.Cluster.Watch()
	machines := r.powerReader().Machines(ctx, &state, view)
	losses, next := r.losses(&state, machines)
	if len(losses) == 0 && r.swept {
		return next, nil
	}
	s, err := r.read(ctx, &state, machines)
	if err != nil {
		return paceWatch, err
	}
	for _, l := range losses {
		if l.host = s.hostOf(l.machine.Name); l.Down != 0 && l.Times.Answered == 0 {
			l.Times.Answered = s.at
		}
	}
	if err := errors.Join(r.disable(ctx, losses), r.sweep(ctx, &state, s, losses)); err != nil {
		return paceWatch, err
	}
	p, err := r.decide(ctx, &state, s, losses)
	if err != nil {
		return paceWatch, err
	}
	for _, l := range losses {
		next = max(next, r.update(ctx, &state, s, l, p))
		if err := r.store(ctx, &state, l); err != nil { // a command may erase why a VM is to run again
			return paceWatch, err
		}
	}
	return next, r.carryOut(ctx, &state, s, losses, p)
}

// mayAct reports whether OpenNebula's state may be trusted, and keepone may change it.
func (r *Restarter) mayAct(s *core.State) bool {
	// I3: a volume that was turned back may have a VM on another host than the one that runs it.
	return r.holds(s) && !s.Maintenance.On && !s.Services[r.Service].TurnedBack.Pending()
}

// losses returns the machines that are lost, or that are not back in OpenNebula yet.
func (r *Restarter) losses(s *core.State, machines []power.Machine) (all []*loss, next pace) {
	setup, _ := opennebula.Restarts(s, r.Service)
	// After a turn of the volume, OpenNebula does not know what has become of the VMs of earlier losses.
	since := max(setup.Since, s.Services[r.Service].TurnedBack.At)
	after := s.Spec.Service(r.Service).Guests.WithDefaults().After
	for _, m := range machines {
		row, _ := opennebula.Losses.Get(s, opennebula.LossKey(r.Service, m.Name))
		l := &loss{Loss: row.Value, machine: m}
		switch isDown := m.State == power.Off || m.State == power.Up; {
		case isDown && m.Down > max(since, l.Down) && (l.Down != 0 || !l.Open || m.Down > l.Times.Heard):
			l.begin(s, since)
		case l.Open && l.Down != 0 && l.Down <= since:
			l.Loss = opennebula.Loss{Down: l.Down}
		case l.Open:
		case m.State == power.Silent && (m.Silent >= after || m.BMC.Off && !m.IsNode):
			l.Loss = opennebula.Loss{Open: true, Times: opennebula.LossTimes{Heard: m.Heard}}
		case m.State == power.Unknown && m.Down > max(since, l.Down) && m.IsNode && m.OffAt == 0:
			next = paceBusy // a proof can come before the node counts as silent
			continue
		case m.State == power.Silent || m.State == power.Unknown && m.Down > max(since, l.Down):
			next = max(next, paceWatch)
			continue
		default:
			continue
		}
		all = append(all, l)
	}
	return all, next
}

// begin records a new proof or boot. A loss that is open goes on, because its VMs are still to run again.
func (l *loss) begin(s *core.State, since core.Time) {
	m := l.machine
	if l.Open && l.Down > since && (m.State == power.Up || len(l.Pending) > 0) {
		if l.Down = m.Down; m.State == power.Off {
			l.Left = nil // they may have been started since
		}
		return
	}
	times := opennebula.LossTimes{Heard: cmp.Or(m.Heard, m.Down), Noticed: m.Down, Proven: m.Down}
	if l.Open && l.Down == 0 {
		times.Heard = l.Times.Heard
	}
	for _, f := range s.Fences {
		if f.Node == m.Name && f.State == core.FenceConfirmed && f.Closed == m.Down {
			times.Noticed = f.Ordered
		}
	}
	told := opennebula.Told{}
	if l.Open {
		told = l.Told
	}
	l.Loss = opennebula.Loss{Down: m.Down, Open: true, Proof: m.Proof, Times: times, Told: told}
}

// disable disables every host that is off, before any VM moves: OpenNebula would place VMs there. The mark comes
// first, because keepone enables only what it has disabled.
func (r *Restarter) disable(ctx context.Context, losses []*loss) error {
	for _, l := range losses {
		h := l.host
		if !l.Open || h == nil || !h.isOff() || h.State == oned.HostDisabled || h.State == oned.HostOffline {
			continue
		}
		if err := r.Cloud.MarkLost(ctx, h.ID, true); err != nil {
			return err
		}
		if err := r.Cloud.SetHost(ctx, h.ID, oned.DisableHost); err != nil {
			return err
		}
		h.State, h.Lost = oned.HostDisabled, true
		r.Log.Info("disabled a lost host in OpenNebula", "service", string(r.Service), "host", h.Name)
	}
	return nil
}

// sweep enables hosts that are marked as lost without an open loss. An earlier state of the volume may have them.
func (r *Restarter) sweep(ctx context.Context, state *core.State, s *survey, losses []*loss) error {
	left := false
	for _, h := range s.hosts {
		switch open := slices.ContainsFunc(losses, func(l *loss) bool { return l.Open && l.host == h }); {
		case !h.Lost || open:
		case h.machine.State != power.Up:
			left = left || h.machine.Name != ""
		default:
			if err := r.enable(ctx, state, h); err != nil {
				return err
			}
		}
	}
	r.swept = !left
	return nil
}

// enable lets OpenNebula use a host again that keepone has disabled. `keepone undrain` does that for a drained node.
func (r *Restarter) enable(ctx context.Context, state *core.State, h *host) (err error) {
	switch {
	case !h.Lost:
		return nil
	case h.State != oned.HostDisabled: // enabling any other one would make it wait for its next full report
	case state.Nodes[h.machine.Name].Standby:
		err = r.Cloud.MarkDrained(ctx, h.ID, true)
	default:
		err = r.Cloud.SetHost(ctx, h.ID, oned.EnableHost)
		r.Log.Info("enabled a host in OpenNebula that is back", "service", string(r.Service), "host", h.Name, "err", err)
	}
	if err != nil {
		return err
	}
	return r.Cloud.MarkLost(ctx, h.ID, false)
}

// decide returns the verdicts about the VMs of all losses. It asks the hosts only if something depends on that.
func (r *Restarter) decide(ctx context.Context, state *core.State, s *survey, losses []*loss) (plan, error) {
	losses = slices.DeleteFunc(slices.Clone(losses), func(l *loss) bool { return !l.Open || l.Down == 0 || l.host == nil })
	if err := r.readDetails(ctx, s, func(vm oned.VM) bool {
		return slices.ContainsFunc(losses, func(l *loss) bool { return l.concerns(vm) })
	}); err != nil {
		return nil, err
	}
	p := r.planFor(state, s, losses)
	fresh := map[int]bool{}
	for _, l := range losses {
		fresh[l.host.ID] = l.host.isUp()
	}
	needed := slices.Contains(slices.Collect(maps.Values(fresh)), true)
	for vm, v := range p {
		needed = needed || v.unsure || v.order != "" && (v.order != orderLose || v.fate != fateLeft)
		if v.unsure {
			fresh[s.details[vm].Last().HostID], fresh[previous(s.details[vm]).HostID] = true, true
		}
	}
	if !needed {
		return p, nil
	}
	var testing clock.Group
	if slices.ContainsFunc(slices.Collect(maps.Values(p)), func(v verdict) bool { return v.moves }) {
		testing.Go(ctx, func(ctx context.Context) { r.testLogins(ctx, s) })
	}
	r.ask(ctx, s, fresh)
	testing.Wait()
	return r.planFor(state, s, losses), nil
}

// concerns reports whether the details of a VM are needed for the loss.
func (l *loss) concerns(vm oned.VM) bool {
	name := oned.StateName(vm.State, vm.LCM)
	switch {
	case slices.Contains(l.Pending, vm.ID), name == "MIGRATE", name == "SAVE_MIGRATE":
		return true
	case vm.HostID != l.host.ID:
		return false
	}
	return vm.State == oned.StateActive || vm.State == oned.StatePoweroff && vm.Action == oned.ActionMonitor
}

// planFor adds the VMs that were hit to their losses, and returns what to do with each.
func (r *Restarter) planFor(state *core.State, s *survey, losses []*loss) plan {
	p := plan{}
	for _, l := range losses {
		for vm, d := range s.details {
			isLeft := slices.Contains(l.Left, vm)
			switch {
			case !slices.Contains(l.Pending, vm) && !s.isHit(vm, d, l.host, l.Times.Heard):
			case isLeft && phaseOf(d) != phaseFirst:
				p[vm] = judged{survey: s, id: vm, d: d, memory: *r.remember(s, vm), on: s.host(d.Last().HostID)}.leave(phaseOf(d))
			default:
				p[vm] = s.judge(vm, *r.remember(s, vm))
				if !isLeft && !slices.Contains(l.Pending, vm) {
					l.Pending = append(l.Pending, vm)
				}
			}
		}
		slices.Sort(l.Pending)
	}
	s.place(p, r.vms, state.Spec.Service(r.Service).Guests.WithDefaults().StartsPerHost)
	return p
}

// remember returns the memory of a VM, with the time since which it is in its state.
func (r *Restarter) remember(s *survey, vm int) *vmMemory {
	d, m := s.details[vm], r.vms[vm]
	if m == nil {
		m = &vmMemory{refused: map[int]refusal{}}
		r.vms[vm] = m
	}
	if state := fmt.Sprint(stateOf(d), d.Last().HostID); m.state != state {
		m.state, m.since = state, s.now
	}
	return m
}

// update enters the verdicts into a loss, and closes it if its machine is back and nothing is left to do.
func (r *Restarter) update(ctx context.Context, state *core.State, s *survey, l *loss, p plan) pace {
	l.Obstacle, l.Advice = "", ""
	switch {
	case !l.Open:
		return paceNone
	case l.Down == 0:
		return r.updateSilent(ctx, state, s, l)
	case l.host == nil:
		l.Loss = opennebula.Loss{Down: l.Down}
		return paceNone
	}
	working := r.enter(s, l, p)
	if l.machine.State == power.Silent {
		r.fenceIfDue(ctx, state, s, l)
	}
	switch {
	case working:
		return paceBusy
	case !l.host.isUp() && len(l.Pending) == 0 && l.machine.State == power.Off:
		return paceNone
	case !l.host.isUp():
		return paceWatch
	}
	if l.Obstacle, l.Advice = s.unfit(l.host); l.Obstacle != "" {
		return paceWatch
	}
	if err := r.enable(ctx, state, l.host); err != nil {
		l.Obstacle = "OpenNebula does not enable it: " + core.Truncate(err.Error(), maxReason)
		return paceWatch
	}
	for _, vm := range l.Pending { // an operator has to start them
		delete(r.vms, vm)
	}
	l.Open, l.Left = false, nil
	return paceNone
}

// enter moves the VMs that run again or are left out of Pending. It reports whether any is about to start.
func (r *Restarter) enter(s *survey, l *loss, p plan) (working bool) {
	running := map[string][]int{}
	for name, vms := range l.Running { // a VM may have been lost a second time
		if vms = slices.DeleteFunc(slices.Clone(vms), func(vm int) bool { return slices.Contains(l.Pending, vm) }); len(vms) > 0 {
			running[name] = vms
		}
	}
	l.Pending = slices.DeleteFunc(l.Pending, func(vm int) bool {
		v, exists := p[vm]
		switch {
		case exists && v.fate == fateRunning:
			name := s.details[vm].Last().Host
			running[name], l.Times.Ran = append(running[name], vm), r.Cluster.Now()
		case exists && v.fate == fateLeft:
			l.Left, working = append(l.Left, vm), working || v.order != ""
		case exists:
			working = working || v.fate == fateWorking || v.order != ""
			return false
		}
		delete(r.vms, vm)
		return true
	})
	l.Running, l.Waits = running, s.waitsOf(p, l.Pending)
	return working
}

// unfit returns why a host that is back can't be used yet, and what to do.
func (s *survey) unfit(h *host) (obstacle, advice string) {
	if h.domains == nil {
		return fmt.Sprintf("libvirt on %s does not answer: %s", h.Name, h.failure), "Start it there: `systemctl start libvirtd`"
	}
	for _, vm := range s.vms {
		name := oned.StateName(vm.State, vm.LCM)
		if h.Lost && h.domains.Has(vm.ID) && vm.HostID != h.ID && name != "MIGRATE" && name != "SAVE_MIGRATE" {
			return fmt.Sprintf("VM %s runs on %s, and OpenNebula has it on %s", core.Truncate(vm.Name, maxReason), h.Name, cmp.Or(vm.Host, "no host")),
				fmt.Sprintf("Two copies destroy its disks. On %s run `virsh destroy one-%d`", h.Name, vm.ID)
		}
	}
	return "", ""
}

const (
	// tellEvery is the least time between two events about a loss that goes on.
	tellEvery = time.Minute
	// bootTime is how long libvirt may need to answer after the boot of its host.
	bootTime = time.Minute
)

// news reports whether the loss needs an event now.
func (l *loss) news(now core.Time) (opennebula.Told, bool) {
	running, waiting := l.Counts()
	is := opennebula.Told{At: now, Running: running, Down: len(l.Pending), Obstacle: l.Obstacle != ""}
	was := l.Told
	switch was.At = now; {
	case is == was, running+is.Down == 0 && !is.Obstacle, l.Down == 0 && !is.Obstacle:
		return is, false
	case is.Down == 0 && !is.Obstacle:
		return is, true
	case l.Told.At != 0 && now.Sub(l.Told.At) < tellEvery, l.Open && l.machine.State == power.Up && now.Sub(l.Down) < bootTime:
		return is, false
	}
	return is, is.Down == waiting || is.Obstacle || now.Sub(l.Times.Answered) > opennebula.SlowStart
}

// storeLimit bounds the commit of a row.
const storeLimit = 5 * time.Second

// store commits the row if it has changed. It is refused if another holder has changed it since state.
func (r *Restarter) store(ctx context.Context, state *core.State, l *loss) error {
	key := opennebula.LossKey(r.Service, l.machine.Name)
	told, tell := l.news(r.Cluster.Now())
	if tell {
		l.Told = told
	}
	c, err := opennebula.Losses.Put(state, key, l.Loss)
	if err != nil || c.Value == state.Rows(opennebula.Losses.Name)[key].Value {
		return err
	}
	if c.Service = r.Service; tell {
		c.EventKind, c.Node, c.Proof, c.Reason, c.Phases = core.EventGuests, l.machine.Name, l.Proof, l.Reason(l.machine.Name), l.Times.Phases()
	}
	if l.allClear {
		c.EventKind, c.Node, c.Reason = core.EventGuests, l.machine.Name, fmt.Sprintf("%s is heard again without a reboot, and its VMs were not touched", l.machine.Name)
	}
	ctx, cancel := clock.WithTimeout(ctx, storeLimit)
	defer cancel()
	if _, err := r.Cluster.Propose(ctx, c); err != nil {
		return fmt.Errorf("store the loss of %s: %w", l.machine.Name, err)
	}
	return nil
}
