package opennebula

import (
	"cmp"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file decides what keepone can say about each VM now. OpenNebula's list is the oldest source, so what keepone knows about
// the VM and its host comes first. The status, `vm list`, the metrics and the web page only render the result.

// VMCondition is the present state of a VM.
type VMCondition string

// The conditions. What keepone can't see is never running.
const (
	VMRunning    VMCondition = "running"
	VMNotKnown   VMCondition = "not-known"
	VMMayBeDown  VMCondition = "may-be-down" // its host is silent
	VMRestarting VMCondition = "restarting"
	VMDown       VMCondition = "down"
	VMShutDown   VMCondition = "shut-down" // by keepone, because of an outage
	VMOff        VMCondition = "off"       // it is not meant to run
)

// IsMissed reports whether the VM should run, and does not or may not.
func (c VMCondition) IsMissed() bool { return c == VMMayBeDown || c == VMRestarting || c == VMDown }

// Sighting is a VM in a list of OpenNebula.
type Sighting struct {
	ID         int
	Host       string
	Listed     VMCondition // by its state there: running, not known, or off
	IsExcluded bool        // from restarts. false if the list does not tell
}

// VMNow is the present state of a VM, with its reason.
type VMNow struct {
	Condition VMCondition
	Host      string // in OpenNebula. After a restart it may be newer than the list
	Reason    string // why it is down or not known, or empty
	// IsRestarted means that keepone has started it after a loss that is not over yet.
	IsRestarted bool
}

// noticedWithin is how long OpenNebula may list the VMs of a host as running after its boot.
const noticedWithin = 5 * time.Minute

// Picture contains what State and the heartbeats say about the VMs of one front-end.
type Picture struct {
	state   *core.State
	service core.ServiceName
	now     core.Time

	machines map[core.NodeName]status.Condition // that send heartbeats, or are off
	ofHost   map[string]core.NodeName           // caches MachineOf
	losses   map[core.NodeName]Loss
	tracked  map[int]VMNow // the VMs that keepone is to start
	movedTo  map[int]move
	isBlind  bool // the front-end is not known to run
	// unconfirmed are the VMs whose record may be outdated since a rollback.
	unconfirmed Unconfirmed
}

// move is the restart of a VM after a loss that is not over.
type move struct {
	from core.NodeName
	to   string
}

// NewPicture returns the picture of a front-end. st needs only its services and machines.
func NewPicture(snapshot api.Snapshot, st *status.Status, service core.ServiceName) *Picture {
	p := &Picture{
		state: &snapshot.State, service: service, now: snapshot.Facts.Now, machines: map[core.NodeName]status.Condition{},
		ofHost: map[string]core.NodeName{}, losses: map[core.NodeName]Loss{}, tracked: map[int]VMNow{}, movedTo: map[int]move{},
	}
	runs := func(svc status.Service) bool {
		return svc.Name == string(service) && svc.Condition == status.ConditionRunning
	}
	p.isBlind = !snapshot.Facts.Quorum || !slices.ContainsFunc(st.Services, runs) || p.state.Services[service].TurnedBack.Pending()
	p.unconfirmed = UnconfirmedOf(p.state, service)
	for _, n := range st.Nodes {
		p.machines[core.NodeName(n.Name)] = n.Condition
	}
	for _, h := range st.Hosts {
		if h.State != status.HostNotWatched {
			p.machines[core.NodeName(h.Name)] = h.Condition
		}
	}
	p.trackStopped(StoppedOf(p.state, service))
	p.trackCrashed(CrashedOf(p.state, service))
	for _, lost := range lostHostsOf(snapshot) {
		if lost.Service == string(service) && lost.IsUnfinished() {
			p.trackLoss(lost)
		}
	}
	return p
}

func (p *Picture) track(vms []int, condition VMCondition, reason string) {
	for _, vm := range vms {
		p.tracked[vm] = VMNow{Condition: condition, Reason: reason}
	}
}

func (p *Picture) trackWaits(waits []Wait, mayRun bool) {
	for _, wait := range waits {
		condition := VMDown
		if mayRun || wait.For == ForProof {
			condition = VMMayBeDown
		}
		p.track(wait.VMs, condition, wait.Reason)
	}
}

func (p *Picture) trackStopped(stopped Stopped) {
	p.track(stopped.All(), VMShutDown, "")
	for _, wait := range stopped.Waits {
		p.track(wait.VMs, VMShutDown, wait.Reason)
	}
}

func (p *Picture) trackCrashed(crashed Crashed) {
	p.track(crashed.DownVMs(), VMRestarting, "")
	p.trackWaits(crashed.Waits, false)
}

func (p *Picture) trackLoss(lost LostHost) {
	switch {
	case lost.isOnlySilent() && lost.Obstacle != "":
		p.track(lost.DownIDs, VMMayBeDown, "keepone can't prove that "+lost.Name+" is off")
	case lost.isOnlySilent():
		p.track(lost.DownIDs, VMMayBeDown, "")
	case lost.Obstacle != "":
		p.track(lost.DownIDs, VMDown, "the recovery of "+lost.Name+" is blocked")
	default:
		p.track(lost.DownIDs, VMRestarting, "")
	}
	p.trackWaits(lost.Waits, lost.isOnlySilent())
	for host, vms := range lost.loss.Running {
		for _, vm := range vms {
			p.movedTo[vm] = move{from: core.NodeName(lost.Name), to: host}
		}
	}
}

// MachineOf returns the name of one of OpenNebula's hosts in the cluster document, or "".
func (p *Picture) MachineOf(host string) core.NodeName {
	machine, isCached := p.ofHost[host]
	if !isCached {
		machine, _ = MachineOf(p.state, host)
		p.ofHost[host] = machine
	}
	return machine
}

func (p *Picture) lossOf(machine core.NodeName) Loss {
	loss, isCached := p.losses[machine]
	if !isCached {
		row, _ := Losses.Get(p.state, LossKey(p.service, machine))
		loss = row.Value
		p.losses[machine] = loss
	}
	return loss
}

// Of returns the present state of a VM.
func (p *Picture) Of(vm Sighting) VMNow {
	if now, isTracked := p.tracked[vm.ID]; isTracked {
		now.Host = vm.Host
		return now
	}
	moved, isRestarted := p.movedTo[vm.ID]
	if isRestarted && p.MachineOf(vm.Host) == moved.from && vm.Listed != VMOff { // the list is from before the restart
		vm.Host, vm.Listed = moved.to, VMRunning
	}
	now := VMNow{Host: vm.Host}
	now.Condition, now.Reason = p.conditionOf(vm)
	now.IsRestarted = isRestarted && now.Condition == VMRunning
	return now
}

// conditionOf returns the condition of a VM that keepone is not about to start.
func (p *Picture) conditionOf(vm Sighting) (VMCondition, string) {
	machine := p.MachineOf(vm.Host)
	host, isWatched := p.machines[machine]
	switch {
	case vm.Listed == VMOff:
		return VMOff, ""
	case host == status.ConditionOff && (vm.IsExcluded || slices.Contains(p.lossOf(machine).Left, vm.ID)):
		return VMOff, "it has stopped with " + string(machine)
	case host == status.ConditionOff:
		return VMDown, string(machine) + " is off"
	case host == status.ConditionMayBeDown:
		return VMMayBeDown, string(machine) + " does not respond"
	case p.isBlind || vm.Listed == VMNotKnown || host == status.ConditionNotKnown:
		return VMNotKnown, ""
	case p.unconfirmed.Has(vm.ID):
		return VMNotKnown, "no host has confirmed it since the rollback or restore"
	case isWatched && p.hasUnnoticedBoot(machine):
		return VMNotKnown, string(machine) + " has rebooted"
	}
	return VMRunning, ""
}

// lastDown returns when a machine was last proven off, or has booted.
func (p *Picture) lastDown(machine core.NodeName) core.Time {
	down := p.state.Machines[machine].LastDown()
	if row := p.state.Rows(Guards.Name)[string(machine)]; row.At > down {
		if guard, _ := Guards.Get(p.state, string(machine)); guard.Value.Booted != 0 {
			return row.At
		}
	}
	return down
}

// isUnhandled reports whether the restart of VMs has yet to deal with the last loss of a machine.
func (p *Picture) isUnhandled(machine core.NodeName) bool {
	setup, _ := Restarts(p.state, p.service)
	return p.lastDown(machine) > max(setup.Since, p.lossOf(machine).Down)
}

func (p *Picture) hasUnnoticedBoot(machine core.NodeName) bool {
	return p.now.Sub(p.lastDown(machine)) < noticedWithin && p.isUnhandled(machine)
}

func (p *Picture) update(report ProtectionReport) ProtectionReport {
	census, _ := Censuses.Get(p.state, string(p.service))
	var newer map[int]Sighting
	if report.At != 0 && census.At > report.At {
		newer = census.Value.byID()
	}
	report.VMs = slices.Clone(report.VMs)
	for i := range report.VMs {
		vm := &report.VMs[i]
		seen := Sighting{ID: vm.ID, Host: vm.Host, Listed: cmp.Or(vm.Condition, VMRunning)} // an older holder sends no condition
		if vm.Protection == ProtectionNotRunning {
			seen.Listed = VMOff
		}
		if counted, isCounted := newer[vm.ID]; isCounted {
			seen = counted
		} else if newer != nil && seen.Listed != VMOff { // it has stopped, or has started after the census
			seen.Listed = VMNotKnown
		}
		seen.IsExcluded = vm.Protection == ProtectionExcluded
		vm.Now = p.Of(seen)
		vm.Condition, vm.Host = vm.Now.Condition, vm.Now.Host
	}
	return report
}

// StateText returns the state for people: that in OpenNebula, unless keepone knows better.
func (vm VMProtection) StateText() string {
	switch vm.Condition {
	case VMDown, VMRestarting:
		return string(vm.Condition)
	case VMMayBeDown:
		return "may be down"
	case VMShutDown:
		return "shut down by keepone"
	case VMOff:
		if vm.Now.Reason != "" {
			return "off with its host"
		}
	case VMNotKnown:
		if vm.State == "RUNNING" {
			return "not known"
		}
	case VMRunning:
		if vm.Protection == ProtectionNotRunning { // the census is newer
			return "RUNNING"
		}
	}
	return vm.State
}

// UpdateVMs returns copies of the reports in which each VM has its present state. st is the status of the snapshot.
func UpdateVMs(reports []ProtectionReport, snapshot api.Snapshot, st *status.Status) []ProtectionReport {
	updated := make([]ProtectionReport, len(reports))
	for i, report := range reports {
		updated[i] = NewPicture(snapshot, st, core.ServiceName(report.Summary.Service)).update(report)
	}
	return updated
}
