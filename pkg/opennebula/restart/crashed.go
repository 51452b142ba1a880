package restart

import (
	"context"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file restarts the VMs of opennebula.CrashedVMs. Such a VM gets the same commands as one whose host has rebooted, with
// the same checks (I3). A loss or a shutdown that already tracks the VM takes precedence.

// crashSet contains the crashes during one pass.
type crashSet struct {
	opennebula.Crashed
	// fresh contains the crashes that a machine lists, and the row does not.
	fresh    []opennebula.Crash
	readings map[core.NodeName]crashReading
	restarts bool // otherwise crashes are only reported
}

func (set crashSet) hasWork() bool { return len(set.Down) > 0 || len(set.fresh) > 0 }

// vms returns the VMs whose details are needed.
func (set crashSet) vms() []int {
	return opennebula.Crashed{Down: slices.Concat(set.Down, set.fresh)}.DownVMs()
}

func isSameCrash(a, b opennebula.Crash) bool {
	return a.VM == b.VM && a.Machine == b.Machine && a.At.Equal(b.At)
}

func containsCrash(crashes []opennebula.Crash, crash opennebula.Crash) bool {
	return slices.ContainsFunc(crashes, func(other opennebula.Crash) bool { return isSameCrash(crash, other) })
}

// readCrashes compares the machines' lists with the stored crashes.
func (r *Restarter) readCrashes(state *core.State, machines []hoststate.Machine) crashSet {
	setup, restarts := opennebula.Restarts(state, r.Service)
	if !restarts || setup.CrashesSince.IsZero() {
		return crashSet{}
	}
	set := crashSet{
		Crashed: opennebula.CrashedOf(state, r.Service), readings: map[core.NodeName]crashReading{},
		restarts: !state.Spec.Service(r.Service).Guests.NoCrashRestart,
	}
	for _, m := range machines {
		set.readings[m.Name] = r.crashWatch.reading(m.Name)
		for _, listed := range set.readings[m.Name].crashes {
			crash := opennebula.Crash{VM: listed.VM, Machine: m.Name, At: listed.At}
			isKnown := containsCrash(set.Down, crash) || containsCrash(set.Closed, crash)
			if listed.Since == libvirt.StillDown && listed.At.After(setup.CrashesSince) && !isKnown {
				set.fresh = append(set.fresh, crash)
			}
		}
	}
	return set
}

// planCrashed adds the decisions about the crashed VMs to a plan that has those of the losses and of the stopped VMs.
func (r *Restarter) planCrashed(s *inventory, p plan) {
	isTracked := func(vm int) bool {
		decided, isPlanned := p[vm]
		return s.stopped.has(vm) || (isPlanned && decided.outcome != leftOff)
	}
	s.crashes.admit(s, isTracked)
	for _, crash := range s.crashes.Down {
		_, exists := s.Details[crash.VM]
		if _, isPlanned := p[crash.VM]; isPlanned || !exists || s.stopped.has(crash.VM) {
			continue
		}
		p[crash.VM] = s.caseOf(crash.VM, *r.trackVM(s, crash.VM)).decideCrashed(crash)
	}
}

// admit moves the fresh crashes to Down, or to Closed if the dead process was not the VM that OpenNebula knows. That is the case
// for an old copy that keepone has killed, and for a VM of another front-end.
func (set *crashSet) admit(s *inventory, isTracked func(vm int) bool) {
	var postponed []opennebula.Crash
	for _, crash := range set.fresh {
		switch {
		case !s.isListedOn(crash.VM, crash.Machine):
			set.Closed = append(set.Closed, crash)
		case isTracked(crash.VM):
			postponed = append(postponed, crash)
		default:
			crash.Name = opennebula.AddName(nil, s.nameOf(crash.VM))[0]
			crash.Noticed = s.at
			set.Down = slices.DeleteFunc(set.Down, func(earlier opennebula.Crash) bool { return earlier.VM == crash.VM })
			set.Down = append(set.Down, crash)
		}
	}
	set.fresh = postponed
}

// isListedOn reports whether OpenNebula lists a VM on a machine, or migrates it from there.
func (s *inventory) isListedOn(vm int, machine core.NodeName) bool {
	d, exists := s.Details[vm]
	h := s.hostOf(machine)
	if !exists || h == nil {
		return false
	}
	isSource := vmstate.Of(d).Phase == vmstate.Migrating && vmstate.Previous(d).HostID == h.ID
	return d.Last().HostID == h.ID || isSource
}

// decideCrashed returns what to do with a VM whose process has died.
func (c vmCase) decideCrashed(crash opennebula.Crash) decision {
	isThere := c.own.machine.Name == crash.Machine
	reading := c.crashes.readings[crash.Machine]
	newest := reading.of(c.id)
	hasEndedSince := newest.At.Equal(crash.At) && newest.Since == libvirt.Ended
	isStarting := c.state.Phase == vmstate.Booting || c.state.Phase == vmstate.Restoring
	switch {
	case !c.crashes.restarts, c.isLeftOff(), hasEndedSince:
		return decision{outcome: leftOff}
	case c.state.Phase == vmstate.PoweredOff && (!isThere || !c.isOffSinceCrash(crash)):
		return decision{outcome: leftOff}
	case c.state.HasDriver() && !isStarting && !c.own.isOff(): // unlike after a loss, the driver is alive, and fails by itself
		if c.now.Sub(c.record.since) > driverTime {
			return c.waitForOperation()
		}
		return decision{isWatched: true}
	}
	d := c.decide()
	if d.command == vmstate.None || !isThere || c.own.isOff() {
		return d
	}
	// Only a recent list shows that nobody has started and stopped the VM since its crash.
	isOutdated := c.now.Sub(reading.askedAt) > crashesValid
	mayHaveRun := newest.Since == libvirt.Started && c.own.machine.Down < crash.Noticed
	switch {
	case isOutdated && reading.failure != "":
		return waitFor(opennebula.ForOperator, "keepone can't read why it has stopped on %s: %s", c.own.Name, reading.failure)
	case isOutdated, mayHaveRun && d.command != vmstate.Succeed && d.command != vmstate.ReportRunning:
		return decision{isWatched: true}
	}
	return d
}

// isOffSinceCrash reports whether a VM is in POWEROFF because monitoring has missed it, or because keepone's start has failed.
func (c vmCase) isOffSinceCrash(crash opennebula.Crash) bool {
	last := c.details.Last()
	if vmstate.IsOlderThan(c.details, c.turned) && last.RunEnd.Before(c.turned) { // I3: that record may list other disks
		return false
	}
	return last.Action == oned.ActionMonitor || (crash.Restarted && !vmstate.WasPoweredOffByUser(c.details))
}

// storeCrashed closes the crashes that need nothing more, reports them, and enters why the other VMs wait. It returns how soon
// the next pass is needed.
func (r *Restarter) storeCrashed(ctx context.Context, state *core.State, s *inventory, p plan) (pace, error) {
	if s.crashes.readings == nil {
		return paceNone, nil
	}
	row := opennebula.Crashed{Closed: s.crashes.Closed}
	var reported []opennebula.Crash
	next := paceNone
	for _, crash := range s.crashes.Down {
		decided, isPlanned := p[crash.VM]
		isOver := decided.outcome == runsAgain || decided.outcome == leftOff
		if isPlanned && !isOver && !s.stopped.has(crash.VM) {
			crash.Restarted = crash.Restarted || decided.command.Starts()
			row.Down = append(row.Down, crash)
			next = max(next, paceOf(decided))
			continue
		}
		row.Closed = append(row.Closed, opennebula.Crash{VM: crash.VM, Machine: crash.Machine, At: crash.At})
		isRestarted := crash.Restarted && decided.outcome == runsAgain
		if isRestarted {
			s.restarted = append(s.restarted, crash.VM)
		}
		// From the last permitted restart on, the problem in the status reports the VM, so that it can't fill the history.
		isNews := isRestarted && s.restarts[crash.VM]+1 < maxRestarts
		if isNews || (!s.crashes.restarts && !s.Details[crash.VM].Needs.NoRestart) {
			reported = append(reported, crash)
		}
	}
	if len(s.crashes.fresh) > 0 {
		next = max(next, paceWatch)
	}
	row.Closed = slices.DeleteFunc(row.Closed, s.isForgotten)
	row.Waits = s.waitsOf(p, row.DownVMs())
	return next, r.commitCrashed(ctx, state, row, s.crashReport(reported))
}

func paceOf(d decision) pace {
	if d.isBusy() && !d.isWatched {
		return paceBusy
	}
	return paceWatch
}

// isForgotten reports whether the machine of a closed crash will not list the VM as down for that crash again.
func (s *inventory) isForgotten(crash opennebula.Crash) bool {
	reading := s.crashes.readings[crash.Machine]
	if s.now.Sub(reading.askedAt) > crashesValid {
		return s.now.Sub(crash.At) > 2*libvirt.CrashValid
	}
	listed := reading.of(crash.VM)
	return !listed.At.Equal(crash.At) || listed.Since == libvirt.Ended
}

// crashReport returns the event about crashes, or nil if there are none.
func (s *inventory) crashReport(crashes []opennebula.Crash) *core.Event {
	if len(crashes) == 0 {
		return nil
	}
	var machines []string
	for _, crash := range crashes {
		machines = append(machines, string(crash.Machine))
	}
	slices.SortFunc(machines, terminal.CompareNames)
	headline := fmt.Sprintf("%s crashed on %s", opennebula.NameCrashes(crashes), terminal.Names(slices.Compact(machines), "and"))
	them := "them"
	if len(crashes) == 1 {
		them = "it"
	}
	if s.crashes.restarts {
		headline += ", and keepone has restarted " + them
	} else {
		headline += ", and keepone leaves " + them + " off because of restart_crashed = false"
	}
	facts := history.VMsCrashed.Facts()
	facts.Summary = core.Truncate(terminal.Printable(headline), core.MaxText/2)
	facts.Detail = opennebula.CrashAdvice(crashes[0])
	return &core.Event{Kind: core.EventCrash, Reason: facts.Summary, Facts: facts}
}

func (r *Restarter) commitCrashed(ctx context.Context, state *core.State, row opennebula.Crashed, report *core.Event) error {
	key := string(r.Service)
	stored, hasRow := state.Rows(opennebula.CrashedVMs.Name)[key]
	command, err := opennebula.CrashedVMs.Put(state, key, row)
	isEmpty := len(row.Down)+len(row.Closed) == 0
	isUnchanged := command.Value == stored.Value || (isEmpty && !hasRow)
	if err != nil || (isUnchanged && report == nil) {
		return err
	}
	command.Service = r.Service
	if report != nil {
		command.EventKind = report.Kind
		command.Reason = report.Reason
		command.Facts = report.Facts
	}
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if _, err := r.Cluster.Propose(ctx, command); err != nil {
		return fmt.Errorf("store the VMs that have crashed: %w", err)
	}
	return nil
}

// cutOffCrashed blocklists the Ceph clients of the dead processes, whose locks would delay the first write.
func (r *Restarter) cutOffCrashed(ctx context.Context, state *core.State, s *inventory, p plan) {
	for _, h := range s.hosts {
		var due []int
		for _, crash := range s.crashes.Down {
			isThere := crash.Machine == h.machine.Name && s.Details[crash.VM].Last().HostID == h.ID
			if isThere && p[crash.VM].command.Starts() && !r.trackVM(s, crash.VM).cut {
				due = append(due, crash.VM)
				r.vms[crash.VM].cut = true
			}
		}
		if len(due) == 0 {
			continue
		}
		if err := r.cutOffClients(ctx, state, s, h, due); err != nil {
			r.Log.Warn("the first write of restarted VMs may wait for 30 s", "service", string(r.Service), "host", h.Name, "err", err)
		}
	}
}
