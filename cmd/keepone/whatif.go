package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

func whatIfCommand(c *console.Console) *cobra.Command {
	var lose, service string
	var bmcDead bool
	cmd := screenCommand(c, &cobra.Command{
		Use:   "what-if --lose NODE",
		Short: "Predict what happens if a node or host fails now",
		Long: "Simulates the failure on a copy of the cluster's state, and changes nothing. The output shows each step, how the node " +
			"would be fenced, the expected duration, and anything that would prevent the failover. After `keepone opennebula setup` " +
			"it also shows where the VMs would restart.\n\n" +
			"Two cases are predicted: the machine fails while its BMC still responds, and its plug is pulled so that the BMC has no " +
			"power either.\n\n" +
			"The exit code is 1 if a service would stop or stay down in the first case.",
		Annotations: map[string]string{likelyFlag: "lose", acceptsHosts: "yes"},
		Example:     "keepone what-if --lose n1\nkeepone what-if --lose n1 --bmc-dead",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		if lose == "" {
			return result{}, console.WrongUsage(errors.New("missing --lose NODE"))
		}
		found, state, err := predictLoss(cmd.Context(), c, whatif.Loss{Node: core.NodeName(lose), BMCDead: bmcDead, Service: core.ServiceName(service)})
		if err != nil {
			return result{}, err
		}
		var cost api.Cost
		if err := c.Query(cmd.Context(), api.MethodCosts, api.Costs{Node: core.NodeName(lose)}, &cost); err == nil { // otherwise the cost is unknown
			found.NotPoweredOff = cmp.Or(cost.Reason, found.NotPoweredOff)
		}
		forecasts := forecastVMs(cmd.Context(), c, opennebula.ForecastRequest{Node: core.NodeName(lose), Service: core.ServiceName(service)})
		noRestart := hostWithoutRestart(state, found, forecasts)
		if noRestart != "" {
			for i, f := range forecasts {
				forecasts[i] = opennebula.Forecast{Service: f.Service, Starts: map[string][]int{}, Waits: []opennebula.Wait{}, Unknown: noRestart}
			}
		}
		opennebula.Forecasts.Set(&found.Extra, forecasts)
		return result{
			value: found, problems: slices.ContainsFunc(found.Services, func(s report.WhatIfService) bool { return s.Missing != "" }),
			text: func(w io.Writer, s terminal.Style) error { return whatIfText(w, found, forecasts, noRestart, s) },
		}, nil
	})
	cmd.Flags().StringVar(&lose, "lose", "", "`node` or standalone host that fails")
	cmd.Flags().BoolVar(&bmcDead, "bmc-dead", false, "assume that none of its fence devices responds")
	cmd.Flags().StringVar(&service, "service", "", "only show this `service`")
	return cmd
}

// whatIfText writes both cases of a prediction. noRestart is the result of hostWithoutRestart.
func whatIfText(w io.Writer, loss report.WhatIf, forecasts []opennebula.Forecast, noRestart string, style terminal.Style) error {
	var rest strings.Builder
	var err error
	if noRestart == "" {
		err = opennebula.ForecastText(&rest, loss, forecasts, style)
	} else {
		p := terminal.Printer{Style: style}
		p.Problem(noRestart, "")
		rest.WriteString("\n" + p.String())
	}
	mayDiffer := loss.BMC == "" && loss.NoAction == "" && noRestart == ""
	if loss.Unplugged != nil && mayDiffer {
		err = errors.Join(err, report.UnpluggedText(&rest, loss, style), opennebula.UnpluggedForecastText(&rest, loss, forecasts, style))
	}
	if style.Lines > 0 { // the steps matter least, so they are shortened first
		style.Lines = max(style.Lines-strings.Count(rest.String(), "\n"), style.Lines/2)
	}
	if err := errors.Join(err, report.WhatIfText(w, loss, style)); err != nil {
		return err
	}
	_, err = io.WriteString(w, rest.String())
	return err
}

