package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/op"
	"github.com/keepone-ha/keepone/pkg/report"
)

func (c *cli) reconcileCommand() *cobra.Command {
	var apply bool
	var output string
	var checked []string
	cmd := &cobra.Command{
		Use: "reconcile SERVICE", Short: "Repair what a lost host or front-end has left in OpenNebula", Args: cobra.ExactArgs(1),
		Long: "It lists the VMs of hosts that are proven off, and the deployments that were interrupted, with the command for each. " +
			"With --apply it runs those that are safe, after a confirmation. Repeat it until nothing is left: some VMs need several commands.\n\n" +
			"After a rollback or a restore of the volume, OpenNebula starts no VM until every host has been asked which ones it runs. " +
			"If one can't be asked, compare `virsh list` there with OpenNebula, and confirm it with --checked HOST.\n\n" +
			"The exit code is 1 if something is left to do.",
		Example: "keepone opennebula reconcile one\nkeepone opennebula reconcile one --apply",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkOutput(cmd, output); err != nil {
			return err
		}
		ask := op.Reconcile{Service: core.ServiceName(args[0]), Checked: checked}
		found, err := c.reconcile(cmd, ask)
		if err != nil {
			return err
		}
		if commands, fences := found.Commands(); apply && len(commands) > 0 {
			if err := c.confirm(cmd.Context(), repairQuestion(commands, fences)); err != nil {
				return err
			}
			ask.Apply = true
			if found, err = c.reconcile(cmd, ask); err != nil {
				return err
			}
		}
		if output == "json" {
			err = c.printJSON(found)
		} else {
			err = report.RepairsText(c.out, found, c.style())
		}
		if err == nil && found.Bad > 0 {
			err = errProblemsFound
		}
		return err
	}
	cmd.Flags().BoolVar(&apply, "apply", false, "run the commands that are safe")
	cmd.Flags().StringSliceVar(&checked, "checked", nil, "`host` that keepone can't ask, and that runs no VM which OpenNebula has elsewhere")
	outputFlag(cmd, &output)
	return cmd
}

func (c *cli) reconcile(cmd *cobra.Command, ask op.Reconcile) (report.Repairs, error) {
	var found op.Reconciled
	err := c.callAndFollow(cmd.Context(), op.MethodReconcile, ask, &found)
	return report.NewRepairs(ask.Service, found), err
}

// mostCommands are shown in a question.
const mostCommands = 10

// repairQuestion says what will happen.
func repairQuestion(commands []string, fences bool) string {
	shown := commands[:min(len(commands), mostCommands)]
	text := "These commands will be run, and those that they make possible: " + strings.Join(shown, "; ")
	if more := len(commands) - len(shown); more > 0 {
		text += fmt.Sprintf("; and %d more, which the command lists without --apply", more)
	}
	text += "."
	if fences {
		text += " A fenced host is powered off with everything on it."
	}
	return text
}

// guestsTimeout is the default limit of `keepone drain --guests`.
const guestsTimeout = time.Hour

func (c *cli) drainCommand() *cobra.Command {
	cmd := c.nodeRequestCommand(core.RequestDrain, &cobra.Command{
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
	cmd.Flags().DurationVar(&limit, "guests-timeout", guestsTimeout, "with --guests: `duration` after which the migration has failed")
	drain := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		noWait := cmd.Flags().Changed("no-wait")
		switch {
		case guests && (noWait || limit <= 0):
			return usageError(cmd, errors.New("--guests waits for the VMs: leave out --no-wait, and give a --guests-timeout such as 1h"))
		case !guests && cmd.Flags().Changed("guests-timeout"):
			return usageError(cmd, errors.New("--guests-timeout needs --guests"))
		}
		if err := c.confirmQuorumRisk(cmd.Context(), core.NodeName(args[0])); err != nil {
			return err
		}
		if guests {
			if err := c.moveGuests(cmd, op.Guests{Node: core.NodeName(args[0]), For: limit}); err != nil {
				return err
			}
		}
		return drain(cmd, args)
	}
	return cmd
}

// confirmQuorumRisk asks before work on a node whose reboot would cost the cluster its quorum. A script
// gets a warning: the drain itself costs no vote, and scripts rely on its exit code. A new leader needs
// a moment until it has heard from every node.
func (c *cli) confirmQuorumRisk(ctx context.Context, node core.NodeName) error {
	const limit, every = 5 * time.Second, 200 * time.Millisecond
	began := clock.Now(ctx)
	for {
		var snapshot op.Snapshot
		if err := c.query(ctx, op.MethodSnapshot, struct{}{}, &snapshot); err != nil {
			return nil // the drain itself reports it
		}
		f := snapshot.Facts
		if f.View.Settled || f.FromFollower || clock.Since(ctx, began) > limit {
			if risk := core.QuorumRisk(snapshot.State, f.View, f.Now, node); risk != "" {
				if c.isTerminal() && !c.yes {
					return c.confirm(ctx, risk+".")
				}
				c.printNotice("Warning: %s.", risk)
			}
			return nil
		}
		if err := clock.Pause(ctx, every); err != nil {
			return err
		}
	}
}

// moveGuests migrates the VMs of a node. It returns an error if one stays.
func (c *cli) moveGuests(cmd *cobra.Command, ask op.Guests) error {
	var moved op.GuestsMoved
	if err := c.callAndFollow(cmd.Context(), op.MethodGuests, ask, &moved); err != nil {
		return err
	}
	if len(moved.Left) == 0 {
		c.printf("OpenNebula runs no VM on %s any more. Migrated: %d.\n", ask.Node, moved.Moved)
		return nil
	}
	if err := report.GuestsLeftText(c.out, moved.Left, c.style()); err != nil {
		return err
	}
	return fmt.Errorf("%w: %s is not drained, because VMs stay there. Shut them down or make them movable, then repeat the command. "+
		"OpenNebula places no VM on %[2]s until `keepone undrain %[2]s`", errFailed, ask.Node)
}
