package core

import "slices"

// hasGrant reports whether the boot has the grant of any service.
func (s *State) hasGrant(boot BootID) bool {
	for _, svc := range s.Services {
		if svc.Grant != nil && svc.Grant.BootID == boot {
			return true
		}
	}
	return false
}

// proofs returns every proof about the boot.
func (s *State) proofs(boot BootID) []Proof {
	var all []Proof
	for _, f := range s.Fences {
		if f.BootID == boot {
			all = append(all, f.Proofs...)
		}
	}
	return all
}

// openFence returns the open fence of the boot, or nil.
func (s *State) openFence(boot BootID) *Fence {
	for i := range s.Fences {
		if s.Fences[i].BootID == boot && s.Fences[i].Open() {
			return &s.Fences[i]
		}
	}
	return nil
}

// FencedOff returns true if the proofs make the service's grant harmless (I3), and the kind of
// proof that counted.
func (s *State) FencedOff(svc Service) (ProofKind, bool) {
	g := svc.Grant
	if g == nil {
		return "", false
	}
	proofs := s.proofs(g.BootID)
	if !s.isHarmless(svc, proofs) {
		return "", false
	}
	return s.EffectivePolicy(svc.Name).counted(proofs, g.BootID, svc.Name, g.Epoch), true
}

// isHarmless reports whether the proofs are enough to end the service's grant (I3). They are if the
// service's effective policy accepts them.
//
// For a contained grant that has nothing left for its shares, a storage proof is enough. Only
// writes that the holder's kernel has not sent yet could still do harm, and the storage proof shows
// that they can't reach the image. A bmc-off proof shows that only if the BMC is right, so it
// counts only if the policy accepts it. Waiting for the storage proof costs nothing: while Ceph
// does not respond, no other node could start the service.
func (s *State) isHarmless(svc Service, proofs []Proof) bool {
	g := svc.Grant
	if s.EffectivePolicy(svc.Name).Accepts(proofs, g.BootID, svc.Name, g.Epoch) {
		return true
	}
	return s.HasStoppedWriting(svc.Name) && slices.ContainsFunc(proofs, func(p Proof) bool {
		counts := p.Kind == ProofStorage || (p.Kind == ProofBMCOff && s.endsContainedByBMC())
		return counts && p.covers(g.BootID, svc.Name, g.Epoch)
	})
}

// provenOff reports whether there is a proof of node scope about the boot.
func (s *State) provenOff(boot BootID) bool {
	_, off := s.NodeProof(boot)
	return off
}

// NodeProof returns the first proof of node scope about the boot.
func (s *State) NodeProof(boot BootID) (Proof, bool) {
	for _, p := range s.proofs(boot) {
		if p.BootID == boot && p.Kind.Scope() == ScopeNode {
			return p, true
		}
	}
	return Proof{}, false
}

// lastNodeProof returns the newest proof of node scope about the boot.
func (s *State) lastNodeProof(boot BootID) (Proof, bool) {
	for _, p := range slices.Backward(s.proofs(boot)) {
		if p.Kind.Scope() == ScopeNode {
			return p, true
		}
	}
	return Proof{}, false
}

// ClientProofs returns the storage proofs for the targets of the boot's newest fence. all is true
// if every target has one, and every grant that the boot still has. It is false while a grant may write
// to more than its volume.
//
// A boot that is down and held nothing needs no proof once an attempt to prove its power off has
// failed. A closed fence says nothing about a node that was heard after it.
func (s *State) ClientProofs(boot BootID) (proofs []Proof, all bool) {
	var newest Fence
	for _, f := range s.Fences {
		if f.BootID == boot {
			newest = f
		}
	}
	node := s.Nodes[newest.Node]
	// I3: Pacemaker starts resources elsewhere on these proofs, and the node may have started others after the fence.
	mayHaveRunSince := node.BootID != boot || node.State == NodeOnline || newest.Closed <= node.LastHeartbeat
	if !newest.Open() && mayHaveRunSince {
		return nil, false
	}
	if len(newest.Targets) == 0 {
		return nil, newest.State == FenceFailed && s.downWithoutGrants(boot)
	}
	for _, t := range newest.Targets {
		if p, ok := s.clientProof(boot, t.Service, t.Epoch); ok {
			proofs = append(proofs, p)
		}
	}
	held := slices.ContainsFunc(s.grantsOf(boot), func(t Target) bool {
		_, cut := s.clientProof(boot, t.Service, t.Epoch)
		return !cut || s.mayWriteOutside(t)
	})
	return proofs, len(proofs) == len(newest.Targets) && !held
}

// clientProof returns the first proof that the storage clients of this grant are cut off.
func (s *State) clientProof(boot BootID, service ServiceName, epoch Epoch) (Proof, bool) {
	for _, p := range s.proofs(boot) {
		if p.Kind.Scope() == ScopeClient && p.covers(boot, service, epoch) {
			return p, true
		}
	}
	return Proof{}, false
}

// downWithoutGrants reports whether the boot's node is down and has neither a grant nor a lost
// storage client that is not cut off yet.
func (s *State) downWithoutGrants(boot BootID) bool {
	var down NodeName
	for name, node := range s.Nodes {
		if node.BootID == boot && node.State == NodeDown {
			down = name
		}
	}
	for _, svc := range s.Services {
		if svc.Grant != nil && svc.Grant.BootID == boot {
			return false
		}
		for _, c := range svc.LostClients {
			if _, proven := s.clientProof(c.BootID, svc.Name, c.Epoch); c.Node == down && !proven {
				return false
			}
		}
	}
	return down != ""
}
