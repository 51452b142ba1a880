package main

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// commandGroup returns a command that only has subcommands.
func commandGroup(name, short, example string, subs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: name + " COMMAND", Short: short, Example: example, DisableFlagsInUseLine: true,
		RunE: showHelp,
	}
	cmd.AddCommand(subs...)
	return cmd
}

// result is the output of a read-only command.
type result struct {
	value    any // written as JSON, in a format that docs/schema.json describes
	text     func(io.Writer, terminal.Style) error
	problems bool // the exit code is 1
}

// reportCommand makes cmd print what find returns, as text or JSON.
func reportCommand(c *console.Console, cmd *cobra.Command, find func(cmd *cobra.Command, args []string) (result, error)) *cobra.Command {
	var output string
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkOutput(output); err != nil {
			return err
		}
		found, err := find(cmd, args)
		switch {
		case err != nil:
			return err
		case output == "json":
			err = c.PrintJSON(found.value)
		default:
			err = found.text(c.Out, styleOf(c, cmd))
		}
		if err == nil && found.problems {
			err = console.ErrProblemsFound
		}
		return err
	}
	outputFlag(cmd, &output)
	return cmd
}

// screenCommand is reportCommand for a command that operators run during an incident. On a terminal its
// text fits on one screen, unless --all is given.
func screenCommand(c *console.Console, cmd *cobra.Command, find func(cmd *cobra.Command, args []string) (result, error)) *cobra.Command {
	allFlag(cmd)
	return reportCommand(c, cmd, find)
}

// styleOf returns the style for the text of cmd. A command with --all shortens its text to one screen, but only on a
// terminal, so that a pipe or a file always gets every line.
func styleOf(c *console.Console, cmd *cobra.Command) terminal.Style {
	style := c.Style()
	all, err := cmd.Flags().GetBool("all")
	canShorten := err == nil
	wantsMore := all || cmd.Flags().Changed("lines") || cmd.Flags().Changed("since")
	if canShorten && !wantsMore && c.PrintsToTerminal() {
		style.Lines = terminal.Screen
	}
	return style
}

// serviceRequestCommand returns a command that sends a request about one service.
func serviceRequestCommand(c *console.Console, kind core.RequestKind, cmd *cobra.Command) *cobra.Command {
	var noWait bool
	cmd.Args = cobra.ExactArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return runRequest(cmd.Context(), c, api.Request{Kind: kind, Service: core.ServiceName(args[0]), NoWait: noWait})
	}
	noWaitFlag(cmd, &noWait)
	return cmd
}

// nodeRequestCommand returns a command that sends a request about one node. If question is not
// empty, it must be confirmed first; %[1]s in it is the node.
func nodeRequestCommand(c *console.Console, kind core.RequestKind, cmd *cobra.Command, question string) *cobra.Command {
	var noWait bool
	cmd.Args = cobra.ExactArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if question != "" && !c.Yes {
			text := fmt.Sprintf(question, args[0])
			if kind == core.RequestFence {
				text = withVMs(text, queryOccupancy(cmd.Context(), c), core.NodeName(args[0]))
			}
			if err := c.Confirm(cmd.Context(), text); err != nil {
				return err
			}
		}
		return runRequest(cmd.Context(), c, api.Request{Kind: kind, Node: core.NodeName(args[0]), NoWait: noWait})
	}
	noWaitFlag(cmd, &noWait)
	return cmd
}

// runRequest commits a request, and prints its progress and its outcome.
func runRequest(ctx context.Context, c *console.Console, request api.Request) error {
	response, err := c.SendRequest(ctx, request)
	text := terminal.WithFullStop(cmp.Or(response.Text, "as requested"))
	switch {
	case err != nil:
		return err
	case response.Same:
		c.Printf("%s\n", text)
	case response.State == core.RequestOpen:
		c.Printf("Request %d is accepted and still running. `keepone status --watch` shows its progress.\n", response.Request)
	default:
		c.Printf("Done: %s\n", text)
	}
	return nil
}
