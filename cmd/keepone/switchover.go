package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
)

func switchoverCommand(c *console.Console) *cobra.Command {
	var to, from string
	var epoch uint64
	var noWait bool
	cmd := &cobra.Command{
		Use:   "switchover SERVICE",
		Short: "Move a service from a healthy node to another one",
		Long: "Shuts the service down, releases its volume, and starts the service on another node. The front-end is unavailable " +
			"until it has started there. VMs keep running, and no node is fenced.\n\n" +
			"If the service's node is lost or hangs, use `keepone failover SERVICE` instead.",
		Args:        cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "to"},
		Example:     "keepone switchover one\nkeepone switchover one --from n1 --to n2",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return runRequest(cmd.Context(), c, api.Request{
			Kind: core.RequestSwitchover, Service: core.ServiceName(args[0]), Node: core.NodeName(to), NoWait: noWait,
			Shown: api.Shown{Holder: core.NodeName(from), Epoch: core.Epoch(epoch)},
		})
	}
	cmd.Flags().StringVar(&to, "to", "", "`node` to move the service to (default: the best candidate)")
	cmd.Flags().StringVar(&from, "from", "", "refuse unless the service is still on this `node`")
	cmd.Flags().Uint64Var(&epoch, "epoch", 0, "refuse unless the service's epoch is still this `number`")
	noWaitFlag(cmd, &noWait)
	return cmd
}

func failoverCommand(c *console.Console) *cobra.Command {
	var to string
	var noWait bool
	cmd := &cobra.Command{
		Use:   "failover SERVICE",
		Short: "Fence the node of a service, and start the service elsewhere",
		Long: "keepone does this automatically when a node is lost. Use the command for a node that still sends heartbeats but does " +
			"not work. For a healthy node, use `keepone switchover SERVICE`.\n\n" +
			"Depending on the fencing policy, the node may be powered off with all of its VMs.",
		Args:        cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "to"},
		Example:     "keepone failover one",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := confirmFailover(cmd.Context(), c, core.ServiceName(args[0])); err != nil {
			return err
		}
		return runRequest(cmd.Context(), c, api.Request{
			Kind: core.RequestFailover, Service: core.ServiceName(args[0]), Node: core.NodeName(to), NoWait: noWait,
		})
	}
	cmd.Flags().StringVar(&to, "to", "", "`node` to start the service on (default: the best candidate)")
	noWaitFlag(cmd, &noWait)
	return cmd
}

// confirmFailover names the node that would be fenced and its VMs, and asks for a confirmation.
func confirmFailover(ctx context.Context, c *console.Console, service core.ServiceName) error {
	if c.Yes {
		return nil
	}
	const effect = "will be fenced, and may be powered off for that. %[1]s then starts on another node."
	snapshot, err := c.Snapshot(ctx)
	grant := snapshot.State.Services[service].Grant
	if err != nil || grant == nil { // the request reports what is wrong
		return c.Confirm(ctx, fmt.Sprintf("The node that runs %[1]s "+effect, service))
	}
	question := fmt.Sprintf("%[2]s, which runs %[1]s, "+effect, service, grant.Node)
	return c.Confirm(ctx, withVMs(question, queryOccupancy(ctx, c), grant.Node))
}
