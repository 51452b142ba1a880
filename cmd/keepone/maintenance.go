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
