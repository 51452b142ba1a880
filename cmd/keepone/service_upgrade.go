package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/volume"
)

func serviceRehearseCommand(c *console.Console) *cobra.Command {
	var snapshot string
	cmd := &cobra.Command{
		Use:   "rehearse SERVICE -- COMMAND...",
		Short: "Try a command, such as an upgrade, in a clone of a service",
		Long: "Clones a snapshot of the volume, and boots the clone without a network on a node that does not run the service. When " +
			"the clone passes the service's probes, COMMAND runs in it. The clone is then restarted, and must pass the probes " +
			"again. It is always removed afterwards. The running service is not changed.\n\n" +
			"The exit code is 0 if the rehearsal succeeded, and 1 if COMMAND or a probe failed. Ctrl-C cancels the rehearsal.",
		Args:    serviceAndCommand,
		Example: "keepone service rehearse one -- sh /root/upgrade.sh\nkeepone service rehearse one --snapshot monday -- onedb fsck",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var result volume.Rehearsed
		request := volume.RehearseRequest{Service: core.ServiceName(args[0]), Snapshot: snapshot, Command: args[1:]}
		if err := c.CallAttended(cmd.Context(), volume.MethodRehearse, request, &result, "keeponed removes the clone"); err != nil {
			return err
		}
		if result.Left != "" {
			c.Notice("keepone: the clone could not be removed completely: %s. keeponed on %s will retry", result.Left, result.Node)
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
	cmd.Flags().StringVar(&snapshot, "snapshot", "", "`name` of the snapshot to clone (default: a new one)")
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
	var autoRollback, keepFailed bool
	cmd := &cobra.Command{
		Use:   "upgrade SERVICE -- COMMAND...",
		Short: "Upgrade the software in a service, with a snapshot first",
		Long: "Takes a snapshot of the volume, runs COMMAND in the running container, restarts the service, and waits until its " +
			"probes pass. Try COMMAND with `keepone service rehearse` first.\n\n" +
			"If COMMAND or the restart fails or is interrupted, the volume is rolled back to the snapshot, and the failed state is kept " +
			"in another one. An upgrade is refused while a UPS is on battery.\n\n" +
			"While COMMAND runs, failing probes neither restart nor move the service. It still fails over if its node is lost.\n\n" +
			"The exit code is 0 if all steps succeeded, and 1 if COMMAND or the restart failed. Ctrl-C terminates COMMAND in the " +
			"container.",
		Args:    serviceAndCommand,
		Example: "keepone service upgrade one -- sh /root/upgrade.sh\nkeepone service upgrade one --keep-failed -- sh /root/upgrade.sh",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if keepFailed && autoRollback && cmd.Flags().Changed("auto-rollback") {
			return console.WrongUsage(errors.New("--keep-failed and --auto-rollback exclude each other"))
		}
		autoRollback = autoRollback && !keepFailed
		var result volume.Upgraded
		request := volume.UpgradeRequest{Service: core.ServiceName(args[0]), Command: args[1:], AutoRollback: autoRollback}
		interrupted := fmt.Sprintf("the command in the container is terminated too. Snapshot before-upgrade-... contains the previous state: see `keepone volume snapshot list %s`", args[0])
		if autoRollback {
			c.Notice("keepone: if the upgrade fails, %s is rolled back to its current state.", args[0])
			interrupted = fmt.Sprintf("the command in the container is terminated, and %s is rolled back: `keepone history` shows the result", args[0])
		}
		if err := c.CallAttended(cmd.Context(), volume.MethodUpgrade, request, &result, interrupted); err != nil {
			return err
		}
		if result.Saved != "" && result.NotRolledBack == "" {
			return fmt.Errorf("the upgrade %w: %s. %s is running again in its state before the upgrade. Snapshot %s contains the failed state",
				console.ErrFailed, strings.TrimSuffix(result.Failure, "."), args[0], result.Saved)
		}
		if result.NotRolledBack != "" {
			c.Notice("keepone: the automatic rollback failed: %s", result.NotRolledBack)
		}
		if result.Failure != "" {
			return fmt.Errorf("the upgrade %w: %s. Snapshot %s contains the previous state: `keepone volume rollback %s --to %[3]s` restores it",
				console.ErrFailed, strings.TrimSuffix(result.Failure, "."), result.Snapshot, args[0])
		}
		c.Printf("Done: the command succeeded, and %s is responding again.\n"+
			"Snapshot %s contains the state before the upgrade.\n"+
			"To return to it:      keepone volume rollback %[1]s --to %[2]s\n"+
			"To keep the upgrade:  keepone volume snapshot remove %[1]s %[2]s\n", args[0], result.Snapshot)
		return nil
	}
	cmd.Flags().BoolVar(&keepFailed, "keep-failed", false, "do not roll the volume back if the upgrade fails or is interrupted")
	cmd.Flags().BoolVar(&autoRollback, "auto-rollback", true, "roll the volume back if the upgrade fails or is interrupted")
	return cmd
}
