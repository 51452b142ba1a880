package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// vmsTimeout is the default timeout of `keepone drain --guests`.
const vmsTimeout = time.Hour

func drainCommand(c *console.Console) *cobra.Command {
	cmd := nodeRequestCommand(c, core.RequestDrain, &cobra.Command{
		Use:   "drain NODE",
		Short: "Move all services off a node, and keep them off",
		Long: "Use it before you reboot or repair a node. The node remains a voting member, but runs no service until `keepone " +
			"undrain NODE`. Its VMs stay there, unless you use --guests.\n\n" +
			"With --guests, keepone first disables the host in OpenNebula and migrates its running VMs live. If a VM can't migrate, " +
			"the command shows the reason and does not drain the node. `keepone undrain NODE` enables the host again.\n\n" +
			"The command warns if other nodes are down, so that the cluster would lose its quorum without this one. On a terminal " +
			"it then asks for confirmation.",
		Example: "keepone drain n1\nkeepone drain n1 --guests",
	}, "")
	var forecasts bool
	var timeout time.Duration
	cmd.Flags().BoolVar(&forecasts, "guests", false, "first migrate OpenNebula's VMs to other hosts")
	durationFlag(cmd, &timeout, "guests-timeout", vmsTimeout, "with --guests: `duration` after which the migration times out")
	drain := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		noWait := cmd.Flags().Changed("no-wait")
		switch {
		case forecasts && (noWait || timeout <= 0):
			return console.WrongUsage(errors.New("--guests waits for the VMs: omit --no-wait, and use a --guests-timeout such as 1h"))
		case !forecasts && cmd.Flags().Changed("guests-timeout"):
			return console.WrongUsage(errors.New("--guests-timeout needs --guests"))
		}
		if err := confirmQuorumRisk(cmd.Context(), c, core.NodeName(args[0])); err != nil {
			return err
		}
		if forecasts {
			if err := moveVMs(cmd.Context(), c, opennebula.MoveRequest{Node: core.NodeName(args[0]), For: timeout}); err != nil {
				return err
			}
		}
		return drain(cmd, args)
	}
	return cmd
}

// confirmQuorumRisk asks for confirmation if the cluster would lose its quorum without the node. A
// script only gets a warning: the drain itself costs no vote, and scripts rely on its exit code. A new
// leader needs a moment until it has heard from every node.
func confirmQuorumRisk(ctx context.Context, c *console.Console, node core.NodeName) error {
	const timeout, interval = 5 * time.Second, 200 * time.Millisecond
	began := clock.Now(ctx)
	for {
		snapshot, err := c.Snapshot(ctx)
		if err != nil {
			return nil // the drain itself reports it
		}
		f := snapshot.Facts
		isSettled := f.View.Settled && !f.AwaitsForecast()
		if isSettled || f.FromFollower || clock.Since(ctx, began) > timeout {
			if risk := f.QuorumRisk(snapshot.State, node); risk != "" {
				if c.IsTerminal() && !c.Yes {
					return c.Confirm(ctx, risk+".")
				}
				c.Notice("Warning: %s.", risk)
			}
			return nil
		}
		if err := clock.Pause(ctx, interval); err != nil {
			return err
		}
	}
}

// moveVMs migrates the VMs of a node. It returns an error if a VM stays behind.
func moveVMs(ctx context.Context, c *console.Console, request opennebula.MoveRequest) error {
	var moved opennebula.VMsMoved
	if err := c.CallAndFollow(ctx, opennebula.MethodMoveVMs, request, &moved); err != nil {
		return err
	}
	if len(moved.Left) == 0 {
		c.Printf("OpenNebula runs no VM on %s any more. Migrated: %d.\n", request.Node, moved.Moved)
		return nil
	}
	if err := opennebula.VMsLeftText(c.Out, moved.Left, c.Style()); err != nil {
		return err
	}
	return fmt.Errorf("%w: %s is not drained, because VMs stay there. Shut them down or make them movable, then repeat the command. "+
		"Otherwise keepone soon enables the host in OpenNebula again, and `keepone undrain %[2]s` does so at once", console.ErrFailed, request.Node)
}

func undrainCommand(c *console.Console) *cobra.Command {
	return nodeRequestCommand(c, core.RequestUndrain, &cobra.Command{
		Use:     "undrain NODE",
		Short:   "Let a drained node run services again",
		Long:    "If `keepone drain --guests` has disabled the host in OpenNebula, it is enabled again.",
		Example: "keepone undrain n1",
	}, "")
}
