package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/planned"
)

func rollCommand(c *console.Console) *cobra.Command {
	var ask planned.StartRoll
	var noWait bool
	cmd := &cobra.Command{
		Use: "roll [--reboot] [-- COMMAND...]", Short: "Update or reboot the nodes, one after the other", Args: cobra.ArbitraryArgs,
		Long: "For each node keepone sets Ceph's noout, moves its virtual machines and services away, runs COMMAND as root, and reboots it " +
			"with --reboot or if /run/reboot-required exists. It goes on when the node is as before. The front-end's node comes last.\n\n" +
			"The roll continues if this command or its node ends. It halts at the first thing that is worse than before.",
		Example: "keepone roll --reboot\nkeepone roll -- apt-get -y dist-upgrade\nkeepone roll --dry-run --reboot",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if ask.Command = args; len(args) > 0 && cmd.ArgsLenAtDash() != 0 || len(args) == 0 && !ask.Reboot {
			return console.WrongUsage(errors.New("give --reboot, or a command after --, or both. For a roll that has begun, use `keepone roll resume` or `keepone roll stop`"))
		}
		return startRoll(cmd.Context(), c, ask, noWait)
	}
	cmd.Flags().BoolVar(&ask.Reboot, "reboot", false, "reboot each node, also if the command does not ask for it")
	cmd.Flags().BoolVar(&ask.DryRun, "dry-run", false, "only show the steps, with the times of the last roll")
	cmd.Flags().DurationVar(&ask.CommandLimit, "command-timeout", time.Hour, "`duration` after which the command is ended")
	cmd.Flags().DurationVar(&ask.WaitLimit, "timeout", 30*time.Minute, "`duration` of each other step, such as the reboot")
	noWaitFlag(cmd, &noWait)
	cmd.AddCommand(resumeRollCommand(c), &cobra.Command{
		Use: "stop", Short: "End the roll, and undo what it has prepared", Example: "keepone roll stop", Args: cobra.NoArgs,
		Long: "A command or a reboot that has begun is not interrupted, and that node stays drained.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return changeRoll(cmd.Context(), c, planned.MethodStopRoll, struct{}{}, false)
		},
	})
	return cmd
}

func resumeRollCommand(c *console.Console) *cobra.Command {
	var ask planned.ResumeRoll
	var noWait bool
	cmd := &cobra.Command{
		Use: "resume", Short: "Continue a roll that has halted, or follow one that runs", Example: "keepone roll resume", Args: cobra.NoArgs,
		Long: "The step that has failed is repeated.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return changeRoll(cmd.Context(), c, planned.MethodResumeRoll, ask, noWait)
		},
	}
	cmd.Flags().BoolVar(&ask.Accept, "accept", false, "take the problems that the status shows now as normal")
	noWaitFlag(cmd, &noWait)
	return cmd
}

func startRoll(ctx context.Context, c *console.Console, ask planned.StartRoll, noWait bool) error {
	var plan planned.Roll
	dry := ask
	dry.DryRun = true
	if err := c.CallAndFollow(ctx, planned.MethodRoll, dry, &plan); err != nil {
		return err
	}
	if err := planned.PlanText(c.Out, plan, c.Style()); err != nil || ask.DryRun {
		return err
	}
	if err := c.Confirm(ctx, "Each node leaves the cluster for a while, and each service moves."); err != nil {
		return err
	}
	return changeRoll(ctx, c, planned.MethodRoll, ask, noWait)
}

// changeRoll sends a request, and then prints each step of the roll until it ends or halts.
func changeRoll(ctx context.Context, c *console.Console, method string, ask any, noWait bool) error {
	var r planned.Roll
	if err := c.CallAndFollow(ctx, method, ask, &r); err != nil {
		return err
	}
	if noWait {
		c.Printf("Accepted. `keepone status` shows how far the roll is.\n")
		return nil
	}
	asked := r
	err := followPlan(ctx, c, "the roll", func(s op.Snapshot) (string, bool) {
		if now := planned.CurrentRoll(&s.State); now.ID == asked.ID && now.Since >= asked.Since { // otherwise State is behind
			r = now
		}
		return r.Progress(), !r.Active() || r.Halted != "" && r.Stopping == ""
	})
	switch {
	case err != nil:
		return err
	case r.Halted != "":
		return fmt.Errorf("%w: %s. After the repair: `keepone roll resume`. Or end it: `keepone roll stop`", console.ErrFailed, r.Progress())
	case r.Stopping != "" && method != planned.MethodStopRoll:
		return fmt.Errorf("%w: %s", console.ErrFailed, r.Ended)
	}
	c.Printf("Done: %s.\n", r.Ended)
	return nil
}

