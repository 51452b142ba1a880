package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/ceph"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/op"
	"github.com/keepone-ha/keepone/pkg/report"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

func (c *cli) whatIfCommand() *cobra.Command {
	var lose, service string
	var bmcDead bool
	cmd := c.reportCommand(&cobra.Command{
		Use: "what-if --lose NODE", Short: "Predict what happens if a node is lost now",
		Long: "Applies the leader's rules to a copy of the cluster's state. Nothing is changed. " +
			"It shows each step, the proof, the expected time, and what would prevent the failover.\n\n" +
			"The exit code is 1 if a service would stay down or go down.",
		Example: "keepone what-if --lose n1\nkeepone what-if --lose n1 --bmc-dead",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		if lose == "" {
			return result{}, usageError(cmd, errors.New("which node? --lose NODE"))
		}
		found, err := c.whatIf(cmd.Context(), whatif.Loss{Node: core.NodeName(lose), BMCDead: bmcDead, Service: core.ServiceName(service)})
		if err != nil {
			return result{}, err
		}
		var cost op.Cost
		if err := c.query(cmd.Context(), op.MethodCosts, op.Costs{Node: core.NodeName(lose)}, &cost); err == nil { // else it is not known
			found.NotPoweredOff = cost.Reason
		}
		return result{
			value: found, problems: slices.ContainsFunc(found.Services, func(s report.WhatIfService) bool { return s.Missing != "" }),
			text: func(w io.Writer, s report.Style) error { return report.WhatIfText(w, found, s) },
		}, nil
	})
	cmd.Flags().StringVar(&lose, "lose", "", "`node` that loses its power")
	cmd.Flags().BoolVar(&bmcDead, "bmc-dead", false, "assume that its BMC does not answer either")
	cmd.Flags().StringVar(&service, "service", "", "only show this `service`")
	return cmd
}

func (c *cli) whatIf(ctx context.Context, q whatif.Loss) (answer report.WhatIf, err error) {
	survey := c.cephSurvey(ctx)
	err = c.retryUntilSettled(ctx, func() error {
		snapshot, err := c.leaderSnapshot(ctx)
		if err == nil {
			if node := snapshot.State.Spec.Node(q.Node); node != nil {
				q.Ceph = survey.Recovery(*node)
			}
			answer, err = report.NewWhatIf(snapshot, q)
		}
		return err
	})
	return answer, err
}

// cephSurvey returns the zero value if Ceph does not say whether it runs on the nodes.
func (c *cli) cephSurvey(ctx context.Context) ceph.Survey {
	var found op.Ceph
	if err := c.query(ctx, op.MethodCeph, struct{}{}, &found); err != nil {
		return ceph.Survey{}
	}
	return found.Survey
}

// leaderSnapshot returns what the leader sees. Only the leader sees what its decisions depend on.
func (c *cli) leaderSnapshot(ctx context.Context) (op.Snapshot, error) {
	var snapshot op.Snapshot
	err := c.query(ctx, op.MethodSnapshot, struct{}{}, &snapshot)
	if err == nil && !snapshot.Facts.Quorum {
		err = errNoQuorum
	}
	return snapshot, err
}

// retryUntilSettled repeats ask while a new leader waits for the reports of the nodes.
func (c *cli) retryUntilSettled(ctx context.Context, ask func() error) error {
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
