package main

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

func fenceCommand(c *console.Console) *cobra.Command {
	cmd := nodeRequestCommand(c, core.RequestFence, &cobra.Command{
		Use: "fence NODE", Short: "Fence a node: power it off with everything on it", Annotations: map[string]string{acceptsHosts: "yes"},
		Long: "Its services start on other nodes as soon as a proof shows that the node is off.\n\n" +
			"NODE may also be a [[host]] of the cluster document, which does not run keepone.",
		Example: "keepone fence n1\nkeepone fence check",
	}, "%[1]s will be powered off with everything that runs on it, virtual machines too. "+
		"Services that keepone runs there start on other nodes. In maintenance mode they start when that ends.")
	confirm := nodeRequestCommand(c, core.RequestFenceConfirm, &cobra.Command{
		Use: "confirm NODE", Short: "Confirm that a silent node is off",
		Long: "Use it if neither the node's BMC nor Ceph can prove that the node does no harm. First go to the machine and pull its power cord. " +
			"If the node still runs, data may be lost.",
		Example: "keepone fence confirm n1",
	}, "You confirm that you have seen that %[1]s is powered off. If it still runs, data may be lost. The history keeps your name.")
	cmd.AddCommand(confirm, fenceListCommand(c), fenceShowCommand(c), fenceCheckCommand(c))
	return cmd
}

func fetchFences(ctx context.Context, c *console.Console) (report.Fences, error) {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return report.Fences{}, err
	}
	return report.NewFences(snapshot), nil
}

func fenceListCommand(c *console.Console) *cobra.Command {
	return nightCommand(c, &cobra.Command{
		Use: "list", Short: "List fences, newest last", Example: "keepone fence list",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		list, err := fetchFences(cmd.Context(), c)
		return result{value: list, text: func(w io.Writer, s terminal.Style) error { return report.FencesText(w, list, s) }}, err
	})
}

func fenceShowCommand(c *console.Console) *cobra.Command {
	return nightCommand(c, &cobra.Command{
		Use: "show ID", Short: "Show one fence: its attempts, its proofs, what is missing", Args: cobra.ExactArgs(1),
		Long:              "`keepone fence list` shows the ID of each fence. Proofs are judged by the present cluster document.",
		Example:           "keepone fence show 40",
		ValidArgsFunction: completeArguments(c, fenceIDs),
	}, func(cmd *cobra.Command, args []string) (result, error) {
		id, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil {
			return result{}, console.WrongUsage(fmt.Errorf("%q is not an ID: `keepone fence list` shows them", args[0]))
		}
		list, err := fetchFences(cmd.Context(), c)
		if err != nil {
			return result{}, err
		}
		one, err := list.ByID(id)
		return result{value: one, text: func(w io.Writer, s terminal.Style) error { return report.FenceText(w, one.Fences[0], s) }}, err
	})
}

func fenceCheckCommand(c *console.Console) *cobra.Command {
	return nightCommand(c, &cobra.Command{
		Use: "check", Short: "Check now whether each node and host can be fenced",
		Long: "Every node tests the other nodes' BMCs (login, privilege, power state, identity) and its own right to cut off storage clients. " +
			"Nothing is powered off.\n\nThe exit code is 1 if a node, or a [[host]] of the cluster document, can't be fenced.",
		Example: "keepone fence check",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		var found op.FenceCheck
		err := c.QueryAllNodes(cmd.Context(), op.MethodFenceCheck, &found)
		check := report.NewFenceCheck(found)
		return result{
			value: check, problems: check.Bad > 0,
			text: func(w io.Writer, s terminal.Style) error { return report.FenceCheckText(w, check, s) },
		}, err
	})
}
