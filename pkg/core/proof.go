package core

import (
	"cmp"
	"slices"
)

// ProofKind is the kind of evidence that a fence worked.
type ProofKind string

// The kinds of proof. docs/dev/safety.md explains what each one rests on.
const (
	ProofBMCOff   ProofKind = "bmc-off"  // the node's own BMC reported off twice
	ProofRebooted ProofKind = "rebooted" // the node is back with another boot and holds nothing
	// the service was contained, or the node's armed watchdog has reset it
	ProofWatchdog ProofKind = "watchdog"
	// the node's storage clients are cut off, and its lease has ended
	ProofStorage ProofKind = "storage"
	ProofHuman   ProofKind = "human" // an operator confirmed that the node is off
)

// Scope is what a proof shows to be harmless.
type Scope string

// The scopes of proofs.
const (
	ScopeNode   Scope = "node"   // nothing of that boot runs any more
	ScopeClient Scope = "client" // that boot can't write to the service's volume any more
	// ScopeService: the service does not run on that boot any more. The node may be up, and the
	// last writes of the service may still be on their way.
	ScopeService Scope = "service"
)

// Scope returns the scope of proofs of this kind.
func (k ProofKind) Scope() Scope {
	switch k {
	case ProofStorage:
		return ScopeClient
	case ProofWatchdog:
		return ScopeService
	case ProofBMCOff, ProofRebooted, ProofHuman:
	}
	return ScopeNode
}

// Proof is one confirmed reading. The fence that it belongs to keeps it.
type Proof struct {
	Kind    ProofKind
	BootID  BootID      // the boot that was fenced
	Service ServiceName // the service, if the proof is not of node scope
	Epoch   Epoch       // the epoch of its grant, if the proof is not of node scope
	By      string      // node or operator that read it
	Reading string      // what was read, as text
	At      Time
}

// Policy defines which proofs are needed before a service gets a new grant.
type Policy struct {
	Require Require
	Proofs  []ProofKind // in the order in which they are tried
	// FenceableOnly: grant the service only to nodes that could be fenced by this policy now, see
	// Fenceable.
	FenceableOnly bool `json:",omitempty"`
}

// Require defines how many of a policy's proofs are needed.
type Require string

// Values of Require.
const (
	RequireAny Require = "any"
	RequireAll Require = "all"
)

// Accepts reports whether the proofs satisfy the policy for the service's grant at the epoch, held
// by the boot (I3). Proofs of the kinds rebooted and human are always accepted, because each one
// shows that the whole boot is gone.
func (p Policy) Accepts(proofs []Proof, boot BootID, service ServiceName, epoch Epoch) bool {
	have := map[ProofKind]bool{}
	for _, proof := range proofs {
		if proof.covers(boot, service, epoch) {
			have[proof.Kind] = true
		}
	}
	if have[ProofRebooted] || have[ProofHuman] {
		return true
	}
	met := 0
	for _, kind := range p.Proofs {
		// I6: a virtual machine that is paused runs nothing, and neither does its watchdog. Its
		// storage client has to be cut off as well.
		if have[kind] && (kind != ProofWatchdog || have[ProofStorage]) {
			met++
		}
	}
	if p.Require == RequireAll {
		return met == len(p.Proofs) && met > 0
	}
	return met > 0
}

// needsOff reports whether the policy requires a bmc-off proof. A reboot or an operator's
// confirmation replaces it.
func (p Policy) needsOff() bool {
	return slices.Contains(p.Proofs, ProofBMCOff) && (p.Require == RequireAll || !slices.Contains(p.Proofs, ProofStorage))
}

// Uses reports whether the policy can use proofs of this kind.
func (p Policy) Uses(kind ProofKind) bool { return slices.Contains(p.kinds(), kind) }

// kinds returns the proofs that the policy names. It adds storage if the policy names watchdog,
// because a watchdog proof counts only with a storage proof.
func (p Policy) kinds() []ProofKind {
	if slices.Contains(p.Proofs, ProofWatchdog) && !slices.Contains(p.Proofs, ProofStorage) {
		return append(slices.Clone(p.Proofs), ProofStorage)
	}
	return p.Proofs
}

// counted returns the kind of the newest proof that the policy lists, otherwise that of the
// newest proof. It is shown to operators as the proof that ended the grant.
func (p Policy) counted(proofs []Proof, boot BootID, service ServiceName, epoch Epoch) ProofKind {
	var asked, other ProofKind
	for _, proof := range proofs {
		switch {
		case !proof.covers(boot, service, epoch):
		case slices.Contains(p.Proofs, proof.Kind), proof.Kind == ProofRebooted, proof.Kind == ProofHuman:
			asked = proof.Kind
		default:
			other = proof.Kind
		}
	}
	return cmp.Or(asked, other)
}

// covers reports whether the proof is about this boot and, if it is not of node scope, about this
// grant (I3).
func (p Proof) covers(boot BootID, service ServiceName, epoch Epoch) bool {
	if p.BootID != boot {
		return false
	}
	return p.Kind.Scope() == ScopeNode || (p.Service == service && p.Epoch == epoch)
}

// ProofStatus describes the proofs about a boot for one of its grants.
type ProofStatus struct {
	Accepted   bool
	AcceptedBy ProofKind   // the kind of proof that counted
	Missing    []ProofKind // kinds that the policy uses and that are not proven
	Ended      bool        // the grant has ended, by these proofs or otherwise
}

// ProofStatus returns how far the proofs about the boot satisfy the target's policy. It is for
// operators. It uses the current policy and grant, as Apply does for an open fence.
func (s *State) ProofStatus(boot BootID, t Target) ProofStatus {
	policy, proofs := s.EffectivePolicy(t.Service), s.proofs(boot)
	status := ProofStatus{
		Accepted:   policy.Accepts(proofs, boot, t.Service, t.Epoch),
		AcceptedBy: policy.counted(proofs, boot, t.Service, t.Epoch),
		Ended:      s.grantOf(t) == nil,
	}
	svc := s.Services[t.Service]
	if !status.Ended && svc.Grant.BootID == boot {
		status.Accepted = s.isHarmless(svc, proofs)
	}
	for _, kind := range policy.kinds() {
		if !slices.ContainsFunc(proofs, func(p Proof) bool { return p.Kind == kind && p.covers(boot, t.Service, t.Epoch) }) {
			status.Missing = append(status.Missing, kind)
		}
	}
	return status
}
