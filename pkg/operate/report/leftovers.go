package report

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// recentlyBooted is how long after a boot the status explains why a node is not a candidate yet.
const recentlyBooted = 5 * time.Minute

// leftoverProblems reports what an earlier boot or a stop has left on an online node, and why a
// node that has booted is not a candidate yet.
func (b builder) leftoverProblems(name core.NodeName) []Problem {
	about, v := "node "+string(name), b.facts.View.Nodes[name]
	var list []Problem
	for _, service := range v.Stuck {
		list = append(list, NewProblem(
			"leftovers", about, fmt.Sprintf("%s can't be stopped on this node: a process or a network link does not end. The log of keepone-guard names it", service),
			fmt.Sprintf("wait: it may end once its storage is cut off. Otherwise only a reboot helps. "+
				"First move the other services away: `keepone drain %[1]s`. Then: `keepone fence %[1]s`", name)))
	}
	if v.Report == nil {
		return list
	}
	for _, service := range slices.Sorted(maps.Keys(v.Report.Leftovers)) {
		if g := b.state.Services[service].Grant; g != nil && g.Node == name || slices.Contains(v.Stuck, service) {
			continue // its stop is reported
		}
		list = append(list, NewProblem(
			"leftovers", about, fmt.Sprintf("a part of %s is left on this node: %s. Until it is gone, the node can't take %[1]s", service, v.Report.Leftovers[service]),
			fmt.Sprintf("wait a few seconds. If it stays, run on %s: `keepone service stop %s --local`. If that fails, reboot %s", name, service, name)))
	}
	if why := b.notEligibleReason(name); why != "" {
		list = append(list, NewProblem("booted", about, fmt.Sprintf("it has booted, but is not a candidate yet: %s (version %s, its clock is off by %s)",
			why, v.Report.Version, b.facts.Clocks[name].Abs().Round(10*time.Millisecond)), "wait"))
	}
	return list
}

// notEligibleReason returns why a node that has just booted is not a candidate for a service,
// unless another problem says it.
func (b builder) notEligibleReason(name core.NodeName) string {
	node, v := b.state.Nodes[name], b.facts.View.Nodes[name]
	if node.Reason != core.ReasonBooted || node.Standby || b.facts.Now.Sub(node.Since) > recentlyBooted {
		return ""
	}
	for _, spec := range b.state.Spec.Services {
		g := b.state.Services[spec.Name].Grant
		if !b.state.Spec.MayHold(name, spec.Name) || len(v.Report.Leftovers[spec.Name]) > 0 || g != nil && g.Node == name {
			continue
		}
		_, vetoes := core.Candidates(b.state, b.facts.View, b.facts.Now, spec.Name, "")
		if why := vetoes[name]; why != "" && why != v.Report.Ready[spec.Name].Reason {
			return why
		}
	}
	return ""
}
