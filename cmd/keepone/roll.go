package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/planned"
)

// rollOptions are the options that the roll commands share.
type rollOptions struct {
	noWait bool
	output string
}

func (o rollOptions) isJSON() bool { return o.output == "json" }

// textConsole returns the console for text. With -o json the text goes to standard error.
func (o rollOptions) textConsole(c *console.Console) *console.Console {
	if !o.isJSON() {
		return c
	}
	text := *c
	text.Out = c.Err
	return &text
}

func rollCommand(c *console.Console) *cobra.Command {
	var ask planned.StartRoll
	var options rollOptions
	var upgrade bool
	var unmovable string
	cmd := &cobra.Command{
		Use: "roll [--upgrade] [--reboot] [-- COMMAND...]", Short: "Update or reboot the nodes, one after the other", Args: cobra.ArbitraryArgs,
		Long: "For each node keepone sets Ceph's noout, moves its virtual machines and services away, and upgrades its packages or runs " +
			"COMMAND as root. It reboots the node with --reboot, if it has a new kernel, or if /run/reboot-required exists. " +
			"It goes on when the node works as before. The front-end's node comes last.\n\n" +
			"The roll continues if this command exits or its node reboots. It halts at the first thing that is worse than before.",
		Example: "keepone roll --upgrade --dry-run\nkeepone roll --upgrade --unmovable stop\nkeepone roll --reboot\nkeepone roll -- systemctl restart chrony",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkOutput(options.output); err != nil {
			return err
		}
		ask.Command = args
		ask.Unmovable = planned.UnmovablePolicy(unmovable)
		switch {
		case len(args) > 0 && cmd.ArgsLenAtDash() != 0, len(args) == 0 && !ask.Reboot && !upgrade:
			return console.WrongUsage(errors.New("give --upgrade, --reboot, or a command after --. " +
				"For a roll that has begun, use `keepone roll status`, `keepone roll resume` or `keepone roll stop`"))
		case len(args) > 0 && upgrade:
			return console.WrongUsage(errors.New("give --upgrade or a command, not both"))
		case !slices.Contains(planned.UnmovablePolicies, ask.Unmovable):
			return console.WrongUsage(fmt.Errorf("unknown value %q of --unmovable: it must be refuse, stop or wait", unmovable))
		case upgrade:
			ask.Command = planned.UpgradeCommand()
		}
		return startRoll(cmd.Context(), c, ask, options)
	}
	cmd.Flags().BoolVar(&upgrade, "upgrade", false, "upgrade the packages with apt, and keep changed configuration files")
	cmd.Flags().BoolVar(&ask.Reboot, "reboot", false, "reboot each node, also if the command does not require it")
	cmd.Flags().BoolVar(&ask.DryRun, "dry-run", false, "only show the plan, and the virtual machines that can't migrate")
	cmd.Flags().StringVar(&unmovable, "unmovable", string(planned.UnmovableRefuse),
		"`name` of the policy for virtual machines that can't migrate: refuse, stop or wait")
	completeFlag(cmd, "unmovable", oneOf("refuse", "stop", "wait"))
	durationFlag(cmd, &ask.CommandLimit, "command-timeout", time.Hour, "`duration` after which the command is killed")
	durationFlag(cmd, &ask.WaitLimit, "timeout", 30*time.Minute, "`duration` of each other step, such as the reboot")
	noWaitFlag(cmd, &options.noWait)
	outputFlag(cmd, &options.output)
	cmd.AddCommand(rollStatusCommand(c), resumeRollCommand(c), stopRollCommand(c))
	return cmd
}

func rollStatusCommand(c *console.Console) *cobra.Command {
	return reportCommand(c, &cobra.Command{
		Use: "status", Short: "Show how far the roll is, or how the last one has ended", Example: "keepone roll status", Args: cobra.NoArgs,
		Long: "The exit code is 1 if the roll has halted.",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		snapshot, err := c.Snapshot(cmd.Context())
		r := planned.CurrentRoll(&snapshot.State)
		return result{
			value:    planned.NewRollReport(r),
			text:     func(w io.Writer, style terminal.Style) error { return planned.RollText(w, r, style) },
			problems: r.State() == planned.RollHalted,
		}, err
	})
}

