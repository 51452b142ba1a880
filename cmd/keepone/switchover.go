package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

func switchoverCommand(c *console.Console) *cobra.Command {
	var to, from string
	var epoch uint64
	var noWait bool
	cmd := &cobra.Command{
		Use: "switchover SERVICE", Short: "Move a service away from a healthy node", Args: cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "to"},
		Long: "The service stops on its node, releases its volume, and starts on another node. " +
			"If its node is lost or hangs, use `keepone failover SERVICE`.",
		Example: "keepone switchover one\nkeepone switchover one --from n1 --to n2",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return runRequest(cmd.Context(), c, op.Request{
			Kind: core.RequestSwitchover, Service: core.ServiceName(args[0]), Node: core.NodeName(to), NoWait: noWait,
			Shown: op.Shown{Holder: core.NodeName(from), Epoch: core.Epoch(epoch)},
		})
	}
	cmd.Flags().StringVar(&to, "to", "", "`node` to move it to (default: the best candidate)")
	cmd.Flags().StringVar(&from, "from", "", "refuse if the service is not on this `node` any more")
	cmd.Flags().Uint64Var(&epoch, "epoch", 0, "refuse if the service does not have the epoch with this `number` any more")
	noWaitFlag(cmd, &noWait)
	return cmd
}

func failoverCommand(c *console.Console) *cobra.Command {
	var to string
	var noWait bool
	cmd := &cobra.Command{
		Use: "failover SERVICE", Short: "Take a service from a node that is lost or hangs", Args: cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "to"},
		Long: "The node is fenced, then the service starts on another node. " +
			"keepone does this automatically for a node that is lost. Use the command for a node that still answers but does not work.",
		Example: "keepone failover one",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := c.Confirm(cmd.Context(), fmt.Sprintf("The node that runs %[1]s will be fenced, and may be powered off for that. "+
			"%[1]s then starts on another node.", args[0])); err != nil {
			return err
		}
		return runRequest(cmd.Context(), c, op.Request{
			Kind: core.RequestFailover, Service: core.ServiceName(args[0]), Node: core.NodeName(to), NoWait: noWait,
		})
	}
	cmd.Flags().StringVar(&to, "to", "", "`node` to start it on (default: the best candidate)")
	noWaitFlag(cmd, &noWait)
	return cmd
}
