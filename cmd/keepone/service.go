package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/report"
	"github.com/keepone-ha/keepone/pkg/volume"
)

func serviceCommand(c *console.Console) *cobra.Command {
	return commandGroup("service", "List, start, stop and restart services", "keepone service list",
		serviceListCommand(c),
		serviceRequestCommand(c, core.RequestStart, &cobra.Command{
			Use: "start SERVICE", Short: "Start a service, or retry a blocked one now", Example: "keepone service start one",
		}),
		serviceStopCommand(c),
		serviceRequestCommand(c, core.RequestRestart, &cobra.Command{
			Use: "restart SERVICE", Short: "Restart a service on its node", Example: "keepone service restart one",
		}),
		serviceRehearseCommand(c),
		serviceUpgradeCommand(c),
	)
}

func serviceListCommand(c *console.Console) *cobra.Command {
	return reportCommand(c, &cobra.Command{
		Use: "list", Short: "List the services", Example: "keepone service list",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		status, err := fetchStatus(cmd.Context(), c)
		return result{
			value: struct {
				Schema   int              `json:"schema"`
				Services []report.Service `json:"services"`
			}{report.Schema, status.Services},
			text: func(w io.Writer, s terminal.Style) error { return report.ServicesText(w, status, s) },
		}, err
	})
}

func serviceStopCommand(c *console.Console) *cobra.Command {
	var local, shutdown bool
	cmd := serviceRequestCommand(c, core.RequestStop, &cobra.Command{
		Use: "stop SERVICE", Short: "Stop a service and keep it stopped",
		Long:    "With --local it stops the service on this node only, even if keeponed, the quorum or Ceph is lost. A cluster with a quorum then starts the service again.",
		Example: "keepone service stop one\nkeepone service stop one --local",
	})
	request := cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if !shutdown {
			return cobra.ExactArgs(1)(cmd, args)
		}
		if len(args) > 0 {
			return console.WrongUsage(fmt.Errorf("unexpected argument %q: --shutdown stops every service", args[0]))
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case shutdown:
			return stopForShutdown(cmd.Context(), c)
		case local:
			return stopLocal(cmd.Context(), c, core.ServiceName(args[0]))
		}
		return request(cmd, args)
	}
	cmd.Flags().BoolVar(&local, "local", false, "stop it on this node, without keeponed and quorum")
	cmd.Flags().BoolVar(&shutdown, "shutdown", false, "stop every service on this node before it shuts down; keepone-shutdown.service uses this")
	return cmd
}

// stopLocal stops a service on this node. It uses only the kernel and the records in the run
// directory: no daemon, no quorum, no Ceph (I7).
func stopLocal(ctx context.Context, c *console.Console, service core.ServiceName) error {
	node, damaged := c.NodeSettingsOrDefaults()
	record, err := confirmedRun(ctx, c, node.RunDir, service)
	if errors.Is(err, fs.ErrNotExist) {
		if damaged != nil {
			return damaged
		}
		c.Printf("Done: %s was not started on this node since it booted.\n", service)
		return nil
	}
	if err != nil {
		return err
	}
	result := release.Stop(ctx, node.RunDir, record, release.Options{Reason: "stopped by an operator on this node", ShutdownTimeout: record.ShutdownTimeout})
	return printStopResult(c, service, result)
}

// confirmedRun asks for confirmation and returns the record of the run that is here after the
// answer. The question may stay open for hours, and the service may be started again meanwhile.
func confirmedRun(ctx context.Context, c *console.Console, runDir string, service core.ServiceName) (release.Record, error) {
	if before, err := release.Load(runDir, service); err != nil {
		return before, err
	}
	if err := c.Confirm(ctx, fmt.Sprintf("%s will be stopped on this node only. A cluster with a quorum starts it again, "+
		"here or on another node.", service)); err != nil {
		return release.Record{}, err
	}
	return release.Load(runDir, service)
}

func printStopResult(c *console.Console, service core.ServiceName, result release.Result) error {
	for _, reason := range result.Reasons {
		c.Printf("  %s\n", reason)
	}
	switch {
	case result.Vacated:
		c.Printf("Done: %s is stopped on this node, and its volume is released.\n", service)
	case result.Contained:
		c.Printf("Done: %s is stopped on this node, but its volume is not released. The next node cuts off this one, then starts it.\n", service)
	default:
		return fmt.Errorf("%w: a process of %s may still run on this node", console.ErrFailed, service)
	}
	return nil
}

