package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/plan"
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
	var request plan.StartRoll
	var options rollOptions
	var upgrade bool
	var unmovable string
	cmd := &cobra.Command{
		Use:   "roll [--upgrade] [--reboot] [-- COMMAND...]",
		Short: "Update or reboot the nodes, one at a time",
		Long: "For each node, keepone sets Ceph's noout flag, moves the VMs and services away, and upgrades the packages or runs " +
			"COMMAND as root. It reboots the node if you use --reboot, if there is a new kernel, or if /run/reboot-required exists. " +
			"The next node follows when this one is healthy again. The node that runs the front-end comes last.\n\n" +
			"The roll continues if this command exits or its node reboots. It halts as soon as a new problem appears. `keepone roll " +
			"resume` then continues it, and `keepone roll stop` cancels it.",
		Args:    cobra.ArbitraryArgs,
		Example: "keepone roll --upgrade --dry-run\nkeepone roll --upgrade --unmovable stop\nkeepone roll --reboot\nkeepone roll -- systemctl restart chrony",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkOutput(options.output); err != nil {
			return err
		}
		request.Command = args
		request.Unmovable = plan.UnmovablePolicy(unmovable)
		lacksDash := len(args) > 0 && cmd.ArgsLenAtDash() != 0
		hasNothingToDo := len(args) == 0 && !request.Reboot && !upgrade
		switch {
		case lacksDash || hasNothingToDo:
			return console.WrongUsage(errors.New("specify --upgrade, --reboot, or a command after --. " +
				"For a roll in progress, use `keepone roll status`, `keepone roll resume` or `keepone roll stop`"))
		case len(args) > 0 && upgrade:
			return console.WrongUsage(errors.New("specify --upgrade or a command, not both"))
		case !slices.Contains(plan.UnmovablePolicies, request.Unmovable):
			return console.WrongUsage(fmt.Errorf("unknown value %q of --unmovable: it must be refuse, stop or wait", unmovable))
		case upgrade:
			request.Command = plan.UpgradeCommand()
		}
		return startRoll(cmd.Context(), c, request, options)
	}
	cmd.Flags().BoolVar(&upgrade, "upgrade", false, "upgrade the packages with apt, and keep changed configuration files")
	cmd.Flags().BoolVar(&request.Reboot, "reboot", false, "reboot each node, even if the update does not require it")
	cmd.Flags().BoolVar(&request.DryRun, "dry-run", false, "only show the plan, and the VMs that can't migrate")
	cmd.Flags().StringVar(&unmovable, "unmovable", string(plan.UnmovableRefuse),
		"`name` of the policy for VMs that can't migrate: refuse, stop or wait")
	completeFlag(cmd, "unmovable", oneOf("refuse", "stop", "wait"))
	durationFlag(cmd, &request.CommandLimit, "command-timeout", time.Hour, "`duration` after which the command is killed")
	durationFlag(cmd, &request.WaitLimit, "timeout", 30*time.Minute, "maximum `duration` of each other step, such as the reboot")
	noWaitFlag(cmd, &options.noWait)
	outputFlag(cmd, &options.output)
	cmd.AddCommand(rollStatusCommand(c), resumeRollCommand(c), stopRollCommand(c))
	return cmd
}

func rollStatusCommand(c *console.Console) *cobra.Command {
	return reportCommand(c, &cobra.Command{
		Use:     "status",
		Short:   "Show the progress of the roll, or the result of the last one",
		Long:    "The exit code is 1 if the roll has halted.",
		Example: "keepone roll status",
		Args:    cobra.NoArgs,
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		snapshot, err := c.Snapshot(cmd.Context())
		r := plan.CurrentRoll(&snapshot.State)
		return result{
			value:    plan.NewRollReport(r),
			text:     func(w io.Writer, style terminal.Style) error { return plan.RollText(w, r, style) },
			problems: r.State() == plan.RollHalted,
		}, err
	})
}

