package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

func maintenanceCommand(c *console.Console) *cobra.Command {
	var lasts time.Duration
	on := &cobra.Command{
		Use: "on", Short: "Start maintenance mode, or extend it",
		Annotations: map[string]string{likelyFlag: "for"},
		Long:        "Until maintenance mode ends, keepone starts, moves and fences nothing. Running services continue, even if their node loses its connection to the cluster.",
		Example:     "keepone maintenance on --for 2h",
	}
	on.RunE = func(cmd *cobra.Command, _ []string) error {
		if lasts <= 0 {
			return console.WrongUsage(errors.New("maintenance mode needs an end: --for 2h"))
		}
		return runRequest(cmd.Context(), c, op.Request{Kind: core.RequestMaintenance, For: lasts})
	}
	durationFlag(on, &lasts, "for", 0, "`duration` of maintenance mode, such as 2h or 90m")
	off := &cobra.Command{Use: "off", Short: "End maintenance mode now", Example: "keepone maintenance off"}
	off.RunE = func(cmd *cobra.Command, _ []string) error {
		return runRequest(cmd.Context(), c, op.Request{Kind: core.RequestMaintenanceOff})
	}
	return commandGroup("maintenance", "Suspend failover, moves and fencing for a limited time", "keepone maintenance on --for 2h", on, off)
}

func upgradeCommand(c *console.Console) *cobra.Command {
	finalize := &cobra.Command{
		Use: "finalize", Short: "Enable the new version's features on the whole cluster",
		Long: "Run it once every node runs the new version. Until then the cluster works like the older version, and each node can go back to that.\n\n" +
			"After it, nodes with an older version are refused. The command is refused while a node runs an older version or does not answer.",
		Example: "keepone upgrade finalize",
	}
	finalize.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := c.Confirm(cmd.Context(), "After this, no node can go back to an older version."); err != nil {
			return err
		}
		var done op.Finalized
		if err := c.CallAndFollow(cmd.Context(), op.MethodFinalize, struct{}{}, &done); err != nil {
			return err
		}
		if done.Same {
			c.Printf("The cluster uses all features of %s already.\n", done.Version)
			return nil
		}
		c.Printf("Done: the cluster uses all features of %s.\n", done.Version)
		return nil
	}
	return commandGroup("upgrade", "Finish an upgrade", "keepone upgrade finalize", finalize)
}
