package protection

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// hostLoss is what would keep the VMs of a host down, wherever they could go.
type hostLoss struct {
	opennebula.HostProtection
	always      []opennebula.Reason // however the host fails
	ofDevice    []opennebula.Reason // why no fence device could prove the host off
	ifUnplugged []opennebula.Reason
	isCritical  bool // see opennebula.ProtectionSummary
	spec        core.NodeSpec
}

// assessHost returns the host without its VMs. obstacle is that of its storage fence.
func (in *Input) assessHost(h Host, obstacle opennebula.FenceObstacle) (*hostLoss, error) {
	state := &in.Snapshot.State
	machine, isListed := opennebula.MachineOf(state, h.Name)
	loss := &hostLoss{HostProtection: opennebula.HostProtection{
		Service: string(in.Service), ID: h.ID, Name: core.Truncate(h.Name, maxName), Machine: string(machine), State: h.State.String(),
		Heartbeats: heartbeatsOf(h.Machine), FreeMemory: h.Free.Memory << 10, Memory: h.Memory << 10,
		Fencing: []opennebula.FenceMethod{}, Reasons: []opennebula.Reason{},
	}}
	loss.spec = in.specOf(h)
	if in.Unmanaged != nil {
		loss.always = in.Unmanaged.whyNoRestart(h, loss.Name)
		loss.Reasons = append(loss.Reasons, loss.always...)
		return loss, nil
	}
	isMonitored := h.Machine.Name != ""
	if isMonitored {
		loss.Lost = h.Machine.State != hoststate.Up || opennebula.StorageFenceOf(state, machine).IsActive()
	}
	loss.always = in.whyNoRestart(h, loss.HostProtection)
	if isListed {
		in.assessDevices(loss, machine)
	}
	if isMonitored && len(loss.always) == 0 {
		if err := in.assessFrontEnd(loss, machine); err != nil {
			return nil, err
		}
	}
	if isMonitored && !loss.Lost {
		in.assessFences(loss, h, obstacle)
	}
	loss.Reasons = append(loss.Reasons, slices.Concat(loss.always, loss.ofDevice, loss.ifUnplugged)...)
	return loss, nil
}

func heartbeatsOf(m hoststate.Machine) opennebula.HeartbeatSource {
	switch {
	case m.IsNode:
		return opennebula.HeartbeatsOfNode
	case m.Name != "":
		return opennebula.HeartbeatsOfGuard
	}
	return opennebula.HeartbeatsNone
}

// whyNoRestart returns why keepone would not react to the loss of the host, or nothing.
func (in *Input) whyNoRestart(h Host, shown opennebula.HostProtection) []opennebula.Reason {
	state, name := &in.Snapshot.State, shown.Name
	_, restarts := opennebula.Restarts(state, in.Service)
	spec := state.Spec.Service(in.Service)
	namesake, fitsMachine := state.Spec.MachineOf(h.Name)
	switch {
	case spec != nil && spec.Guests.ByHook:
		return because(opennebula.ReasonRestartDisabled, "keepone leaves the restart of VMs to OpenNebula's host hook", `set restart_by = "keepone" in the cluster document`)
	case !restarts:
		return because(opennebula.ReasonRestartDisabled, "keepone does not restart VMs yet", fmt.Sprintf("run `keepone opennebula setup %s`", in.Service))
	case !h.HasLibvirt():
		return becauseNotKVM(name)
	case h.SharesNameOf != "":
		return because(opennebula.ReasonUnknownHost, fmt.Sprintf("%s and another host both match the name %s", name, h.SharesNameOf), "set host_name in the cluster document")
	case fitsMachine && shown.Machine == "":
		return because(opennebula.ReasonUnknownHost, fmt.Sprintf("the name %s fits %s, but a login there reaches another machine", name, namesake),
			"add a [[host]] with that host_name, or correct the name's address")
	case h.Machine.Name == "" && state.Spec.Host(core.NodeName(shown.Machine)) == nil:
		return because(opennebula.ReasonUnknownHost, name+" is not a host in the cluster document", "add a [[host]] for it, and run `keepone host add root@"+name+"`")
	case h.Machine.Name == "":
		return because(opennebula.ReasonNoGuard, name+" has no guard, so keepone would not notice its loss", "run `keepone host add root@"+name+"`")
	case shown.Lost:
		return because(opennebula.ReasonHostLost, name+" is lost, or not back in use yet", "`keepone status` shows what happens to its VMs")
	case state.Services[in.Service].TurnedBack.Pending():
		return because(opennebula.ReasonOperator, "keepone restarts no VM until it has compared the older database with the hosts",
			fmt.Sprintf("if that lasts, run `keepone opennebula reconcile %s`", in.Service))
	case state.Maintenance.On:
		return because(opennebula.ReasonMaintenance, "keepone restarts no VM in maintenance mode", "when the work is done, run `keepone maintenance off`")
	}
	return nil
}

