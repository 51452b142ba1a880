package fence

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// Targets returns the grants that a committed order must cut off, with the storage order for each
// (I6).
func Targets(state core.State, order core.Fence) []Target {
	var all []Target
	node := state.Spec.Node(order.Node)
	for _, t := range order.Targets {
		svc := state.Services[t.Service]
		spec := state.Spec.Service(t.Service)
		hasEnded := svc.Grant == nil || svc.Grant.Epoch != t.Epoch
		if spec == nil || hasEnded {
			continue
		}
		cut := storage.CutOff{Volume: spec.Volume, Epoch: t.Epoch + 1, Addresses: slices.Clone(svc.Grant.Clients)}
		if node != nil {
			cut.From = slices.Clone(node.Links)
		}
		for _, old := range svc.LostClients { // a client that was not committed is found by its node's addresses
			cut.Addresses = append(cut.Addresses, old.Addresses...)
			if was := state.Spec.Node(old.Node); was != nil && old.Node != order.Node {
				cut.From = append(cut.From, was.Links...)
			}
		}
		all = append(all, Target{
			Target: t, Policy: policyOf(state, order, t.Service), CutOff: cut, Stopped: hasStopped(state, order, *svc.Grant),
		})
	}
	return all
}

// hasStopped reports whether the service has stopped on its holder: the holder says so, or it sent no
// heartbeat for the length of a lease before the order, and its guard stops the service then (I5).
func hasStopped(state core.State, order core.Fence, g core.Grant) bool {
	silent := order.LastHeartbeat != 0 && order.Ordered.Sub(order.LastHeartbeat) >= state.Spec.Timing.Lease
	return silent || g.Phase == core.PhaseContained
}

// policyOf returns the policy for one target. Storage is cut off whatever the policy requires if
// the node itself reports that nothing of the service runs (see core.FencedOff), or if power-off is
// not allowed. Processes that hang in I/O there then end with an error, and the node can report
// that.
func policyOf(state core.State, order core.Fence, name core.ServiceName) core.Policy {
	policy := state.EffectivePolicy(name)
	cutOffIsEnough := policy.Require != core.RequireAll && slices.Contains(policy.Proofs, core.ProofStorage)
	mayOnlyCutOff := !order.MayPowerOff && !order.WholeNode
	// I3: this only selects what the attempt tries. core still ends the grant by the service's own policy.
	if state.HasStoppedWriting(name) || (mayOnlyCutOff && !cutOffIsEnough) {
		return core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofStorage}}
	}
	return policy
}

// Stands reports whether the committed fence still authorises the attempt that started with order. A power-off must
// never come after its fence was closed or reassigned.
func Stands(state core.State, order core.Fence) bool {
	current, ok := find(state, order.ID)
	if !ok || !current.Open() || current.Attempt != order.Attempt {
		return false
	}
	// Boot withdraws the permission without a new attempt, because a power-off would hit the node's next boot.
	powerOffWithdrawn := order.MayPowerOff && !current.MayPowerOff
	return !powerOffWithdrawn
}

// Ended returns the command that reports the end of an attempt, and false if the attempt has closed its fence. A
// confirmed attempt may leave the fence open, because it may have had fewer targets than the policy requires.
func Ended(state core.State, order core.Fence, r Result) (core.EndAttempt, bool) {
	c := core.EndAttempt{Fence: order.ID, Attempt: order.Attempt, Note: r.Note}
	if r.Confirmed {
		c.Note += "; the policy requires more proofs, or a report from the node that the service has stopped there"
	}
	return c, !r.Confirmed || Stands(state, order)
}

// LeasesOver reports whether the leases of all targets of a fence are over, according to State.
func LeasesOver(state core.State, id uint64) bool {
	order, ok := find(state, id)
	return ok && !slices.ContainsFunc(order.Targets, func(t core.Target) bool { return !t.LeaseOver })
}

func find(state core.State, id uint64) (core.Fence, bool) {
	for _, order := range state.Fences {
		if order.ID == id {
			return order, true
		}
	}
	return core.Fence{}, false
}