func resumeRollCommand(c *console.Console) *cobra.Command {
	var request plan.ResumeRoll
	var options rollOptions
	cmd := &cobra.Command{
		Use:     "resume",
		Short:   "Continue a halted roll, or follow a running one",
		Long:    "Run it after you have repaired the cause of the halt. The failed step is repeated.",
		Example: "keepone roll resume",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return changeRoll(cmd.Context(), c, plan.MethodResumeRoll, request, options)
		},
	}
	cmd.Flags().BoolVar(&request.Accept, "accept", false, "accept the current problems, and stop waiting for VMs that do not start")
	noWaitFlag(cmd, &options.noWait)
	outputFlag(cmd, &options.output)
	return cmd
}

func stopRollCommand(c *console.Console) *cobra.Command {
	var options rollOptions
	cmd := &cobra.Command{
		Use:   "stop",
		Short: "Cancel the roll, and undo its preparations",
		Long: "A command or reboot that is in progress is not interrupted, and that node stays drained. VMs that the roll has shut " +
			"down are started again.",
		Example: "keepone roll stop",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return changeRoll(cmd.Context(), c, plan.MethodStopRoll, struct{}{}, options)
		},
	}
	noWaitFlag(cmd, &options.noWait)
	outputFlag(cmd, &options.output)
	return cmd
}

// startRoll shows the plan, and starts the roll after a confirmation.
func startRoll(ctx context.Context, c *console.Console, request plan.StartRoll, options rollOptions) error {
	text := options.textConsole(c)
	dry := request
	dry.DryRun = true
	var pl plan.Roll
	if err := text.CallAndFollow(ctx, plan.MethodRoll, dry, &pl); err != nil {
		return err
	}
	var err error
	if request.DryRun && options.isJSON() {
		err = c.PrintJSON(plan.NewRollReport(pl))
	} else {
		err = plan.PlanText(text.Out, pl, text.Style())
	}
	switch {
	case err != nil:
		return err
	case pl.Forecast != nil && pl.Forecast.Refusal != "":
		return fmt.Errorf("%w: %s", console.ErrRefused, pl.Forecast.Refusal)
	case request.DryRun:
		return nil
	}
	consequence := "Each node leaves the cluster for a while, and each service moves."
	if request.Unmovable == plan.UnmovableStop {
		consequence += " Virtual machines that can't migrate are shut down."
	}
	text.Printf("\n")
	if err := c.Confirm(ctx, consequence); err != nil {
		return err
	}
	return changeRoll(ctx, c, plan.MethodRoll, request, options)
}

// changeRoll sends a request, and then prints each step of the roll until it finishes or halts.
func changeRoll(ctx context.Context, c *console.Console, method string, request any, options rollOptions) error {
	if err := checkOutput(options.output); err != nil {
		return err
	}
	text := options.textConsole(c)
	var r plan.Roll
	if err := text.CallAndFollow(ctx, method, request, &r); err != nil {
		return err
	}
	if !options.noWait {
		if err := followRoll(ctx, text, &r); err != nil {
			return err
		}
	}
	if options.isJSON() {
		if err := c.PrintJSON(plan.NewRollReport(r)); err != nil {
			return err
		}
	}
	switch {
	case options.noWait:
		text.Printf("Accepted. `keepone roll status` shows the progress.\n")
	case r.State() == plan.RollHalted:
		return fmt.Errorf("%w: %s. After the repair: `keepone roll resume`. To cancel it: `keepone roll stop`", console.ErrFailed, r.Progress())
	case r.State() == plan.RollStopped && (method != plan.MethodStopRoll || len(r.StoppedVMs) > 0):
		return fmt.Errorf("%w: %s", console.ErrFailed, r.Ended)
	default:
		text.Printf("Done: %s.\n", r.Ended)
	}
	return nil
}

// followRoll prints each step of a roll, and updates r until it has finished or halted.
func followRoll(ctx context.Context, c *console.Console, r *plan.Roll) error {
	requested := *r
	isReplaced := false
	err := followPlan(ctx, c, "the roll", func(s api.Snapshot) (string, bool) {
		current := plan.CurrentRoll(&s.State)
		switch {
		case current.Since < requested.Since: // this node's state lags behind the request
		case current.ID == requested.ID:
			*r = current
		default:
			isReplaced = true
		}
		return r.Progress(), isReplaced || !r.Active() || r.State() == plan.RollHalted
	})
	if err == nil && isReplaced {
		return fmt.Errorf("%w: the roll has finished, and another one has started. `keepone history` shows both", console.ErrUnknown)
	}
	return err
}
