package main

import (
	"context"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
)

func fenceCommand(c *console.Console) *cobra.Command {
	cmd := nodeRequestCommand(c, core.RequestFence, &cobra.Command{
		Use:   "fence NODE",
		Short: "Power a node off, with everything that runs on it",
		Long: "The node's VMs lose their power too. Its services start on other nodes as soon as the node is proven to be off. Use " +
			"the command for a node that hangs or misbehaves. To empty a healthy node, use `keepone drain NODE`.\n\n" +
			"NODE may also be a standalone host: a [[host]] in the cluster document.",
		Annotations: map[string]string{acceptsHosts: "yes"},
		Example:     "keepone fence n1\nkeepone fence check",
	}, "%[1]s will be powered off with everything that runs on it, virtual machines too. "+
		"Services that keepone runs there start on other nodes. In maintenance mode they start when maintenance mode is turned off.")
	confirm := nodeRequestCommand(c, core.RequestFenceConfirm, &cobra.Command{
		Use:   "confirm NODE",
		Short: "Confirm that an unreachable node is powered off",
		Long: "Use it when a failover is stuck because neither the node's BMC nor the storage can prove that the node is fenced. " +
			"keepone then starts the node's services and VMs elsewhere. NODE may also be a standalone host with a guard.\n\n" +
			"Go to the machine and pull its power cords first. If the node is still running, data may be lost.",
		Annotations: map[string]string{acceptsHosts: "yes"},
		Example:     "keepone fence confirm n1",
	}, "You confirm that you have seen that %[1]s is powered off. If it still runs, data may be lost. Your name is recorded in the history.")
	cmd.AddCommand(confirm, fenceListCommand(c), fenceShowCommand(c), fenceCheckCommand(c), acceptCertificateCommand(c))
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
	return screenCommand(c, &cobra.Command{
		Use:     "list",
		Short:   "List current and recent fences, newest last",
		Example: "keepone fence list",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		list, err := fetchFences(cmd.Context(), c)
		return result{value: list, text: func(w io.Writer, s terminal.Style) error { return report.FencesText(w, list, s) }}, err
	})
}

func fenceShowCommand(c *console.Console) *cobra.Command {
	return screenCommand(c, &cobra.Command{
		Use:   "show ID",
		Short: "Show a fence's attempts and proofs, and what is missing",
		Long: "Use it to find out why a failover is waiting. The proofs are evaluated against the current cluster document. `keepone " +
			"fence list` lists the IDs.",
		Args:              cobra.ExactArgs(1),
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
	return screenCommand(c, &cobra.Command{
		Use:   "check",
		Short: "Test whether each node and host can be fenced",
		Long: "Every node tests the other nodes' BMCs (login, privilege, power state, identity), and its own permission to cut off " +
			"storage clients. Nothing is powered off. Run it after you change a BMC, a password or the Ceph user.\n\n" +
			"The exit code is 1 if a node or a standalone host can't be fenced, also for lack of a quorum without it.",
		Example: "keepone fence check",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		var found api.FenceCheck
		err := c.QueryAllNodes(cmd.Context(), api.MethodFenceCheck, &found)
		check := status.NewFenceCheck(found, c.Views)
		return result{
			value: check, problems: check.HasFailed(),
			text: func(w io.Writer, s terminal.Style) error { return report.FenceCheckText(w, check, s) },
		}, err
	})
}
