package reconcile

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file finds the backup jobs and the services of OneFlow that a restart of the front-end has interrupted.

const (
	// flowCatchUp is how long OneFlow gets to continue its services by itself, which it tries once when it starts.
	flowCatchUp = 20 * time.Second
	// maxObjectName limits a name that a user has chosen.
	maxObjectName = 40
)

// object is a backup job or a service.
type object struct {
	id          int
	name, state string
	changed     time.Time
}

func (o object) finding(needs opennebula.Needs, order Order, reason, command string) Finding {
	if command != "" {
		command = fmt.Sprintf("%s %d", command, o.id)
	}
	return Finding{Order: order, HostID: NoHost, IsInterrupted: true, ObjectID: o.id, objectTime: o.changed, Finding: opennebula.Finding{
		Object: o.name, VM: opennebula.NoVM, State: o.state, Needs: needs, Reason: reason, Command: command,
	}}
}

// wasOrdered reports whether keepone has run a command for the object since the front-end's start.
func (f Facts) wasOrdered(command string, o object) bool {
	return f.Ordered(fmt.Sprintf("%s %d", command, o.id)).After(f.Started)
}

// anyVM reports whether one of some VMs exists, and has a state that meets a condition.
func (f Facts) anyVM(vms []int, meets func(vmstate.State) bool) bool {
	return slices.ContainsFunc(f.VMs, func(vm oned.VM) bool { return meets(vmstate.OfListed(vm)) && slices.Contains(vms, vm.ID) })
}

// jobFindings returns a finding for each job whose run has failed or stalls because of the restart. OpenNebula refuses all later
// runs of a job while it counts a backup as pending.
func (f Facts) jobFindings() []Finding {
	const retry = "onebackupjob retry"
	isBackup := func(s vmstate.State) bool { return s.Name == "BACKUP" || s.Name == "BACKUP_POWEROFF" }
	refusesBackup := func(s vmstate.State) bool { return s.Phase != vmstate.Running && s.Phase != vmstate.PoweredOff }
	var all []Finding
	for _, job := range f.Jobs {
		isPending := len(job.BackingUp)+len(job.Waiting) > 0
		if !job.Began.Before(f.Started) || (!isPending && vmstate.IsBefore(job.Progressed, f.Started)) {
			continue
		}
		o := object{id: job.ID, name: "backup job " + core.Truncate(job.Name, maxObjectName), state: "interrupted", changed: job.Began}
		switch {
		case len(job.BackingUp) > 0 && !f.anyVM(job.BackingUp, isBackup):
			all = append(all, o.finding(opennebula.NeedsOperator, "", "it waits for a backup that does not run, so OpenNebula refuses its next runs. "+
				"Cancel it, and start it again with `onebackupjob backup`", "onebackupjob cancel"))
		case len(job.Failed) == 0:
		case f.wasOrdered(retry, o):
			all = append(all, o.finding(opennebula.NeedsOperator, "", "a backup of this run has failed, although keepone has repeated it. `onebackupjob show` lists the VMs", retry))
		case f.anyVM(job.BackingUp, isBackup) && slices.ContainsFunc(job.BackingUp, f.Inherited.has), f.anyVM(job.Failed, refusesBackup):
			all = append(all, o.finding(opennebula.NeedsWait, "", "keepone repeats its interrupted backups when their VMs are ready", ""))
		default:
			all = append(all, o.finding(opennebula.NeedsCommand, OrderRetryJob, "the restart of the front-end has interrupted its backups", retry))
		}
	}
	return all
}

// flowFindings returns a finding for each service that OneFlow was working on before the restart, and has not finished.
func (f Facts) flowFindings() []Finding {
	const recovery = "oneflow recover"
	isOnItsWay := func(s vmstate.State) bool { return s.HasDriver() || s.Name == "PENDING" }
	isDown := func(s vmstate.State) bool { return s.Phase != vmstate.Running }
	var all []Finding
	for _, flow := range f.Flows {
		if !slices.Contains(f.Inherited.Flows, flow.ID) {
			continue
		}
		o := object{id: flow.ID, name: "service " + core.Truncate(flow.Name, maxObjectName), state: flow.State.String(), changed: flow.Changed}
		switch {
		case f.anyVM(flow.VMs, isOnItsWay), f.Wall.Sub(f.Started) < flowCatchUp:
			all = append(all, o.finding(opennebula.NeedsWait, "", "the restart of the front-end has interrupted it, and OneFlow or OpenNebula is still working on it", ""))
		case f.wasOrdered(recovery, o) && flow.State.IsBusy():
			all = append(all, o.finding(opennebula.NeedsWait, "", "keepone has recovered it, and OneFlow has not finished yet. `oneflow show` shows its log", ""))
		case f.wasOrdered(recovery, o):
			all = append(all, o.finding(opennebula.NeedsOperator, "", "keepone has recovered it, and that has failed. `oneflow show` shows its log", recovery))
		case f.anyVM(flow.VMs, isDown):
			all = append(all, o.finding(opennebula.NeedsOperator, "", "the restart of the front-end has interrupted it. The command also starts those of its VMs that are off", recovery))
		default:
			all = append(all, o.finding(opennebula.NeedsCommand, OrderRecoverFlow, "the restart of the front-end has interrupted it", recovery))
		}
	}
	return all
}
