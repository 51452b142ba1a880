package web

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/browser"
	"github.com/keepone-ha/keepone/test/lab"
)

// underPacemaker: the page predicts what bans would do. It does not say to wait while they keep the front-end down, and it
// explains why Pacemaker starts nothing for a silent holder.
func underPacemaker(ctx context.Context, n night) error {
	crmResource := func(args ...string) func() error {
		return func() error {
			_, err := n.other.Exec(ctx, append([]string{"crm_resource", "--resource", "container-" + harness.Service}, args...)...)
			return err
		}
	}
	awaits := func(condition string) func() error {
		return func() error { return n.Await(time.Minute, condition) }
	}
	third, forecast := n.AnyUp(n.holder, n.other), tileOf(n.holder)+" .forecast"
	// Without client_scope, only a node that loses its BMC too is not replaced.
	const needsBMC, needsNode = "If its plug is pulled, the front-end would stay down", "If it fails, the front-end would stay down"
	return harness.InTurn(
		n.visit(n.other), awaits(browser.Has(forecast, needsBMC)),
		crmResource("--ban", "--node", n.other.Name), crmResource("--ban", "--node", third.Name), awaits(browser.Has(forecast, needsNode)),
		crmResource("--ban", "--node", n.holder.Name),
		awaits(browser.Has(".todo", "You have to act")), n.Sees(browser.Has(".steps code", "pcs constraint delete cli-ban-")),
		n.IsAccessible, pictures(n.Visit, "pacemaker-banned"),
		crmResource("--clear", "--node", n.holder.Name), awaits(browser.RunsOn(n.holder.Name)),
		crmResource("--clear"), awaits(browser.Has(forecast, needsBMC)),

		n.recordStatements, func() error { return n.holder.Isolate(ctx, lab.AllLinks, lab.BothWays) },
		awaits(browser.Has(".cards", "Pacemaker does not start")), n.Sees(browser.Has(".cards", "keepone fence "+n.holder.Name)),
		pictures(n.Visit, "pacemaker-spared"),
		n.runs(ctx, n.other, "fence", n.holder.Name, "--yes"), awaits(frontEndRuns),
		n.hasSaid("may pass by itself", "You have to act"),
	)
}
