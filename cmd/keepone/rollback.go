package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/op"
)

func (c *cli) volumeRollbackCommand() *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use: "rollback SERVICE", Short: "Make a service's volume as it was in a snapshot", Args: cobra.ExactArgs(1),
		Long: "The service stops. Its present state is kept as a new snapshot, and the volume is rolled back. Then the service starts, also if it was stopped before. " +
			"If a node is lost meanwhile, the next one completes the rollback.",
		Example: "keepone volume rollback one --to before-upgrade",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if to == "" {
			return usageError(cmd, errors.New("give --to with the name of a snapshot: `keepone volume snapshot list "+args[0]+"` shows them"))
		}
		if err := c.confirmTurnBack(cmd.Context(), fmt.Sprintf("%s will be restarted as it was in snapshot %s. What was changed since then will only be in a new snapshot.", args[0], to)); err != nil {
			return err
		}
		var done op.RolledBack
		if err := c.callAndFollow(cmd.Context(), op.MethodRollback, op.VolumeRollback{Service: core.ServiceName(args[0]), To: to}, &done); err != nil {
			return err
		}
		if err := answerError(done.Answer); err != nil {
			return err
		}
		c.printf("Done: %s, as it was in snapshot %s. The state before is in snapshot %s.\n", done.Answer.Text, to, done.Saved)
		return nil
	}
	cmd.Flags().StringVar(&to, "to", "", "`name` of the snapshot")
	return cmd
}
