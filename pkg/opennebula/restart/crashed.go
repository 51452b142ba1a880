package restart

import (
	"context"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file reads and stores the row of the VMs that have crashed.

func isSameCrash(a, b opennebula.Crash) bool {
	return a.VM == b.VM && a.Machine == b.Machine && a.At.Equal(b.At)
}

func containsCrash(crashes []opennebula.Crash, crash opennebula.Crash) bool {
	return slices.ContainsFunc(crashes, func(other opennebula.Crash) bool { return isSameCrash(crash, other) })
}

// readCrashes compares the machines' lists with the stored crashes.
func (w *crashWatcher) readCrashes(state *core.State, machines []hoststate.Machine) decide.CrashSet {
	setup, restarts := opennebula.Restarts(state, w.Service)
	if !restarts || setup.CrashesSince.IsZero() {
		return decide.CrashSet{}
	}
	set := decide.CrashSet{
		Crashed: opennebula.CrashedOf(state, w.Service), Readings: map[core.NodeName]decide.CrashReading{},
		Restarts: !state.Spec.Service(w.Service).Guests.NoCrashRestart,
	}
	for _, m := range machines {
		set.Readings[m.Name] = w.crashWatch.reading(m.Name)
		for _, listed := range set.Readings[m.Name].Crashes {
			crash := opennebula.Crash{VM: listed.VM, Machine: m.Name, At: listed.At, LacksMemory: listed.LacksMemory, Fault: listed.Fault}
			isKnown := containsCrash(set.Down, crash) || containsCrash(set.Closed, crash)
			if listed.Since == libvirt.StillDown && listed.At.After(setup.CrashesSince) && !isKnown {
				set.Fresh = append(set.Fresh, crash)
			}
			if listed.Since == libvirt.Survived && !isKnown && mayReportFaults(set.Closed, w.Cluster.Now()) {
				set.Survived = append(set.Survived, crash)
			}
		}
	}
	return set
}

// storeCrashed closes the crashes that need nothing more, reports them, and enters why the other VMs wait. It returns how soon
// the next pass is needed.
func (r *recorder) storeCrashed(ctx context.Context, state *core.State, s *decide.Inventory, p decide.Plan) (pace, error) {
	if s.Crashes.Readings == nil {
		return paceNone, nil
	}
	row := opennebula.Crashed{Closed: s.Crashes.Closed}
	var reported []opennebula.Crash
	next := paceNone
	for _, crash := range s.Crashes.Down {
		decided, isPlanned := p[crash.VM]
		if isPlanned && !decided.IsOver() && !s.Stopped.Has(crash.VM) {
			crash.Restarted = crash.Restarted || decided.Command.Starts()
			row.Down = append(row.Down, crash)
			next = max(next, paceOf(decided))
			continue
		}
		row.Closed = append(row.Closed, opennebula.Crash{VM: crash.VM, Machine: crash.Machine, At: crash.At})
		isRestarted := crash.Restarted && decided.Outcome == decide.RunsAgain
		if isRestarted {
			r.restarted = append(r.restarted, crash.VM)
		}
		// From the last permitted restart on, the problem in the status reports the VM, so that it can't fill the history.
		isNews := isRestarted && s.Restarts[crash.VM]+1 < decide.MaxRestarts
		if isNews || (!s.Crashes.Restarts && !s.Details[crash.VM].Needs.NoRestart) {
			reported = append(reported, crash)
		}
	}
	if len(s.Crashes.Fresh) > 0 {
		next = max(next, paceWatch)
	}
	row.Closed = slices.DeleteFunc(row.Closed, func(c opennebula.Crash) bool { return isForgotten(s, c) })
	row.Waits = waitsOf(s, p, row.DownVMs())
	report := crashReport(s, reported)
	if report != nil && s.Crashes.Restarts {
		report.Facts.Affected = ifStorable(state, restartedAfter(s, reported))
	}
	if report == nil {
		report = faultReport(s.Crashes.Survived)
		row.Closed = append(row.Closed, closedFaults(s.Crashes.Survived, s.At)...)
	} else if len(s.Crashes.Survived) > 0 { // a command has room for one event
		next = max(next, paceWatch)
	}
	return next, r.commitCrashed(ctx, state, row, report)
}

func paceOf(d decide.Decision) pace {
	if d.IsBusy() && !d.IsWatched {
		return paceBusy
	}
	return paceWatch
}

// isForgotten reports whether the machine of a closed crash will not list the VM as down for that crash again.
func isForgotten(s *decide.Inventory, crash opennebula.Crash) bool {
	reading := s.Crashes.Readings[crash.Machine]
	if crash.Fault != "" {
		isListed := slices.ContainsFunc(reading.Crashes, func(c libvirt.Crash) bool { return c.VM == crash.VM && c.At.Equal(crash.At) })
		return !isListed && s.At.Sub(crash.Noticed) > libvirt.FaultValid
	}
	if s.Now.Sub(reading.AskedAt) > decide.CrashesValid {
		return s.Now.Sub(crash.At) > 2*libvirt.CrashValid
	}
	listed := reading.Of(crash.VM)
	return !listed.At.Equal(crash.At) || listed.Since == libvirt.Ended
}

// crashReport returns the event about crashes, or nil if there are none.
func crashReport(s *decide.Inventory, crashes []opennebula.Crash) *core.Event {
	if len(crashes) == 0 {
		return nil
	}
	headline := fmt.Sprintf("%s crashed on %s", opennebula.NameCrashes(crashes), nameMachines(crashes))
	them := "them"
	if len(crashes) == 1 {
		them = "it"
	}
	if crashes[0].LacksMemory {
		headline += " for lack of memory"
	}
	if !slices.ContainsFunc(crashes, func(c opennebula.Crash) bool { return c.Fault != libvirt.GuestPanic }) {
		headline += " after a panic of the guest"
	}
	if s.Crashes.Restarts {
		headline += ", and keepone has restarted " + them
	} else {
		headline += ", and keepone leaves " + them + " off because of restart_crashed = false"
	}
	return crashEvent(headline, crashes[0])
}

func nameMachines(crashes []opennebula.Crash) string {
	var machines []string
	for _, crash := range crashes {
		machines = append(machines, string(crash.Machine))
	}
	slices.SortFunc(machines, terminal.CompareNames)
	return terminal.Names(slices.Compact(machines), "and")
}

func crashEvent(headline string, first opennebula.Crash) *core.Event {
	facts := history.VMsCrashed.Facts()
	facts.Summary = core.Truncate(terminal.Printable(headline), core.MaxText/2)
	facts.Detail = opennebula.CrashAdvice(first)
	return &core.Event{Kind: core.EventCrash, Reason: facts.Summary, Facts: facts}
}

func (r *recorder) commitCrashed(ctx context.Context, state *core.State, row opennebula.Crashed, report *core.Event) error {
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
func (snd *sender) cutOffCrashed(ctx context.Context, state *core.State, s *decide.Inventory, p decide.Plan) {
	for _, h := range s.Hosts {
		var due []int
		for _, crash := range s.Crashes.Down {
			isThere := crash.Machine == h.Machine.Name && s.Details[crash.VM].Last().HostID == h.ID
			if isThere && p[crash.VM].Command.Starts() && !snd.vms[crash.VM].Cut {
				due = append(due, crash.VM)
				snd.vms[crash.VM].Cut = true
			}
		}
		if len(due) == 0 {
			continue
		}
		if err := snd.cutOffClients(ctx, state, s, h, due); err != nil {
			snd.Log.Warn("the first write of restarted VMs may wait for 30 s", "service", string(snd.Service), "host", h.Name, "err", err)
		}
	}
}