func serviceRehearseCommand(c *console.Console) *cobra.Command {
	var snapshot string
	cmd := &cobra.Command{
		Use: "rehearse SERVICE -- COMMAND...", Short: "Try a command, such as an upgrade, in a clone of a service", Args: serviceAndCommand,
		Long: "The clone is made from a snapshot of the volume. It runs on a node that does not run the service, and has no network. " +
			"When it has booted and passes the service's probes, the command runs in it, then it restarts and must pass them again. The clone is removed in any case.\n\n" +
			"The exit code is 0 if the rehearsal succeeded, and 1 if the command or a probe failed. Ctrl-C ends the rehearsal.",
		Example: "keepone service rehearse one -- sh /root/upgrade.sh\nkeepone service rehearse one --snapshot monday -- onedb fsck",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var result volume.Rehearsed
		ask := volume.RehearseRequest{Service: core.ServiceName(args[0]), Snapshot: snapshot, Command: args[1:]}
		if err := c.CallAttended(cmd.Context(), volume.MethodRehearse, ask, &result, "keeponed removes the clone"); err != nil {
			return err
		}
		if result.Left != "" {
			c.Notice("keepone: the clone is not completely removed: %s. keeponed on %s tries again", result.Left, result.Node)
		}
		if result.Failure != "" {
			return fmt.Errorf("the rehearsal %w: %s. %s itself was not changed", console.ErrFailed, strings.TrimSuffix(result.Failure, "."), args[0])
		}
		afterwards := "passed its probes afterwards"
		if result.NoProbe {
			afterwards = fmt.Sprintf("booted again afterwards. No probe was checked: all probes of %s only warn", args[0])
		}
		c.Printf("Done: the command succeeded in a clone of %s on %s, and the clone %s.\n", args[0], result.Node, afterwards)
		return nil
	}
	cmd.Flags().StringVar(&snapshot, "snapshot", "", "`name` of the volume's snapshot to clone (default: a new one)")
	completeFlag(cmd, "snapshot", complete(c, snapshotNames))
	return cmd
}

// serviceAndCommand accepts one service, then -- and a command.
func serviceAndCommand(cmd *cobra.Command, args []string) error {
	if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
		example, _, _ := strings.Cut(cmd.Example, "\n")
		return console.WrongUsage(fmt.Errorf("name one service, then -- and the command: %s", example))
	}
	return nil
}

func serviceUpgradeCommand(c *console.Console) *cobra.Command {
	var autoRollback bool
	cmd := &cobra.Command{
		Use: "upgrade SERVICE -- COMMAND...", Short: "Upgrade the software in a service's container, with a way back", Args: serviceAndCommand,
		Long: "keepone takes a snapshot of the volume, runs the command in the running container, restarts the service, and waits for its probes. " +
			"While the command runs, failing probes neither restart nor move the service. The loss of its node still does.\n\n" +
			"The exit code is 0 if all of that succeeded, and 1 if the command or the restart failed. Ctrl-C ends the command in the container. " +
			"Try the command with `keepone service rehearse` before.",
		Example: "keepone service upgrade one --auto-rollback -- sh /root/upgrade.sh",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var result volume.Upgraded
		ask := volume.UpgradeRequest{Service: core.ServiceName(args[0]), Command: args[1:], AutoRollback: autoRollback}
		after := fmt.Sprintf("the command in the container ends too. Snapshot before-upgrade-... has the state before it: see `keepone volume snapshot list %s`", args[0])
		if autoRollback {
			c.Notice("keepone: if the upgrade fails, %s returns to its state before. %s", args[0], turnedBack)
			after = fmt.Sprintf("the command in the container ends, and %s returns to its state before: `keepone history` shows it", args[0])
		}
		if err := c.CallAttended(cmd.Context(), volume.MethodUpgrade, ask, &result, after); err != nil {
			return err
		}
		if result.Saved != "" && result.NotRolledBack == "" {
			return fmt.Errorf("the upgrade %w: %s. %s runs again as before the upgrade. Snapshot %s has the failed state",
				console.ErrFailed, strings.TrimSuffix(result.Failure, "."), args[0], result.Saved)
		}
		if result.NotRolledBack != "" {
			c.Notice("keepone: the automatic rollback failed: %s", result.NotRolledBack)
		}
		if result.Failure != "" {
			return fmt.Errorf("the upgrade %w: %s. Snapshot %s has the state before it: `keepone volume rollback %s --to %[3]s` returns to that",
				console.ErrFailed, strings.TrimSuffix(result.Failure, "."), result.Snapshot, args[0])
		}
		c.Printf("Done: the command succeeded, and %s answers again.\n"+
			"Snapshot %s has the state before the upgrade.\n"+
			"To return to it:      keepone volume rollback %[1]s --to %[2]s\n"+
			"To keep the upgrade:  keepone volume snapshot remove %[1]s %[2]s\n", args[0], result.Snapshot)
		return nil
	}
	cmd.Flags().BoolVar(&autoRollback, "auto-rollback", false, "return to the state before the command if the upgrade fails or is interrupted")
	return cmd
}
