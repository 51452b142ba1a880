package main

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/notify"
)

func notifyCommand(c *console.Console) *cobra.Command {
	return commandGroup("notify", "List and test notification targets", "keepone notify test", notifyListCommand(c), notifyTestCommand(c))
}

func notifyListCommand(c *console.Console) *cobra.Command {
	return reportCommand(c, &cobra.Command{
		Use:     "list",
		Short:   "List the targets with their last success and last error",
		Args:    cobra.NoArgs,
		Example: "keepone notify list",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		snapshot, err := c.Snapshot(cmd.Context())
		list := notify.NewTargets(snapshot)
		return result{value: list, text: func(w io.Writer, s terminal.Style) error { return notify.TargetsText(w, list, s) }}, err
	})
}

func notifyTestCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "test [TARGET]",
		Short: "Send a test message to one target or to all",
		Long: "The test message is sent from this node. Real notifications are sent by the current leader, which can be any node, so " +
			"repeat the test on every node.\n\n" +
			"The exit code is 1 if a target did not accept the message.",
		Args:              cobra.MaximumNArgs(1),
		Example:           "keepone notify test\nkeepone notify test phone",
		ValidArgsFunction: completeArguments(c, notifyTargets),
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		const timeout = 3 * time.Minute // 16 targets, four at the same time, each at most 30 s
		ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
		defer cancel()
		var request notify.TestRequest
		var tested notify.Tested
		if len(args) > 0 {
			request.Target = args[0]
		}
		if err := c.CallAndFollow(ctx, notify.MethodTest, request, &tested); err != nil {
			return err
		}
		failed, err := notify.TestedText(c.Out, tested, c.Style())
		if err == nil && failed {
			err = console.ErrProblemsFound
		}
		return err
	}
	return cmd
}
