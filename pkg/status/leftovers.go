package status

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// recentlyBooted is how long after a boot the status explains why a node is not a candidate yet.
const recentlyBooted = 5 * time.Minute

// leftoverProblems returns findings for what an earlier boot or a stop has left on an online node, and for a node
// that has booted but is not a candidate yet.
func (b builder) leftoverProblems(name core.NodeName) []Finding {
	v := b.facts.View.Nodes[name]
	var list []Finding
	for _, service := range v.Stuck {
		list = append(list, Finding{
			Kind: kindLeftovers, Subject: AboutNode(name),
			Title: Fact("%s can't be stopped on this node", service),
			Cause: "a process or a network link can't be removed. The log of keepone-guard names it",
			Wait:  true,
			Steps: []string{
				"wait: it may disappear once its storage is cut off. Otherwise only a reboot helps",
				fmt.Sprintf("First move the other services away: `keepone drain %s`", name),
				fmt.Sprintf("Then: `keepone fence %s`", name),
			},
		})
	}
	if v.Report == nil {
		return list
	}
	for _, service := range slices.Sorted(maps.Keys(v.Report.Leftovers)) {
		if b.holds(name, service) || slices.Contains(v.Stuck, service) {
			continue // the pending stop is reported elsewhere
		}
		list = append(list, Finding{
			Kind: kindLeftovers, Subject: AboutNode(name),
			Title:  Fact("a part of %s is left on this node", service),
			Cause:  v.Report.Leftovers[service],
			Effect: fmt.Sprintf("Until it is gone, the node can't run %s", service),
			Wait:   true,
			Steps: []string{
				b.waitForLeftovers(service),
				fmt.Sprintf("If it stays, run on %s: `keepone service stop %s --local`. If that fails, reboot %[1]s", name, service),
			},
		})
	}
	if why := b.notEligibleReason(name); why != "" {
		list = append(list, Finding{
			Kind: kindBooted, Subject: AboutNode(name),
			Title: It("has booted, but is not a candidate yet"),
			Cause: fmt.Sprintf("%s (version %s, its clock is off by %s)", why, v.Report.Version, b.facts.Clocks[name].Abs().Round(10*time.Millisecond)),
			Wait:  true,
			Steps: []string{"wait"},
		})
	}
	return list
}

// waitForLeftovers returns the first step for what is left of a service. It names the causes for which a reboot would
// needlessly interrupt the node's VMs.
func (b builder) waitForLeftovers(service core.ServiceName) string {
	if b.state.Services[service].Epoch == 0 { // it has never started, so a job has mounted its volume
		return "stop the programs that use the mount, which an interrupted `keepone adopt` or `keepone volume create` has left"
	}
	if spec := b.state.Spec.Service(service); spec != nil && len(spec.Shares) > 0 {
		return "wait a few seconds. If a share does not respond, repair that first: processes that use it exit when its server is back"
	}
	return "wait a few seconds"
}

// holds reports whether a node has the grant for a service.
func (b builder) holds(node core.NodeName, service core.ServiceName) bool {
	g := b.state.Services[service].Grant
	return g != nil && g.Node == node
}

// notEligibleReason returns why a node that has just booted is not a candidate for a service, unless another
// problem already explains that.
func (b builder) notEligibleReason(name core.NodeName) string {
	node, v := b.state.Nodes[name], b.facts.View.Nodes[name]
	if node.Reason != core.ReasonBooted || node.Standby || b.facts.Now.Sub(node.Since) > recentlyBooted {
		return ""
	}
	for _, spec := range b.state.Spec.Services {
		isPresent := slices.ContainsFunc(v.Report.Holds, func(t core.Target) bool { return t.Service == spec.Name })
		if !b.state.Spec.MayHold(name, spec.Name) || isPresent || b.holds(name, spec.Name) {
			continue
		}
		_, vetoes := core.Candidates(b.state, b.facts.View, b.facts.Now, spec.Name, "")
		if why := vetoes[name]; why != "" && why != v.Report.Ready[spec.Name].Reason {
			return why
		}
	}
	return ""
}
