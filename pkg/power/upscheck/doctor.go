package upscheck

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// workCheck has a node check the UPSes now.
const workCheck = "ups-check"

// doctorTimeout covers two inspections and a login.
const doctorTimeout = 3*requestTimeout + confirmDelay + 2*time.Second

// Handle registers the work that Doctor requests from each node.
func (c *Checker) Handle() {
	requests.HandleWork(c.Server, workCheck, func(ctx context.Context, _ string, _ struct{}, _ func(string)) (*plan.UPSCheck, error) {
		state := c.Cluster.State()
		return c.check(ctx, &state, loginNow), nil
	})
}

// Doctor has every online node check the UPSes, and returns the lines of `keepone doctor`. Only warnings fail: an
// operator may be unable to remove the other findings.
func (c *Checker) Doctor(ctx context.Context) []api.Check {
	state := c.Cluster.State()
	if state.Spec.Power == nil {
		return nil
	}
	checks, lines := c.askNodes(ctx, &state)
	if len(checks) == 0 {
		return lines
	}
	findings := plan.UPSFindings(state.Spec, checks)
	for _, f := range findings {
		lines = append(lines, f.Check())
	}
	for _, ups := range state.Spec.Power.UPSes {
		name := plan.UPSName(ups)
		if !slices.ContainsFunc(findings, func(f plan.UPSFinding) bool { return f.UPS == name }) {
			text := fmt.Sprintf("%s is ready for an outage. upsd does not reveal whether the user %s has \"instcmds = shutdown.return\"", name, ups.User)
			lines = append(lines, api.Check{What: "UPS", OK: true, Text: text})
		}
	}
	return lines
}

// askNodes returns the checks of the online nodes, and a line for each one that has failed to respond.
func (c *Checker) askNodes(ctx context.Context, state *core.State) (map[core.NodeName]*plan.UPSCheck, []api.Check) {
	ctx, cancel := clock.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	nodes := slices.DeleteFunc(state.NodeNames(), func(node core.NodeName) bool { return state.Nodes[node].State != core.NodeOnline })
	results := make([]*plan.UPSCheck, len(nodes))
	errs := make([]error, len(nodes))
	var group clock.Group
	for i, node := range nodes {
		group.Go(ctx, func(ctx context.Context) {
			results[i], errs[i] = requests.Ask[*plan.UPSCheck](ctx, c.Server, requests.Caller{Name: "keepone doctor"}, node, workCheck, struct{}{}, func(string) {})
		})
	}
	group.Wait()
	checks := map[core.NodeName]*plan.UPSCheck{}
	var failures []api.Check
	for i, node := range nodes {
		if errs[i] != nil {
			failures = append(failures, api.Check{Node: node, What: "UPS", Text: fmt.Sprintf("the node has not checked the UPSes: %v", errs[i])})
		} else if results[i] != nil {
			checks[node] = results[i]
		}
	}
	return checks, failures
}
