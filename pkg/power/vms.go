package power

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file contains the steps stop-guests and start-guests. Package opennebula does their work: it records the VMs in
// opennebula.StoppedVMs and shuts them down, and the holder of the front-end starts them once that row is due.

const (
	defaultVMsTimeout = 2 * time.Minute  // without [power]
	hardOffTimeout    = 20 * time.Second // for the VMs that have not shut down
	// waitingVMsTime is how long the start waits for VMs that can't start, such as those of a host that is still
	// booting. They are also started after the step has finished.
	waitingVMsTime = 30 * time.Second
)

// guestsLimit returns how long the VMs may take to shut down.
func guestsLimit(state *core.State) time.Duration {
	if state.Spec.Power == nil {
		return defaultVMsTimeout
	}
	return state.Spec.Power.GuestsLimit
}

// stopVMsTimeout returns the timeout of the step stop-guests.
func stopVMsTimeout(state *core.State) time.Duration { return guestsLimit(state) + hardOffTimeout }

func hasFrontEnd(state *core.State) bool {
	return slices.ContainsFunc(state.Spec.Services, core.ServiceSpec.IsFrontEnd)
}

func powerRowOf(state *core.State) opennebula.RowVersion {
	name := plan.PowerTable.Name
	return opennebula.RowVersion{Table: name, Key: plan.Key, Version: state.Rows(name)[plan.Key].Version}
}

// racesBattery reports whether a shutdown has to finish before a battery is empty. Only then may a guest lose its power (I10).
// A low battery replaces a drill by a real shutdown.
func racesBattery(p poll) bool {
	isOnBattery := len(p.row.UPSes) > 0
	return p.shutdown.By == "" || (isOnBattery && !p.shutdown.Drill)
}

// stopVMs is the step stop-guests. On mains power it cancels the shutdown if a VM may still run after guests_limit.
func (s *Controller) stopVMs(ctx context.Context, p poll) step.Result {
	if !hasFrontEnd(p.state) {
		return step.Done()
	}
	isOverdue := p.elapsed > guestsLimit(p.state)
	found, err := s.stopRound(ctx, p, isOverdue && racesBattery(p))
	result := step.WaitFor(err)
	if err == nil {
		result = awaitVMs(p, found)
	}
	switch {
	case result.IsDone():
		addNotes(p.shutdown, stopNotes(found)...)
	case isOverdue && !racesBattery(p):
		cancelShutdown(p, cancelNote(found, result.Reason))
		return step.Record()
	}
	return result
}

// stopRound sends the requests that are due. With hard, it powers off the VMs that have ignored theirs.
func (s *Controller) stopRound(ctx context.Context, p poll, hard bool) (opennebula.Stopping, error) {
	if err := s.moveVMsIntoTable(ctx, p.shutdown); err != nil {
		return opennebula.Stopping{}, err
	}
	round := opennebula.StopVMs{Began: p.shutdown.Since, Hard: hard, Basis: powerRowOf(p.state)}
	found, err := step.Call[opennebula.Stopping](ctx, s.Daemon, opennebula.MethodStopVMs, round)
	if err != nil {
		return opennebula.Stopping{}, err
	}
	state := s.Cluster.State()
	copyStopped(&state, p.shutdown)
	return found, nil
}

// awaitVMs returns what the shutdown waits for after a round.
func awaitVMs(p poll, found opennebula.Stopping) step.Result {
	switch {
	case len(found.Running) > 0:
		return step.Wait("%s", leftVMsText(found.Running))
	case len(found.AwaitedFrontEnds) > 0:
		return step.Wait("waiting until %s responds, because only the front-end reaches the standalone hosts", found.AwaitedFrontEnds[0])
	case len(found.AwaitedHosts) > 0:
		return step.Wait("libvirt on %s does not respond", found.AwaitedHosts[0])
	case racesBattery(p) || p.shutdown.Drill:
		return step.Done()
	}
	// I10: the VMs that got no request would lose their power with their node.
	if len(found.WithTPM) > 0 {
		return step.Wait("only the front-end can shut down %s with its TPM", vmsText(found.WithTPM))
	}
	for _, host := range found.SilentHosts {
		if node, _ := opennebula.MachineOf(p.state, host); p.view.Nodes[node].Live == core.LiveOnline {
			return step.Wait("libvirt on %s does not respond", host)
		}
	}
	return step.Done()
}

// cancelNote returns why a shutdown is cancelled, and what the operator can do.
func cancelNote(found opennebula.Stopping, waitsFor string) string {
	if len(found.Running) == 0 {
		return "Some VMs may still run after guests_limit: " + waitsFor
	}
	return "Still running after guests_limit: " + vmsText(found.Running) + ". On mains power keepone forces no guest off. " +
		"Stop such a VM yourself or raise guests_limit, and repeat the command. If its guest shuts down later, start it with `onevm resume`"
}

// cancelShutdown undoes a shutdown that has stopped nothing but VMs.
func cancelShutdown(p poll, note string) {
	p.shutdown.Cancelled = true
	p.shutdown.Hosts = nil // none has lost its power
	addNotes(p.shutdown, note)
	beginStep(p.shutdown, plan.StepServices, p.now)
}