// whyNoRestart returns why no VM of the host could restart, or nothing.
func (u *Unmanaged) whyNoRestart(h Host, name string) []opennebula.Reason {
	switch {
	case !h.HasLibvirt():
		return becauseNotKVM(name)
	case u.CephStops[h.ID] != "":
		return becauseCephStops(name, u.CephStops[h.ID])
	}
	return nil
}

func becauseNotKVM(host string) []opennebula.Reason {
	return because(opennebula.ReasonNotKVM, host+" is not a KVM host, so keepone leaves it to OpenNebula's host hook", "")
}

func becauseCephStops(host, cause string) []opennebula.Reason {
	text := fmt.Sprintf("Ceph would accept no writes of VMs without %s, because %s", host, cause)
	return because(opennebula.ReasonCeph, text, "check `ceph status`, and the size of that pool")
}

// assessDevices records the fence devices that work, or why none does.
func (in *Input) assessDevices(loss *hostLoss, machine core.NodeName) {
	state, view := &in.Snapshot.State, in.Snapshot.Facts.View
	spec := state.Spec.Machine(machine)
	problem, isTested := state.BMCProblem(view, machine)
	switch {
	case spec.BMC == nil:
		loss.ofDevice = because(opennebula.ReasonNoFenceDevice, loss.Name+" has no fence device", "add its BMC or a switched PDU to the cluster document")
	case !isTested:
		loss.ofDevice = because(opennebula.ReasonFenceUntested, loss.Name+" has a fence device that no other node has tested yet", "run `keepone fence check`")
	case problem != "":
		text := loss.Name + " has no working fence device: " + core.Truncate(problem, maxDetail)
		loss.ofDevice = because(opennebula.ReasonNoFenceDevice, text, "repair the device, and test it with `keepone fence check`")
	case spec.HasOnlyOutlets():
		loss.Fencing = append(loss.Fencing, opennebula.FenceByPDU)
	case state.HasWorkingOutlets(view, machine):
		loss.Fencing = append(loss.Fencing, opennebula.FenceByBMC, opennebula.FenceByPDU)
	default:
		loss.Fencing = append(loss.Fencing, opennebula.FenceByBMC)
	}
}

// assessFences records what the gate would withhold after the loss of the host. obstacle is that of its storage fence.
func (in *Input) assessFences(loss *hostLoss, h Host, obstacle opennebula.FenceObstacle) {
	if len(loss.always) > 0 { // the gate would repeat that reason, or that of Ceph
		in.assessPulledPlug(loss, obstacle)
		return
	}
	powerOff := in.askGate(core.PowerOffForVMs, h)
	switch {
	case powerOff.Allows(), len(loss.ofDevice) > 0:
	case slices.Contains(loss.Fencing, opennebula.FenceByPDU): // outlets that respond also rule out the storage fence
		loss.always = becauseWithheld(loss.Name, powerOff)
		loss.Fencing = slices.DeleteFunc(loss.Fencing, func(m opennebula.FenceMethod) bool { return m == opennebula.FenceByPDU })
		return
	default:
		loss.ofDevice = becauseWithheld(loss.Name, powerOff)
	}
	in.assessPulledPlug(loss, cmp.Or(obstacle, opennebula.ObstacleOfVerdict(in.askGate(core.StorageFenceForVMs, h))))
}

// askGate returns the verdict on an intervention if the host fell silent now.
func (in *Input) askGate(kind core.InterventionKind, h Host) core.Verdict {
	isOutOfUse := h.State == oned.HostDisabled || h.State == oned.HostOffline
	i := core.Intervention{Kind: kind, Machine: h.Machine.Name, Service: in.Service, IsDisabled: isOutOfUse && !h.Lost}
	return core.GateIfSilent(&in.Snapshot.State, in.Snapshot.Facts.View, in.Snapshot.Facts.Now, i)
}

