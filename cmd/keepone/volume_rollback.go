package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/volume"
)

func volumeRollbackCommand(c *console.Console) *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use:   "rollback SERVICE",
		Short: "Roll a service's volume back to a snapshot",
		Long: "Stops the service, saves its current state as a new snapshot, and rolls the volume back. The service is then started, " +
			"even if it was stopped before. If a node is lost in the meantime, the next node completes the rollback.\n\n" +
			"VMs keep running, but OpenNebula's database returns to the time of the snapshot. Nobody can start a VM until keepone " +
			"has compared the database with the hosts. `keepone opennebula reconcile` shows the differences.",
		Args:        cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "to"},
		Example:     "keepone volume rollback one --to before-upgrade",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if to == "" {
			return console.WrongUsage(errors.New("missing --to with the name of a snapshot: `keepone volume snapshot list " + args[0] + "` shows them"))
		}
		if err := confirmStaleState(cmd.Context(), c, fmt.Sprintf("%s will be rolled back to snapshot %s and restarted. Later changes are kept only in a new snapshot.", args[0], to)); err != nil {
			return err
		}
		var done volume.RolledBack
		if err := c.CallAndFollow(cmd.Context(), volume.MethodRollback, volume.RollbackRequest{Service: core.ServiceName(args[0]), To: to}, &done); err != nil {
			return err
		}
		if err := console.AnswerError(done.Answer); err != nil {
			return err
		}
		c.Printf("Done: %s, as it was in snapshot %s. The previous state is in snapshot %s.\n", done.Answer.Text, to, done.Saved)
		return nil
	}
	cmd.Flags().StringVar(&to, "to", "", "`name` of the snapshot")
	completeFlag(cmd, "to", complete(c, snapshotNames))
	return cmd
}

// staleStateWarning is printed before a volume is reset to an earlier state.
const staleStateWarning = "If the service is an OpenNebula front-end, its database may then be wrong about where virtual machines run. " +
	"Provided that its own upgrade is finalized, keepone lets OpenNebula start or change no VM until it has compared the database with the hosts. " +
	"`keepone opennebula reconcile` shows the differences."

// confirmStaleState asks for confirmation with staleStateWarning, and prints the warning even with --yes.
func confirmStaleState(ctx context.Context, c *console.Console, what string) error {
	if c.Yes {
		c.Notice("keepone: the volume's contents may change. %s", staleStateWarning)
	}
	return c.Confirm(ctx, what+" "+staleStateWarning)
}
