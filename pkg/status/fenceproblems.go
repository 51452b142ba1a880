package status

import (
	"fmt"
	"slices"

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

// fenceProblem returns the finding for an open fence.
func (b builder) fenceProblem(fence core.Fence) Finding {
	const repairBMC = "If it does not finish, its BMC needs repair: `keepone fence check`"
	attempt := fmt.Sprintf("(attempt %d)", max(fence.Attempt, 1))
	f := Finding{Kind: kindFence, Subject: AboutNode(fence.Node), Title: It("is being fenced"), Cause: fence.Reason}
	if fence.Note != "" {
		f.Evidence = "Last attempt: " + fence.Note
	}
	view := b.facts.View.Nodes[fence.Node]
	isOnline := view.Live == core.LiveOnline && view.BootID == fence.BootID
	noProof := "There is no proof yet that it can't write any more " + attempt + ". Its services start on other nodes only after that"
	hanging := b.hangingService(fence)
	var writer core.ServiceName // its volume is cut off, but it writes to more than that
	if i := slices.IndexFunc(fence.Targets, b.state.AwaitsOutsideProof); i >= 0 {
		writer = fence.Targets[i].Service
		noProof = fmt.Sprintf("It is cut off from the volume of %s, but may still write to %s. So %[1]s can't start on another node yet",
			writer, b.state.OutsideWrites(writer))
	}
	switch {
	case writer != "" && isOnline && !fence.MayPowerOff:
		f.Title = It("may still write to %s", b.state.OutsideWrites(writer))
		f.Variant = "outside-writes"
		f.Effect = fmt.Sprintf("%s waits until the node has stopped it and written its data back. The node itself responds", writer)
		return b.waitUnlessStuck(f,
			"If a share does not respond on "+string(fence.Node)+", repair that. If keeponed is down there, start it",
			fmt.Sprintf("If that is not possible: `keepone fence %s` powers it off with everything on it", fence.Node))
	case hanging != "":
		f.Title, f.Cause = Fact("%s does not stop on this node", hanging), ""
		f.Effect = fmt.Sprintf("The node itself responds, so keepone cuts off only the storage of %s %s", hanging, attempt)
		if view.Report != nil && view.Report.Leftovers[hanging] != "" {
			f.Effect += ". Still there: " + view.Report.Leftovers[hanging]
		}
		return b.waitUnlessStuck(f,
			fmt.Sprintf("If it does not stop, run on %s: `keepone service stop %s --local`. That shows what is left", fence.Node, hanging),
			fmt.Sprintf("If that does not help either: `keepone fence %s` powers it off with everything on it", fence.Node))
	case b.state.Spec.Host(fence.Node) != nil:
		f.Subject = AboutHost(fence.Node)
		f.Cause += " " + attempt
		return b.waitUnlessStuck(f, repairBMC)
	case isOnline && !fence.WholeNode && !fence.MayPowerOff:
		f.Title, f.Cause = Fact("the storage client of a service on this node is not cut off yet %s", attempt), ""
		f.Variant = "storage-client"
		f.Effect = "The service waits for that. The node itself responds"
		return b.waitUnlessStuck(f,
			"If an attempt fails, fix its error, usually in the storage or in the permissions of keepone's key. The node can stay on",
			fmt.Sprintf("If that is not possible: `keepone fence %s` powers it off with everything on it", fence.Node))
	case isOnline:
		f.Effect = noProof
		return b.waitUnlessStuck(f, repairBMC)
	}
	f.Effect = noProof
	f.Steps = append([]string{"wait, or fix the error of the last attempt"}, confirmAdvice(string(fence.Node))...)
	if writer != "" {
		f.Steps[0] = "wait, or bring it back. " + b.powerOffStep(fence.Node)
	}
	f.Wait = !b.isStuck(fence.Node)
	f.NeedsConfirmation = true
	return f
}

// waitUnlessStuck returns the finding of a fence with its steps. The first step is to wait, unless the fence has
// already taken too long.
func (b builder) waitUnlessStuck(f Finding, steps ...string) Finding {
	f.Wait = !b.isStuck(core.NodeName(f.Subject.Name))
	if f.Wait {
		f.Steps = []string{"wait"}
	} else {
		f.MayPass = b.awaitsSlowDevice(core.NodeName(f.Subject.Name))
	}
	f.Steps = append(f.Steps, steps...)
	return f
}

// hangingService returns the service that a fence is for, if its node responds and only this service fails to stop.
// Otherwise it returns "".
func (b builder) hangingService(f core.Fence) core.ServiceName {
	v := b.facts.View.Nodes[f.Node]
	isForOneService := !f.WholeNode && !f.MayPowerOff && len(f.Targets) == 1
	isOnline := v.Live == core.LiveOnline && v.BootID == f.BootID
	if !isForOneService || !isOnline {
		return ""
	}
	if g := b.state.Services[f.Targets[0].Service].Grant; g == nil || g.Phase != core.PhaseReleasing {
		return ""
	}
	return f.Targets[0].Service
}
