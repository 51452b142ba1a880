package core

import (
	"fmt"
	"strings"
)

// Another machine can take over a node's name: it joins with an empty disk. State knows a machine
// only by this name and its boot. Reports of the new machine would therefore count for the old one:
// that it runs nothing would prove a reboot, and off from its BMC would prove both machines off
// (I3). So the new machine may join only after the old one can't run a service any more.

// checkReplacement returns an error while the last machine with the node's name may still run a
// service. It is called for a new token and for a machine that joins.
func (s *State) checkReplacement(node NodeName) error {
	// the next attempt would use the new machine's BMC, and power off the new machine
	if err := s.checkNoOpenFence(node); err != nil {
		return err
	}
	if s.hasOpenFenceRequest(node) {
		return fmt.Errorf("a fence of node %q was requested: wait until it has finished: %w", node, ErrRefused)
	}
	if name := s.possiblyRunning(node); name != "" {
		return fmt.Errorf("the old machine of node %q may still run service %q: first %s: %w",
			node, name, s.howToVacate(node), ErrRefused)
	}
	return nil
}

// possiblyRunning returns a service that the node has a grant for, without a proof that it is gone,
// or "".
func (s *State) possiblyRunning(node NodeName) ServiceName {
	for _, name := range s.ServiceNames() {
		svc := s.Services[name]
		if _, gone := s.FencedOff(svc); svc.isHeldBy(node) && !gone {
			return name
		}
	}
	return ""
}

// checkBMCChanges returns an error if the document gives a silent holder the BMC of another
// machine, which would report off for the wrong one. A wrong address may be corrected. The GUID
// identifies the machine.
func (s *State) checkBMCChanges(spec Spec) error {
	for _, old := range s.Spec.Nodes {
		next := spec.Node(old.Name)
		if next == nil || !isAnotherBMC(old.BMC, next.BMC) || s.Nodes[old.Name].State == NodeOnline {
			continue
		}
		if name := s.possiblyRunning(old.Name); name != "" {
			return fmt.Errorf("node %q sends no heartbeats and may still run service %q, "+
				"and the BMC of another machine can't show whether it is off: before you change the GUID, %s: %w",
				old.Name, name, s.howToVacate(old.Name), ErrRefused)
		}
	}
	return nil
}

// isAnotherBMC reports whether the old BMC was pinned to a GUID, and the next one is not pinned to the same.
// I3: off from another machine's BMC would count as a proof for the old machine.
func isAnotherBMC(old, next *BMCSpec) bool {
	if old == nil || next == nil || old.GUID == "" {
		return false
	}
	return !strings.EqualFold(old.GUID, next.GUID)
}

// checkNotHeard returns an error if an operator confirms that a node is off while the leader hears
// it. State may have it as fenced, because its BMC reported off.
func (s *State) checkNotHeard(node NodeName, v View) error {
	if s.Spec.Host(node) != nil {
		return s.checkHostNotHeard(node, v)
	}
	if v.Nodes[node].isOnlineWith(s.Nodes[node].BootID) && s.Nodes[node].State != NodeOnline {
		return fmt.Errorf("node %q is online, not off: %w", node, ErrRefused)
	}
	return nil
}

// checkHostNotHeard returns an error unless a standalone host can be confirmed as off (I3). keepone can't notice that a host
// without a guard is switched on again, so only its BMC counts for it.
func (s *State) checkHostNotHeard(host NodeName, v View) error {
	switch {
	case s.Level < LevelSafeDefaults:
		return ErrLevel
	case !s.HasGuard(host):
		return fmt.Errorf("host %q has no guard, so only its fence devices can prove it off: %w", host, ErrRefused)
	case v.Hosts[host].Live != LiveDown:
		return fmt.Errorf("host %q sends heartbeats, or did until a moment ago: %w", host, ErrRefused)
	}
	return nil
}
