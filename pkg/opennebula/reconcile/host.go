package reconcile

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
)

// host is a host of OpenNebula with what keepone knows of it.
type host struct {
	oned.Host
	f       Facts
	machine core.NodeName   // empty: no node or [[host]] has its name
	power   hoststate.State // Up, Off or Unknown
	silent  bool            // keepone may fence it
	// downSince is when the host was last proven off or booted. No VM that was started before it runs
	// there any more. Zero: not known.
	downSince time.Time
	vms       []oned.VM
}

func (f Facts) host(h oned.Host) host {
	all := host{Host: h, f: f}
	for _, vm := range f.VMs {
		if vm.HostID == h.ID {
			all.vms = append(all.vms, vm)
		}
	}
	name, known := opennebula.MachineOf(&f.State, h.Name)
	if !known {
		return all
	}
	m, hasHeartbeats := hoststate.Of(&f.State, f.View, name, f.Now)
	all.machine, all.downSince = name, f.lastDown(m)
	if hasHeartbeats {
		all.power, all.silent = all.heartbeatPower(m)
	} else {
		all.power, all.silent = all.outsidePower()
	}
	return all
}

// heartbeatPower returns the power of a node or a host with a guard, and whether it is silent without a proof.
func (h host) heartbeatPower(m hoststate.Machine) (is hoststate.State, silent bool) {
	stillOff, wasRead := h.f.Off[m.Name]
	switch {
	case m.State == hoststate.Off && wasRead && !stillOff: // I3: it may have been powered on after the fence
		return hoststate.Unknown, false
	case m.State == hoststate.Silent && m.IsNode:
		state := h.f.State.Nodes[m.Name].State
		isDown := h.f.View.Nodes[m.Name].Live == core.LiveDown && (state == core.NodeDown || state == core.NodeFenced)
		return hoststate.Unknown, isDown
	case m.State == hoststate.Silent:
		return hoststate.Unknown, h.f.View.Hosts[m.Name].Live == core.LiveDown && !h.heardLately()
	}
	return m.State, false
}

// outsidePower returns the power of a host without a guard, and whether OpenNebula has lost it.
func (h host) outsidePower() (is hoststate.State, silent bool) {
	_, fenced := h.f.State.FencedHost(h.machine)
	switch {
	case fenced && h.f.Off[h.machine]: // I3: it may have been powered on after the fence
		return hoststate.Off, false
	case h.lost():
		return hoststate.Unknown, h.f.settled(h.f.Started) && !h.heardLately()
	case h.State == oned.HostMonitored || h.State == oned.HostDisabled:
		return hoststate.Up, false
	}
	return hoststate.Unknown, false
}

// lost reports whether OpenNebula's monitoring of the host has failed. A disabled host keeps its state
// then, and only its VMs change: OpenNebula runs no host hook for it.
func (h host) lost() bool {
	is := func(lcm int) func(oned.VM) bool {
		return func(vm oned.VM) bool { return runs(vm) && vm.LCM == lcm }
	}
	allVMsAreLost := slices.ContainsFunc(h.vms, is(oned.LCMUnknown)) && !slices.ContainsFunc(h.vms, is(oned.LCMRunning))
	return h.State.Failed() || (h.State == oned.HostDisabled && allVMsAreLost)
}

// heardLately reports whether a host that does not run keepone has new monitoring data, so that it runs.
func (h host) heardLately() bool { return h.f.Reach.since(h.ID, min(heardLately, h.f.Settle)) }

// lastDown returns when a machine was last proven off or booted. Below level 14 only the history has that.
func (f Facts) lastDown(m hoststate.Machine) time.Time {
	name, down := m.Name, m.Down
	proofWasWrong := f.State.Refutation(f.View, name) == core.RefutedByHeartbeat // I3: its VMs have kept running
	if !proofWasWrong {
		down = max(down, f.State.Machines[name].LastDown())
	}
	if down > 0 {
		return f.wall(down)
	}
	if proofWasWrong {
		return time.Time{}
	}
	for _, e := range slices.Backward(f.State.History) {
		if e.Node == name && hoststate.IsDownEvent(e) {
			return f.wall(e.At)
		}
	}
	return time.Time{}
}

// runs reports whether OpenNebula counts a VM as running on the host.
func runs(vm oned.VM) bool { return vm.State == oned.StateActive }

// findings returns the findings about the host itself. A host without VMs needs no repair.
func (h host) findings() []Finding {
	running := slices.ContainsFunc(h.vms, func(vm oned.VM) bool { return runs(vm) && vm.LCM == oned.LCMRunning })
	switch {
	case !slices.ContainsFunc(h.vms, runs):
		return nil
	case h.power == hoststate.Off && running && h.State == oned.HostOffline:
		return h.operator("keepone has proven that it is off. OpenNebula does not monitor it, and counts its VMs as running", OrderEnable.command(0, h))
	case h.power == hoststate.Off && running && h.State.Failed():
		return h.order(OrderEnable, "it is off, but OpenNebula counts VMs on it as running. It corrects that when it monitors the host again")
	case h.power == hoststate.Off && running:
		return h.wait("it is off, but OpenNebula counts VMs on it as running. It corrects that within minutes")
	case h.power == hoststate.Off || !h.lost():
		return nil
	case h.machine == "":
		return h.operator("keepone can't fence it, because no node and no [[host]] in the cluster document has this name. Set host_name there, and load the document with `keepone config apply`", "keepone config show --document")
	case h.power == hoststate.Up && h.f.settled(h.f.Started):
		return h.operator("keepone receives its heartbeats, so it runs. Only OpenNebula's monitoring of it has failed: see its error", fmt.Sprintf("onehost show %d", h.ID))
	case h.silent && h.f.Reach.CutOff != "":
		return h.wait(h.f.Reach.cutOff())
	case h.silent && !h.f.othersAnswer(h.ID):
		return h.operator(alone+". Check that network. Fence the host only if it works", "onehost list")
	case h.silent && h.State == oned.HostDisabled:
		return h.operator("it does not respond, and is disabled in OpenNebula. If nobody works on it, fence it. Then its VMs can start on other hosts", OrderFence.command(0, h))
	case h.silent:
		return h.order(OrderFence, "it does not respond, and is not proven off. Its VMs can start on other hosts after a fence")
	}
	if h.heardLately() && h.f.settled(h.f.Started) {
		return h.operator("its monitoring data arrives, so it runs. OpenNebula corrects its state within 10 minutes. If it does not, see its error", fmt.Sprintf("onehost show %d", h.ID))
	}
	return h.wait("keepone or OpenNebula is still finding out whether it runs")
}

func (h host) finding(needs opennebula.Needs, reason, command string) []Finding {
	return []Finding{{HostID: h.ID, Finding: opennebula.Finding{
		Host: h.Name, Node: h.machine, VM: opennebula.NoVM, State: h.State.String(), Reason: reason, Command: command, Needs: needs,
	}}}
}

func (h host) wait(reason string) []Finding { return h.finding(opennebula.NeedsWait, reason, "") }

func (h host) operator(reason, command string) []Finding {
	return h.finding(opennebula.NeedsOperator, reason, command)
}

func (h host) order(o Order, reason string) []Finding {
	found := h.finding(opennebula.NeedsCommand, reason, o.command(0, h))
	found[0].Order = o
	return found
}
