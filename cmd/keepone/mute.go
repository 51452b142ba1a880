package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

func muteCommand(c *console.Console) *cobra.Command {
	var lasts time.Duration
	cmd := &cobra.Command{
		Use: "mute ID", Short: "Quieten a known problem for a limited time", Args: cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "for"},
		Long: "`keepone status` shows the ID in brackets. Its first word alone mutes all problems of that kind.\n\n" +
			"A muted problem takes one line of the status, and sends no notification. It is shown again if it becomes critical.",
		Example:           "keepone mute bmc/n2 --for 3d",
		ValidArgsFunction: completeArguments(c, mutableProblems),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if lasts <= 0 {
			return console.WrongUsage(errors.New("a mute needs an end, such as --for 12h or --for 3d"))
		}
		return runMute(cmd, c, op.Mute{ID: args[0], For: lasts})
	}
	durationFlag(cmd, &lasts, "for", 0, "`duration` of the mute, such as 12h or 3d")
	return cmd
}

func unmuteCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use: "unmute ID", Short: "Show a muted problem again", Args: cobra.ExactArgs(1), Example: "keepone unmute bmc/n2",
		ValidArgsFunction: completeArguments(c, mutedProblems),
		RunE:              func(cmd *cobra.Command, args []string) error { return runMute(cmd, c, op.Mute{ID: args[0]}) },
	}
}

func runMute(cmd *cobra.Command, c *console.Console, ask op.Mute) error {
	var answer op.Answer
	if err := c.CallAndFollow(cmd.Context(), op.MethodMute, ask, &answer); err != nil {
		return err
	}
	c.Printf("%s.\n", answer.Text)
	return nil
}
