package fence

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/worker"
)

// Targets returns the grants that a committed order must cut off, with the storage order for each
// (I6).
func Targets(state core.State, order core.Fence) []Target {
	var all []Target
	node := state.Spec.Node(order.Node)
	for _, t := range order.Targets {
		svc, ok := state.Services[t.Service]
		spec := state.Spec.Service(t.Service)
		if !ok || spec == nil || svc.Grant == nil || svc.Grant.Epoch != t.Epoch {
			continue
		}
		cut := worker.CutOff{Volume: spec.Volume, Epoch: t.Epoch + 1, Addresses: slices.Clone(svc.Grant.Clients)}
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
			Target: t, Policy: policyOf(state, order, *svc.Grant, t.Service), CutOff: cut, Stopped: hasStopped(state, order, *svc.Grant),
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
func policyOf(state core.State, order core.Fence, g core.Grant, name core.ServiceName) core.Policy {
	policy := state.Spec.PolicyOf(name)
	enough := policy.Require != core.RequireAll && slices.Contains(policy.Proofs, core.ProofStorage)
	if g.Phase == core.PhaseContained || !order.MayPowerOff && !order.WholeNode && !enough {
		return core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofStorage}}
	}
	return policy
}

// Stands reports whether the order is still the one that its attempt started with. A power-off must
// never come after the end of its order.
func Stands(state core.State, order core.Fence) bool {
	now, ok := find(state, order.ID)
	return ok && now.Open() && now.Attempt == order.Attempt && (now.MayPowerOff || !order.MayPowerOff)
}

// Ended returns the command that reports the end of an attempt; false if its fence is closed. A
// confirmed attempt may have had fewer targets than the policy requires.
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