func resumeRollCommand(c *console.Console) *cobra.Command {
	var ask planned.ResumeRoll
	var options rollOptions
	cmd := &cobra.Command{
		Use: "resume", Short: "Continue a roll that has halted, or follow one that runs", Example: "keepone roll resume", Args: cobra.NoArgs,
		Long: "The step that has failed is repeated.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return changeRoll(cmd.Context(), c, planned.MethodResumeRoll, ask, options)
		},
	}
	cmd.Flags().BoolVar(&ask.Accept, "accept", false, "take the problems that the status shows now as normal, and give up on VMs that do not start")
	noWaitFlag(cmd, &options.noWait)
	outputFlag(cmd, &options.output)
	return cmd
}

func stopRollCommand(c *console.Console) *cobra.Command {
	var options rollOptions
	cmd := &cobra.Command{
		Use: "stop", Short: "End the roll, and undo what it has prepared", Example: "keepone roll stop", Args: cobra.NoArgs,
		Long: "A command or a reboot that has begun is not interrupted, and that node stays drained. " +
			"Virtual machines that the roll has shut down are started again.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return changeRoll(cmd.Context(), c, planned.MethodStopRoll, struct{}{}, options)
		},
	}
	noWaitFlag(cmd, &options.noWait)
	outputFlag(cmd, &options.output)
	return cmd
}

// startRoll shows the plan, and starts the roll after a confirmation.
func startRoll(ctx context.Context, c *console.Console, ask planned.StartRoll, options rollOptions) error {
	text := options.textConsole(c)
	dry := ask
	dry.DryRun = true
	var plan planned.Roll
	if err := text.CallAndFollow(ctx, planned.MethodRoll, dry, &plan); err != nil {
		return err
	}
	if plan.Forecast == nil && ask.Unmovable == planned.UnmovableStop {
		return fmt.Errorf("%w: keeponed on this node is an older version, which does not know --unmovable. Run `systemctl restart keeponed`", console.ErrRefused)
	}
	var err error
	if ask.DryRun && options.isJSON() {
		err = c.PrintJSON(planned.NewRollReport(plan))
	} else {
		err = planned.PlanText(text.Out, plan, text.Style())
	}
	switch {
	case err != nil:
		return err
	case plan.Forecast != nil && plan.Forecast.Refusal != "":
		return fmt.Errorf("%w: %s", console.ErrRefused, plan.Forecast.Refusal)
	case ask.DryRun:
		return nil
	}
	consequence := "Each node leaves the cluster for a while, and each service moves."
	if ask.Unmovable == planned.UnmovableStop {
		consequence += " Virtual machines that can't migrate are shut down."
	}
	text.Printf("\n")
	if err := c.Confirm(ctx, consequence); err != nil {
		return err
	}
	return changeRoll(ctx, c, planned.MethodRoll, ask, options)
}

// changeRoll sends a request, and then prints each step of the roll until it ends or halts.
func changeRoll(ctx context.Context, c *console.Console, method string, ask any, options rollOptions) error {
	if err := checkOutput(options.output); err != nil {
		return err
	}
	text := options.textConsole(c)
	var r planned.Roll
	if err := text.CallAndFollow(ctx, method, ask, &r); err != nil {
		return err
	}
	if !options.noWait {
		if err := followRoll(ctx, text, &r); err != nil {
			return err
		}
	}
	if options.isJSON() {
		if err := c.PrintJSON(planned.NewRollReport(r)); err != nil {
			return err
		}
	}
	switch {
	case options.noWait:
		text.Printf("Accepted. `keepone roll status` shows how far the roll is.\n")
	case r.State() == planned.RollHalted:
		return fmt.Errorf("%w: %s. After the repair: `keepone roll resume`. Or end it: `keepone roll stop`", console.ErrFailed, r.Progress())
	case r.State() == planned.RollStopped && (method != planned.MethodStopRoll || len(r.StoppedVMs) > 0):
		return fmt.Errorf("%w: %s", console.ErrFailed, r.Ended)
	default:
		text.Printf("Done: %s.\n", r.Ended)
	}
	return nil
}

// followRoll prints each step of a roll, and updates r until it has ended or halted.
func followRoll(ctx context.Context, c *console.Console, r *planned.Roll) error {
	requested := *r
	isReplaced := false
	err := followPlan(ctx, c, "the roll", func(s op.Snapshot) (string, bool) {
		now := planned.CurrentRoll(&s.State)
		switch {
		case now.Since < requested.Since: // State is behind
		case now.ID == requested.ID:
			*r = now
		default:
			isReplaced = true
		}
		return r.Progress(), isReplaced || !r.Active() || r.State() == planned.RollHalted
	})
	if err == nil && isReplaced {
		return fmt.Errorf("%w: the roll has ended, and another one has begun. `keepone history` shows both", console.ErrUnknown)
	}
	return err
}