func becauseWithheld(host string, verdict core.Verdict) []opennebula.Reason {
	kind := opennebula.ReasonFenceWithheld
	if verdict.Rule == core.RuleDisabled {
		kind = opennebula.ReasonHostDisabled
	}
	return because(kind, fmt.Sprintf("keepone would not power off %s, because %s", host, verdict.Reason), "")
}

// assessPulledPlug records whether the host could be fenced without its BMC.
func (in *Input) assessPulledPlug(loss *hostLoss, obstacle opennebula.FenceObstacle) {
	if !obstacle.Exists() {
		loss.Fencing = append(loss.Fencing, opennebula.FenceByStorage)
		return
	}
	if slices.Contains(loss.Fencing, opennebula.FenceByPDU) {
		return
	}
	kind, subject := opennebula.ReasonStorageFenceBroken, loss.Name
	switch obstacle.Kind {
	case opennebula.FenceDisabled, opennebula.FenceNeedsSetup, opennebula.FenceNoDatastore:
		kind, subject = opennebula.ReasonNoStorageFence, "a host"
	case opennebula.FenceOtherCluster:
		kind = opennebula.ReasonNoStorageFence
	}
	text := fmt.Sprintf("keepone can't cut %s off from Ceph after a pulled plug, because %s", subject, core.Truncate(obstacle.Text(), maxDetail))
	loss.ifUnplugged = because(kind, text, obstacle.Advice(in.Service))
}

// assessFrontEnd records whether the cluster and the front-end would survive the loss of a machine, as `keepone what-if`
// predicts it. Without them no VM restarts.
func (in *Input) assessFrontEnd(loss *hostLoss, node core.NodeName) error {
	question := whatif.Loss{Node: node, Service: in.Service, Ceph: in.Ceph.Recovery(*in.Snapshot.State.Spec.Machine(node))}
	prediction, err := report.NewWhatIfWithUnplugged(in.Snapshot, in.Features, question)
	if err != nil {
		return err
	}
	advice := fmt.Sprintf("`keepone what-if --lose %s` shows the reason", node)
	withoutDisks := in.whyDatastoresStop(node)
	isDown := func(s report.WhatIfService) bool { return s.Missing != "" }
	switch {
	case prediction.NoAction != "":
		loss.always = because(opennebula.ReasonQuorum, "keepone would lose its quorum without "+loss.Name, "bring the missing nodes back, or add a node or a witness")
	case slices.ContainsFunc(prediction.Services, isDown):
		loss.always = because(opennebula.ReasonFrontEnd, "OpenNebula itself would be down after the loss of "+loss.Name, advice)
	case withoutDisks != "":
		loss.always = becauseCephStops(loss.Name, withoutDisks)
	case slices.ContainsFunc(prediction.Unplugged.Services, isDown):
		text := "OpenNebula itself would be down if the plug of " + loss.Name + " were pulled"
		loss.ifUnplugged = append(loss.ifUnplugged, because(opennebula.ReasonFrontEnd, text, advice)...)
	}
	// The cluster can't lose such a node even if the node runs no VM.
	loss.isCritical = len(loss.always) > 0
	return nil
}

// whyDatastoresStop returns why a pool of the datastores would not survive the loss of a machine, or "".
func (in *Input) whyDatastoresStop(machine core.NodeName) string {
	survey := in.Ceph
	survey.Uses = nil
	setup, _ := opennebula.Restarts(&in.Snapshot.State, in.Service)
	for _, pool := range slices.Concat(setup.Pools, setup.DataPools) {
		survey.Uses = append(survey.Uses, ceph.Use{Pool: pool})
	}
	return survey.Recovery(*in.Snapshot.State.Spec.Machine(machine)).Never
}

// count adds one of the host's VMs.
func (h *hostLoss) count(vm opennebula.VMProtection) {
	h.VMs.Add(vm.Protection)
	if hasKind(vm.Reasons, opennebula.ReasonCapacity, opennebula.ReasonNoOtherHost, opennebula.ReasonUnmonitored) {
		h.WithoutRoom++
	}
	if vm.Protection == opennebula.ProtectionNone && !isTiedToHost(vm) && !h.Lost {
		h.isCritical = true
	}
}
