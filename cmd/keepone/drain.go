package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/console"
)

// guestsTimeout is the default limit of `keepone drain --guests`.
const guestsTimeout = time.Hour

func drainCommand(c *console.Console) *cobra.Command {
	cmd := nodeRequestCommand(c, core.RequestDrain, &cobra.Command{
		Use: "drain NODE", Short: "Move all services off a node and keep it empty",
		Long: "The node stays a member and votes. It runs no service until `keepone undrain NODE`.\n\n" +
			"The command warns if other nodes are away, and the cluster would lose its quorum with this one. At a terminal it then asks first.\n\n" +
			"With --guests OpenNebula first disables the node as a host, and migrates its VMs like `onehost flush`. " +
			"If a VM can't move, the node is not drained, and the reason is shown. `keepone undrain NODE` enables the host again.",
		Example: "keepone drain n1\nkeepone drain n1 --guests",
	}, "")
	var guests bool
	var limit time.Duration
	cmd.Flags().BoolVar(&guests, "guests", false, "first migrate OpenNebula's VMs to other hosts")
	durationFlag(cmd, &limit, "guests-timeout", guestsTimeout, "with --guests: `duration` after which the migration has failed")
	drain := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		noWait := cmd.Flags().Changed("no-wait")
		switch {
		case guests && (noWait || limit <= 0):
			return console.WrongUsage(errors.New("--guests waits for the VMs: leave out --no-wait, and give a --guests-timeout such as 1h"))
		case !guests && cmd.Flags().Changed("guests-timeout"):
			return console.WrongUsage(errors.New("--guests-timeout needs --guests"))
		}
		if err := confirmQuorumRisk(cmd.Context(), c, core.NodeName(args[0])); err != nil {
			return err
		}
		if guests {
			if err := moveGuests(cmd.Context(), c, opennebula.Guests{Node: core.NodeName(args[0]), For: limit}); err != nil {
				return err
			}
		}
		return drain(cmd, args)
	}
	return cmd
}

// confirmQuorumRisk asks before work on a node whose reboot would cost the cluster its quorum. A
// script gets a warning: the drain itself costs no vote, and scripts rely on its exit code. A new
// leader needs a moment until it has heard from every node.
func confirmQuorumRisk(ctx context.Context, c *console.Console, node core.NodeName) error {
	const limit, every = 5 * time.Second, 200 * time.Millisecond
	began := clock.Now(ctx)
	for {
		snapshot, err := c.Snapshot(ctx)
		if err != nil {
			return nil // the drain itself reports it
		}
		f := snapshot.Facts
		if f.View.Settled || f.FromFollower || clock.Since(ctx, began) > limit {
			if risk := core.QuorumRisk(snapshot.State, f.View, f.Now, node); risk != "" {
				if c.IsTerminal() && !c.Yes {
					return c.Confirm(ctx, risk+".")
				}
				c.Notice("Warning: %s.", risk)
			}
			return nil
		}
		if err := clock.Pause(ctx, every); err != nil {
			return err
		}
	}
}

// moveGuests migrates the VMs of a node. It returns an error if one stays.
func moveGuests(ctx context.Context, c *console.Console, ask opennebula.Guests) error {
	var moved opennebula.GuestsMoved
	if err := c.CallAndFollow(ctx, opennebula.MethodGuests, ask, &moved); err != nil {
		return err
	}
	if len(moved.Left) == 0 {
		c.Printf("OpenNebula runs no VM on %s any more. Migrated: %d.\n", ask.Node, moved.Moved)
		return nil
	}
	if err := opennebula.GuestsLeftText(c.Out, moved.Left, c.Style()); err != nil {
		return err
	}
	return fmt.Errorf("%w: %s is not drained, because VMs stay there. Shut them down or make them movable, then repeat the command. "+
		"OpenNebula places no VM on %[2]s until `keepone undrain %[2]s`", console.ErrFailed, ask.Node)
}

func undrainCommand(c *console.Console) *cobra.Command {
	return nodeRequestCommand(c, core.RequestUndrain, &cobra.Command{
		Use: "undrain NODE", Short: "Let a drained node run services again", Example: "keepone undrain n1",
	}, "")
}
