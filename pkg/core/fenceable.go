package core

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// FenceForecast says whether a node could be fenced for a service if it were lost now.
type FenceForecast struct {
	OK    bool
	Known bool // false until another node has checked; until then, a false OK means little
	// Problem lists the proofs that are not possible, and why. If OK is true, the policy does not need them.
	Problem string
}

// Fenceable predicts whether the node could be fenced for the service if it were lost now. It uses
// the other nodes' last checks of the node's BMC and of their own permission to cut off
// clients. The node's own reports do not count, because it would be gone. The forecast is for
// operators and for placement. No proof and no fence depends on it.
func Fenceable(s State, v View, node NodeName, service ServiceName) FenceForecast {
	policy := s.EffectivePolicy(service)
	var missing []string
	known := true
	for _, kind := range policy.Proofs {
		why, tried := s.proofProblem(v, node, service, kind)
		if why != "" {
			missing = append(missing, fmt.Sprintf("%s: %s", kind, why))
			known = known && tried
		}
	}
	ok := len(missing) < len(policy.Proofs) && (policy.Require != RequireAll || len(missing) == 0)
	if why := s.outsideForecast(service); why != "" && !ok {
		missing = append(missing, why)
	}
	return FenceForecast{OK: ok, Known: ok || known, Problem: strings.Join(missing, "; ")}
}

// NeedsHuman returns why Pacemaker would wait for an operator if this node were lost, or "". That
// is the case if the node has no BMC and cutting off its storage clients is not accepted.
func (s *State) NeedsHuman(name NodeName) string {
	spec := s.Spec.Node(name)
	if !s.managed() || spec == nil || spec.BMC != nil {
		return ""
	}
	if s.acceptsClientScope() && s.ServiceWritingOutside(name) == "" {
		return ""
	}
	return "it has no BMC: if it is lost, Pacemaker starts nothing until an operator confirms that it is off"
}

// proofProblem returns why no other node could get such a proof about the node, or "". tried is
// false if no node has tried it yet.
func (s *State) proofProblem(v View, node NodeName, service ServiceName, kind ProofKind) (why string, tried bool) {
	switch kind {
	case ProofBMCOff:
		if !s.Spec.hasBMC(node) {
			return reasonNoBMC, true
		}
		return s.BMCProblem(v, node)
	case ProofStorage:
		return s.firstProblem(v, node, func(r *Report) (string, bool) {
			ready, asked := r.Ready[service]
			switch {
			case !asked || ready.MayCutOff():
				return "", asked
			case ready.Reason != "":
				return ready.Reason, true
			}
			return "no client has been cut off with its key yet", true
		})
	case ProofWatchdog:
		if s.Nodes[node].Watchdog == 0 {
			return "none is armed there", true
		}
		// a watchdog proof counts only with a storage proof
		return s.proofProblem(v, node, service, ProofStorage)
	case ProofHuman:
		return "only an operator can give it", true
	case ProofRebooted:
	}
	return "it can't be predicted", true
}

// BMCProblem returns what the other nodes last found wrong with the node's BMC, or "" if one of
// them could use it. tried is false if none of them has tried.
func (s *State) BMCProblem(v View, node NodeName) (problem string, tried bool) {
	return s.firstProblem(v, node, func(r *Report) (string, bool) {
		problem, tried := r.BMCs[node]
		return problem, tried
	})
}

// firstProblem returns "" if any other node that could carry out a fence of this one reports no problem, and
// otherwise the first problem. check returns the problem in a report, and whether its node has checked.
func (s *State) firstProblem(v View, node NodeName, check func(*Report) (string, bool)) (problem string, tried bool) {
	for _, name := range s.NodeNames() {
		by := v.Nodes[name]
		if name == node || !by.canExecuteFence() {
			continue
		}
		switch found, ok := check(by.Report); {
		case !ok:
		case found == "":
			return "", true
		case !tried:
			problem = fmt.Sprintf("%s says: %s", name, found)
			tried = true
		}
	}
	if !tried {
		return "no other node has tried it yet", false
	}
	return problem, true
}

// HasWorkingOutlets reports whether another node could fence a machine by switched outlets, which still respond when the
// machine has lost its power supply. Reports do not say which of several devices has failed, so all must work.
func (s *State) HasWorkingOutlets(v View, name NodeName) bool {
	machine := s.Spec.Machine(name)
	if machine == nil || machine.BMC == nil || !machine.BMC.hasLevelOfOutlets() {
		return false
	}
	problem, _ := s.firstProblem(v, name, func(r *Report) (string, bool) {
		problem, tried := r.BMCs[name]
		return cmp.Or(problem, r.BMCIdentities[name].Degraded), tried
	})
	return problem == ""
}

// MayHaveOnlyOutlets reports whether outlets may be the only fence devices of a machine that work. They stay on when the
// machine loses power, so the proof then waits for a power-off. Reports do not say which of several devices has failed.
func (s *State) MayHaveOnlyOutlets(v View, name NodeName) bool {
	machine := s.Spec.Machine(name)
	if machine == nil || machine.BMC == nil || !machine.BMC.hasLevelOfOutlets() {
		return false
	}
	return machine.HasOnlyOutlets() || !s.HasWorkingOutlets(v, name)
}

// hasLevelOfOutlets reports whether all fence devices of some level are outlets.
func (b *BMCSpec) hasLevelOfOutlets() bool {
	needsMachine := map[int]bool{}
	for _, device := range b.Devices {
		if !device.IsOutlet() || !device.SwitchesPower() {
			needsMachine[device.Level] = true
		}
	}
	return slices.ContainsFunc(b.Devices, func(d FenceDevice) bool { return !needsMachine[d.Level] })
}
