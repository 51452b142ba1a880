package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
)

func muteCommand(c *console.Console) *cobra.Command {
	var duration time.Duration
	cmd := &cobra.Command{
		Use:   "mute ID",
		Short: "Mute a known problem for a limited time",
		Long: "A muted problem sends no notifications, and takes only one line in the status. It is shown again when the mute " +
			"expires, or if it becomes critical.\n\n" +
			"`keepone status` shows the ID in brackets. The part before the slash, such as bmc, mutes all problems of that kind.",
		Args:              cobra.ExactArgs(1),
		Annotations:       map[string]string{likelyFlag: "for"},
		Example:           "keepone mute bmc/n2 --for 3d",
		ValidArgsFunction: completeArguments(c, mutableProblems),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if duration <= 0 {
			return console.WrongUsage(errors.New("a mute needs a duration, such as --for 12h or --for 3d"))
		}
		return runMute(cmd, c, api.Mute{ID: args[0], For: duration})
	}
	durationFlag(cmd, &duration, "for", 0, "`duration` of the mute, such as 12h or 3d")
	return cmd
}

func unmuteCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:               "unmute ID",
		Short:             "Show a muted problem again",
		Args:              cobra.ExactArgs(1),
		Example:           "keepone unmute bmc/n2",
		ValidArgsFunction: completeArguments(c, mutedProblems),
		RunE:              func(cmd *cobra.Command, args []string) error { return runMute(cmd, c, api.Mute{ID: args[0]}) },
	}
}

func runMute(cmd *cobra.Command, c *console.Console, request api.Mute) error {
	var response api.Answer
	if err := c.CallAndFollow(cmd.Context(), api.MethodMute, request, &response); err != nil {
		return err
	}
	c.Printf("%s.\n", response.Text)
	return nil
}