// copyStopped copies the recorded VMs into the shutdown, for its report.
func copyStopped(state *core.State, o *plan.Shutdown) {
	for _, service := range state.ServiceNames() {
		vms := opennebula.StoppedOf(state, service).All()
		if len(vms) == 0 {
			continue
		}
		if o.Guests == nil {
			o.Guests = map[core.ServiceName][]int{}
		}
		o.Guests[service] = opennebula.SortedSet(append(vms, o.Guests[service]...))
		o.GuestsInTable = true
	}
}

// stopNotes returns the report's notes about the VMs that were not shut down cleanly.
func stopNotes(found opennebula.Stopping) []string {
	var notes []string
	for _, service := range found.AbsentFrontEnds {
		notes = append(notes, fmt.Sprintf("The front-end %s did not respond, so only the VMs on the nodes were shut down", service))
	}
	if len(found.SilentHosts) > 0 {
		hosts := core.Truncate(terminal.Names(found.SilentHosts, "and"), step.MaxReason)
		notes = append(notes, fmt.Sprintf("The VMs on %s were not shut down, because libvirt did not respond there", hosts))
	}
	if len(found.WithTPM) > 0 {
		notes = append(notes, "Not shut down, because only OpenNebula can save the state of a TPM: "+vmsText(found.WithTPM))
	}
	if len(found.PoweredOff) > 0 {
		notes = append(notes, "Powered off, because the guest did not shut down within guests_limit: "+vmsText(found.PoweredOff))
	}
	return notes
}

// addNotes adds the notes that the shutdown does not contain yet.
func addNotes(o *plan.Shutdown, notes ...string) {
	for _, note := range notes {
		if !slices.Contains(o.Notes, note) {
			o.Notes = append(o.Notes, note)
		}
	}
}

func leftVMsText(vms []int) string { return step.LeftText(len(vms), fmt.Sprintf("VM %d", vms[0])) }

// vmsText returns a text such as "VM 4, 7, 9, 12, 13 and 3 more".
func vmsText(vms []int) string {
	const most = 5
	var ids []string
	for _, vm := range vms[:min(len(vms), most)] {
		ids = append(ids, fmt.Sprint(vm))
	}
	text := "VM " + strings.Join(ids, ", ")
	if len(vms) > most {
		text += fmt.Sprintf(" and %d more", len(vms)-most)
	}
	return text
}

// startVMs is the step start-guests. It makes the stopped VMs due, and waits for those that can start.
func (s *Controller) startVMs(ctx context.Context, p poll) step.Result {
	if isBeforeTable(p.shutdown) {
		if err := s.moveVMsIntoTable(ctx, p.shutdown); err != nil {
			return step.WaitFor(err)
		}
		return step.Record()
	}
	if hasHeldVMs(p.state) {
		if err := s.releaseVMs(ctx, p.state); err != nil {
			return step.WaitFor(err)
		}
		return step.Wait("the start has been requested")
	}
	var notes []string
	for _, service := range p.state.ServiceNames() {
		stopped := opennebula.StoppedOf(p.state, service)
		starting := stopped.Starting()
		switch {
		case stopped.IsEmpty():
		case p.state.Services[service].Stopped:
			notes = append(notes, fmt.Sprintf("The VMs start when you start the front-end: `keepone service start %s`", service))
		case p.state.Maintenance.On:
			notes = append(notes, "The VMs start when maintenance mode ends")
		case len(starting) > 0 && p.state.Services[service].TurnedBack.Pending():
			text := fmt.Sprintf("no VM is started until OpenNebula's database agrees with the hosts. `keepone opennebula reconcile %s` shows the differences", service)
			if p.elapsed < waitingVMsTime {
				return step.Wait("%s", text)
			}
			// The comparison may need an operator, whom the status tells to wait for as long as this step lasts.
			notes = append(notes, terminal.Capitalize(text))
		case len(starting) > 0:
			return step.Wait("%s", leftVMsText(starting))
		case p.elapsed < waitingVMsTime:
			return step.Wait("%s", core.Truncate(stopped.Waits[0].Text(), step.MaxReason))
		default:
			notes = append(notes, fmt.Sprintf("Not started yet: %s. `keepone status` shows why", vmsText(stopped.All())))
		}
	}
	addNotes(p.shutdown, notes...)
	return step.Done()
}

// hasHeldVMs reports whether keepone has shut down VMs that are not due yet.
func hasHeldVMs(state *core.State) bool {
	for _, row := range opennebula.StoppedVMs.All(state) {
		if row.Value.Due == 0 && !row.Value.IsEmpty() {
			return true
		}
	}
	return false
}

// releaseVMs makes the stopped VMs due. The commit is refused if a shutdown has added a VM since state.
func (s *Controller) releaseVMs(ctx context.Context, state *core.State) error {
	for _, service := range state.ServiceNames() {
		stopped := opennebula.StoppedOf(state, service)
		if stopped.Due != 0 || stopped.IsEmpty() {
			continue
		}
		stopped.Due = s.Cluster.Now()
		stopped.Until = stopped.Due.Add(guestsLimit(state))
		command, err := opennebula.StoppedVMs.Put(state, string(service), stopped)
		if err == nil {
			err = s.Commit(ctx, command)
		}
		if err != nil {
			return fmt.Errorf("request the start of the VMs of %s: %w", service, err)
		}
	}
	return nil
}
