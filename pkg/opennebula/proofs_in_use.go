package opennebula

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// ProofsInUse returns the machines that keepone has powered off, and whose VMs may still have to start elsewhere. That
// needs the proof that the machine is off, so the leader delays their power-on, up to a timeout of its own.
func ProofsInUse(s *core.State) []core.NodeName {
	var inUse []core.NodeName
	for _, off := range s.PowerOffs {
		machine := s.Spec.Machine(off.Node)
		if machine == nil || machine.Witness || slices.Contains(inUse, off.Node) {
			continue
		}
		if slices.ContainsFunc(s.Spec.Services, func(service core.ServiceSpec) bool { return needsProof(s, service, off.Node) }) {
			inUse = append(inUse, off.Node)
		}
	}
	return inUse
}

// needsProof reports whether a service may still start VMs of the machine on other hosts. The host hook and a repair leave
// that to OpenNebula's scheduler, whose progress State does not show, so they never count as finished.
func needsProof(s *core.State, service core.ServiceSpec, machine core.NodeName) bool {
	_, restarts := Restarts(s, service.Name)
	sendsHeartbeats := s.Spec.Host(machine) == nil || s.HasGuard(machine)
	if !restarts || !sendsHeartbeats {
		_, hasHook := Setups.Get(s, string(service.Name))
		return hasHook || service.Reconcile == core.ReconcileAuto || hasRequestedFence(s, service.Name, machine)
	}
	proof, proven := s.LastProof(machine)
	if !proven { // the leader may commit the proof in the same step as the power-on
		return true
	}
	row, _ := Losses.Get(s, LossKey(service.Name, machine))
	loss := row.Value
	switch {
	case loss.Down < proof.At: // the restart has not seen the proof yet
		return true
	case !loss.Open: // the restart does not cover this host, so a request was that of the hook
		return hasRequestedFence(s, service.Name, machine)
	}
	// VMs that wait for their host or for capacity are not counted, because they gain from the power-on.
	stopped := StoppedOf(s, service.Name)
	if len(loss.StartingVMs()) > 0 || awaitsTurn(loss.AllWaits()) {
		return true
	}
	return stopped.IsDue() && (len(stopped.Starting()) > 0 || awaitsTurn(stopped.Waits))
}

// awaitsTurn reports whether some VMs wait only for the start order.
func awaitsTurn(waits []Wait) bool {
	return slices.ContainsFunc(waits, func(w Wait) bool { return w.For == ForOrder })
}

func hasRequestedFence(s *core.State, service core.ServiceName, machine core.NodeName) bool {
	return slices.ContainsFunc(s.Requests, func(r core.Request) bool {
		return r.Kind == core.RequestHostFence && r.Service == service && r.Node == machine
	})
}
