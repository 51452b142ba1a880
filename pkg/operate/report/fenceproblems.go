package report

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
)

// fenceRank returns RankServiceDown if a service is down until the fence is confirmed.
func (b builder) fenceRank(f core.Fence, s Status) Rank {
	for _, svc := range s.Services {
		if svc.State == StateFencing && svc.Holder == string(f.Node) {
			return RankServiceDown
		}
	}
	return RankNodeLost
}

// fenceProblem reports an open fence.
func (b builder) fenceProblem(f core.Fence) Problem {
	about, attempt := "node "+string(f.Node), fmt.Sprintf("attempt %d", max(f.Attempt, 1))
	last := ""
	if f.Note != "" {
		last = "Last attempt: " + f.Note
	}
	if service := b.hangingService(f); service != "" {
		left := ""
		if r := b.facts.View.Nodes[f.Node].Report; r != nil && r.Leftovers[service] != "" {
			left = "Still there: " + r.Leftovers[service]
		}
		text := fmt.Sprintf("%[1]s does not stop on this node. The node itself answers, so keepone cuts off only the storage of %[1]s (%[2]s)", service, attempt)
		return NewProblem(kindFence, about, sentences(text, left, last), fmt.Sprintf(
			"wait. If it does not end, run on %[2]s: `keepone service stop %[1]s --local`. That shows what is left. "+
				"If that does not help either: `keepone fence %[2]s` powers it off with everything on it", service, f.Node))

	}
	if b.state.Spec.Host(f.Node) != nil {
		return NewProblem(kindFence, "host "+string(f.Node), sentences("it is being fenced: "+f.Reason+" ("+attempt+")", last), "wait. If it does not end, its BMC needs repair: `keepone fence check`")
	}
	v := b.facts.View.Nodes[f.Node]
	online := v.Live == core.LiveOnline && v.BootID == f.BootID
	if online && !f.WholeNode && !f.MayPowerOff {
		text := "the storage client of a service on this node is not cut off yet (" + attempt + "). The service waits for that. The node itself answers"
		return NewProblem(kindFence, about, sentences(text, last), "fix the cause, usually Ceph or the rights of keepone's key. The node can stay on")
	}
	text := "it is being fenced"
	if f.Reason != "" {
		text += ": " + f.Reason
	}
	text += ". There is no proof yet that it can't write any more (" + attempt + "). Its services start on other nodes only after that"
	if online {
		return NewProblem(kindFence, about, sentences(text, last), "wait. If it does not end, its BMC needs repair: `keepone fence check`")
	}
	return NewProblem(kindFence, about, sentences(text, last), "wait, or fix what the last attempt names. "+confirmAdvice(string(f.Node)))
}

// hangingService returns the service that a fence is for, if its node answers and only this service
// does not stop. Otherwise it returns "".
func (b builder) hangingService(f core.Fence) core.ServiceName {
	v := b.facts.View.Nodes[f.Node]
	if f.WholeNode || f.MayPowerOff || len(f.Targets) != 1 || v.Live != core.LiveOnline || v.BootID != f.BootID {
		return ""
	}
	if g := b.state.Services[f.Targets[0].Service].Grant; g == nil || g.Phase != core.PhaseReleasing {
		return ""
	}
	return f.Targets[0].Service
}