// followPlan prints each new line of a plan until it is over. keeponed may be restarted meanwhile.
func followPlan(ctx context.Context, c *console.Console, what string, look func(op.Snapshot) (line string, over bool)) error {
	const every, patience = 500 * time.Millisecond, 5 * time.Minute
	said := ""
	for heard := clock.Now(ctx); ; {
		snapshot, err := c.Snapshot(ctx)
		if err == nil {
			line, over := look(snapshot)
			if heard = clock.Now(ctx); over {
				return nil
			}
			if line != said {
				c.Printf("%s  %s\n", heard.Format(time.TimeOnly), line)
			}
			said = line
		}
		if clock.Pause(ctx, every) != nil || clock.Since(ctx, heard) > patience {
			return &api.Error{Code: api.CodeUnknown, Message: what + " continues without this command: `keepone status` on any node shows how far it is"}
		}
	}
}

func powerCommand(c *console.Console) *cobra.Command {
	status := reportCommand(c, &cobra.Command{
		Use: "status", Short: "Show the batteries, and what keepone does about them", Example: "keepone power status",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		snapshot, err := c.Snapshot(cmd.Context())
		r := planned.NewPowerReport(snapshot)
		return result{value: r, text: func(w io.Writer, s terminal.Style) error { return planned.PowerText(w, r, s) }}, err
	})
	off := &cobra.Command{
		Use: "off", Short: "Stop the whole cluster in order, and switch all nodes off", Example: "keepone power off",
		Long: "keepone shuts the virtual machines down, stops the services, sets Ceph's noout, and switches the nodes off. " +
			"The first node that you switch on again starts the others, and then all that keepone has stopped.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return stopCluster(cmd.Context(), c, planned.PowerOff{}, "Every virtual machine and every service will be stopped, and all nodes switched off.")
		},
	}
	on := &cobra.Command{
		Use: "on", Short: "Start the cluster now, whatever the UPS reports", Example: "keepone power on",
		Long: "keepone takes back a shutdown that is in progress, and switches the other nodes on, also without a quorum. " +
			"Outlets of nodes that have shut down are switched off and on. keepone then ignores each UPS until it reports another state.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var text string
			if err := c.CallAndFollow(cmd.Context(), planned.MethodPowerOn, struct{}{}, &text); err != nil {
				return err
			}
			c.Printf("%s.\n", text)
			return nil
		},
	}
	return commandGroup("power", "Show the batteries, and stop or start the whole cluster", "keepone power status", status, off, on)
}

func drillPowerCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use: "power", Short: "Rehearse the stop for a low battery", Example: "keepone drill power",
		Long: "keepone does all that `keepone power off` does, but switches no node off. Then it starts everything again.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return stopCluster(cmd.Context(), c, planned.PowerOff{Drill: true}, "Every virtual machine and every service will be stopped, and started again.")
		},
	}
}

func stopCluster(ctx context.Context, c *console.Console, ask planned.PowerOff, what string) error {
	snapshot, err := c.Snapshot(ctx)
	if err == nil {
		err = confirmDrill(ctx, c, what, snapshot.State.Spec.Cluster)
	}
	if err == nil {
		err = c.CallAndFollow(ctx, planned.MethodPowerOff, ask, &struct{}{})
	}
	if err != nil {
		return err
	}
	before := planned.CurrentPower(&snapshot.State).Last
	end, timedOut := "", false
	err = followPlan(ctx, c, "the stop", func(s op.Snapshot) (string, bool) {
		switch p := planned.CurrentPower(&s.State); {
		case p.Order == nil && p.Last == before:
			return "the order is being committed", false
		case p.Order == nil:
			end, timedOut = p.Last, p.LastFailed
		case p.Order.Step == planned.StepOff:
			end = strings.Join(append([]string{"everything has stopped, and the nodes switch themselves off"}, p.Order.Notes...), ". ")
			timedOut = len(p.Order.Notes) > 0
		default:
			return p.Order.Doing(), false
		}
		return "", true
	})
	if err == nil && timedOut {
		return fmt.Errorf("%w: %s", console.ErrFailed, end)
	}
	if err == nil {
		c.Printf("Done: %s.\n", end)
	}
	return err
}
