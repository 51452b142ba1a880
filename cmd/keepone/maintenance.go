package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
)

func maintenanceCommand(c *console.Console) *cobra.Command {
	var duration time.Duration
	on := &cobra.Command{
		Use:   "on",
		Short: "Turn maintenance mode on, or extend it",
		Long: "In maintenance mode keepone starts, moves and fences nothing, so a failed front-end stays down. Running services " +
			"continue, even if their node loses its connection to the cluster. Use it for work on the network or the storage that " +
			"would otherwise cause a failover.\n\n" +
			"Maintenance mode expires after the duration of --for, which is required.",
		Annotations: map[string]string{likelyFlag: "for"},
		Example:     "keepone maintenance on --for 2h",
	}
	on.RunE = func(cmd *cobra.Command, _ []string) error {
		if duration <= 0 {
			return console.WrongUsage(errors.New("maintenance mode needs a duration, such as --for 2h"))
		}
		return runRequest(cmd.Context(), c, api.Request{Kind: core.RequestMaintenance, For: duration})
	}
	durationFlag(on, &duration, "for", 0, "`duration` of maintenance mode, such as 90m, 2h or 1d")
	off := &cobra.Command{
		Use:     "off",
		Short:   "Turn maintenance mode off now",
		Long:    "keepone resumes failovers and fencing, including those that became due during maintenance mode.",
		Example: "keepone maintenance off",
	}
	off.RunE = func(cmd *cobra.Command, _ []string) error {
		return runRequest(cmd.Context(), c, api.Request{Kind: core.RequestMaintenanceOff})
	}
	return commandGroup("maintenance", "Suspend failover, moves and fencing for a limited time", "keepone maintenance on --for 2h", on, off)
}

func upgradeCommand(c *console.Console) *cobra.Command {
	finalize := &cobra.Command{
		Use:   "finalize",
		Short: "Enable the new version's features on the whole cluster",
		Long: "Run it once every node runs the new version of keepone. Until then the features that need it stay disabled, and each " +
			"node can be downgraded. Afterwards, nodes with an older version are rejected.\n\n" +
			"The command is refused while a node runs an older version or does not respond.",
		Example: "keepone upgrade finalize",
	}
	finalize.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := c.Confirm(cmd.Context(), "After this, no node can be downgraded to an older version."); err != nil {
			return err
		}
		var done api.Finalized
		if err := c.CallAndFollow(cmd.Context(), api.MethodFinalize, struct{}{}, &done); err != nil {
			return err
		}
		if done.Same {
			c.Printf("The cluster already uses all features of %s.\n", done.Version)
			return nil
		}
		if done.Changes != "" {
			c.Printf("New defaults apply to settings that the cluster document omits: %s.\n", done.Changes)
		}
		c.Printf("Done: the cluster uses all features of %s.\n", done.Version)
		return nil
	}
	return commandGroup("upgrade", "Finish an upgrade of keepone", "keepone upgrade finalize", finalize)
}
