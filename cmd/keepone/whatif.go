package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
	"github.com/keepone-ha/keepone/pkg/operate/whatif"
)

func whatIfCommand(c *console.Console) *cobra.Command {
	var lose, service string
	var bmcDead bool
	cmd := nightCommand(c, &cobra.Command{
		Use: "what-if --lose NODE", Short: "Predict what happens if a node is lost now",
		Long: "Applies the leader's rules to a copy of the cluster's state. Nothing is changed. " +
			"It shows each step, the proof, the expected time, and what would prevent the failover. After `keepone opennebula setup` it also shows where the node's VMs would start.\n\n" +
			"The exit code is 1 if a service would stay down or go down.",
		Example: "keepone what-if --lose n1\nkeepone what-if --lose n1 --bmc-dead",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		if lose == "" {
			return result{}, console.WrongUsage(errors.New("which node? --lose NODE"))
		}
		found, err := predictLoss(cmd.Context(), c, whatif.Loss{Node: core.NodeName(lose), BMCDead: bmcDead, Service: core.ServiceName(service)})
		if err != nil {
			return result{}, err
		}
		var cost op.Cost
		if err := c.Query(cmd.Context(), op.MethodCosts, op.Costs{Node: core.NodeName(lose)}, &cost); err == nil { // else it is not known
			found.NotPoweredOff = cost.Reason
		}
		guests := forecastGuests(cmd.Context(), c, opennebula.ForecastRequest{Node: core.NodeName(lose), Service: core.ServiceName(service)})
		opennebula.Forecasts.Set(&found.Extra, guests)
		return result{
			value: found, problems: slices.ContainsFunc(found.Services, func(s report.WhatIfService) bool { return s.Missing != "" }),
			text: func(w io.Writer, s terminal.Style) error {
				return errors.Join(report.WhatIfText(w, found, s), opennebula.ForecastText(w, found, guests, s))
			},
		}, nil
	})
	cmd.Flags().StringVar(&lose, "lose", "", "`node` that loses its power")
	cmd.Flags().BoolVar(&bmcDead, "bmc-dead", false, "assume that its BMC does not answer either")
	cmd.Flags().StringVar(&service, "service", "", "only show this `service`")
	return cmd
}

func predictLoss(ctx context.Context, c *console.Console, q whatif.Loss) (answer report.WhatIf, err error) {
	survey := cephSurvey(ctx, c)
	err = retryUntilSettled(ctx, func() error {
		snapshot, err := leaderSnapshot(ctx, c)
		if err == nil {
			if node := snapshot.State.Spec.Node(q.Node); node != nil {
				q.Ceph = survey.Recovery(*node)
			}
			answer, err = report.NewWhatIf(snapshot, c.Views, q)
		}
		return err
	})
	return answer, err
}

// forecastGuests returns nothing if keeponed is too old for the request, or does not answer it.
func forecastGuests(ctx context.Context, c *console.Console, ask opennebula.ForecastRequest) (all []opennebula.Forecast) {
	if err := c.Query(ctx, opennebula.MethodForecast, ask, &all); err != nil {
		return nil
	}
	return all
}

// cephSurvey returns the zero value if Ceph does not say whether it runs on the nodes.
func cephSurvey(ctx context.Context, c *console.Console) ceph.Survey {
	var found op.Ceph
	if err := c.Query(ctx, op.MethodCeph, struct{}{}, &found); err != nil {
		return ceph.Survey{}
	}
	return found.Survey
}

// leaderSnapshot returns what the leader sees. Only the leader sees what its decisions depend on.
func leaderSnapshot(ctx context.Context, c *console.Console) (op.Snapshot, error) {
	snapshot, err := c.Snapshot(ctx)
	if err == nil && !snapshot.Facts.Quorum {
		err = console.ErrNoQuorum
	}
	return snapshot, err
}

// retryUntilSettled repeats ask while a new leader waits for the reports of the nodes.
func retryUntilSettled(ctx context.Context, ask func() error) error {
	const interval, maxTries = 500 * time.Millisecond, 8 // a new leader has all reports after 2 s
	for try := 1; ; try++ {
		err := ask()
		if !errors.Is(err, whatif.ErrLeaderTooNew) || try == maxTries {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(interval):
		}
	}
}