// hostWithoutRestart returns why keepone would not restart the VMs of a lost standalone host. It returns "" if keepone
// would, and for a node.
func hostWithoutRestart(state core.State, loss report.WhatIf, forecasts []opennebula.Forecast) string {
	name := core.NodeName(loss.Lose)
	hasStorageFence := slices.ContainsFunc(forecasts, func(f opennebula.Forecast) bool { return f.StorageFence != nil })
	switch {
	case state.Spec.Host(name) == nil:
	case loss.BMC != "" && !hasStorageFence:
		return fmt.Sprintf("The VMs of %s would stay down, because only its BMC can prove that a standalone host is off", name)
	case !state.HasGuard(name):
		return fmt.Sprintf("%s has no guard, so its VMs would stay down until OpenNebula's host hook starts them. `keepone host add root@%[1]s` installs the guard", name)
	}
	return ""
}

// predictLoss returns the prediction, and the State that it was made from.
func predictLoss(ctx context.Context, c *console.Console, q whatif.Loss) (prediction report.WhatIf, state core.State, err error) {
	survey := cephSurvey(ctx, c)
	err = retryUntilSettled(ctx, func() error {
		snapshot, err := leaderSnapshot(ctx, c)
		if err == nil {
			state = snapshot.State
			if node := snapshot.State.Spec.Machine(q.Node); node != nil {
				q.Ceph = survey.Recovery(*node)
			}
			prediction, err = report.NewWhatIfWithUnplugged(snapshot, c.Views, q)
		}
		return err
	})
	return prediction, state, err
}

// forecastVMs returns nothing if keeponed is too old for the request, or does not respond.
func forecastVMs(ctx context.Context, c *console.Console, request opennebula.ForecastRequest) (all []opennebula.Forecast) {
	if err := c.Query(ctx, opennebula.MethodForecast, request, &all); err != nil {
		return nil
	}
	return all
}

// cephSurvey returns the zero value if Ceph does not report whether it runs on the nodes.
func cephSurvey(ctx context.Context, c *console.Console) ceph.Survey {
	var found api.Ceph
	if err := c.Query(ctx, api.MethodCeph, struct{}{}, &found); err != nil {
		return ceph.Survey{}
	}
	return found.Survey
}

// leaderSnapshot returns the leader's view, or an error without a quorum. A follower lacks the facts on which
// the leader bases its decisions.
func leaderSnapshot(ctx context.Context, c *console.Console) (api.Snapshot, error) {
	snapshot, err := c.Snapshot(ctx)
	if err != nil || snapshot.Facts.Quorum {
		return snapshot, err
	}
	st := status.NewStatus(snapshot, c.Views)
	if card, exists := st.Card(status.KindQuorum.ID); exists && card.Wait {
		return snapshot, errElection
	}
	return snapshot, fmt.Errorf("%w: this command needs a leader. `keepone status` shows which nodes are unreachable", console.ErrNoQuorum)
}

var errElection = fmt.Errorf("%w: this command needs a leader, and none has been elected yet. Try again, or see `keepone status`", console.ErrNoQuorum)

// retryUntilSettled repeats query during an election, while a new leader waits for the reports of the nodes, and while
// Pacemaker's scheduler is running.
func retryUntilSettled(ctx context.Context, query func() error) error {
	const interval = 500 * time.Millisecond
	for began := time.Now(); ; {
		err := query()
		timeout := 5 * time.Second // an election takes about 1 s, and the new leader has all reports 2 s later
		if errors.Is(err, whatif.ErrManagerPending) {
			timeout = 20 * time.Second
		}
		maySettle := whatif.IsTemporary(err) || errors.Is(err, errElection)
		if !maySettle || time.Since(began) >= timeout {
			return err
		}
		if clock.Pause(ctx, interval) != nil {
			return ctx.Err()
		}
	}
}
