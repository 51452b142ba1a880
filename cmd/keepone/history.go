package main

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/op"
	"github.com/keepone-ha/keepone/pkg/report"
)

// fetchHistory returns the newest events. An empty service means all services, limit 0 all events.
func (c *cli) fetchHistory(ctx context.Context, service string, limit int) (report.History, error) {
	var snapshot op.Snapshot
	if err := c.query(ctx, op.MethodSnapshot, struct{}{}, &snapshot); err != nil {
		return report.History{}, err
	}
	return report.NewHistory(snapshot.State.History, core.ServiceName(service), limit), nil
}

func (c *cli) historyCommand() *cobra.Command {
	var service string
	var limit int
	var all bool
	cmd := c.reportCommand(&cobra.Command{
		Use: "history", Short: "List what keepone did and why, newest last",
		Example: "keepone history\nkeepone history --service one -n 100",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		if limit < 0 {
			return result{}, usageError(cmd, fmt.Errorf("-n %d: the count can't be negative. --all shows every event", limit))
		}
		if all {
			limit = 0
		}
		h, err := c.fetchHistory(cmd.Context(), service, limit)
		return result{value: h, text: func(w io.Writer, s report.Style) error { return report.HistoryText(w, h, s) }}, err
	})
	cmd.Flags().StringVar(&service, "service", "", "only events of this `service`")
	cmd.Flags().IntVarP(&limit, "lines", "n", 40, "`count` of the newest events to show")
	cmd.Flags().BoolVar(&all, "all", false, "show every event that is stored")
	return cmd
}

func (c *cli) explainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "explain ID", Short: "Show one failover or other event, step by step", Args: cobra.ExactArgs(1),
		Long:    "`keepone history` shows the ID of each event.",
		Example: "keepone explain 37",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil {
			return usageError(cmd, fmt.Errorf("%q is not an ID: `keepone history` shows them", args[0]))
		}
		var snapshot op.Snapshot
		if err := c.query(cmd.Context(), op.MethodSnapshot, struct{}{}, &snapshot); err != nil {
			return err
		}
		return report.Explain(c.out, report.NewHistory(snapshot.State.History, "", 0), snapshot.State.Spec, id, c.style())
	}
	return cmd
}
