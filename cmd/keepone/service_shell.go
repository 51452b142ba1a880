package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
)

func serviceShellCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "shell SERVICE [-- COMMAND]",
		Short: "Open a shell in a service's container, or run a command there",
		Long: "Works on the node that runs the service, also without a quorum. On another node it prints the command that gets you there. " +
			"The exit code is that of the shell or command.",
		Example: "keepone service shell one\nkeepone service shell one -- runuser -l oneadmin -c 'onevm list'",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return enterContainer(cmd.Context(), c, core.ServiceName(args[0]), args[1:])
		},
	}
}

func serviceLogsCommand(c *console.Console) *cobra.Command {
	var follow bool
	var lines int
	var file string
	cmd := &cobra.Command{
		Use:   "logs SERVICE",
		Short: "Show the journal of a service's container, or a log file in it",
		Long: "Works on the node that runs the service, also without a quorum. On another node it prints the command that gets you there. " +
			"The journal shows why a unit has failed. OpenNebula writes its own logs to /var/log/one.",
		Example: "keepone service logs one\nkeepone service logs one -f --file /var/log/one/oned.log",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new lines")
	cmd.Flags().IntVarP(&lines, "lines", "n", 100, "`number` of lines to show")
	cmd.Flags().StringVar(&file, "file", "", "show this `file` of the container instead of the journal")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if lines < 0 {
			return console.WrongUsage(fmt.Errorf("-n %d: the count can't be negative", lines))
		}
		return enterContainer(cmd.Context(), c, core.ServiceName(args[0]), logCommand(file, lines, follow))
	}
	return cmd
}

// logCommand returns the program that prints a file, or the journal if file is empty.
func logCommand(file string, lines int, follow bool) []string {
	count := strconv.Itoa(lines)
	switch {
	case file == "" && follow:
		return []string{"journalctl", "--no-pager", "-n", count, "-f"}
	case file == "":
		return []string{"journalctl", "--no-pager", "-n", count}
	case follow: // OpenNebula rotates its logs at each start
		return []string{"tail", "-n", count, "-F", "--", file}
	}
	return []string{"tail", "-n", count, "--", file}
}

// enterContainer replaces this process by a command in the container of a service, or by root's shell if argv is empty.
func enterContainer(ctx context.Context, c *console.Console, service core.ServiceName, argv []string) error {
	node, err := c.NodeSettings()
	if err != nil {
		return err
	}
	container := []string{"-P", node.VolumesDir, "-n", string(service)}
	if !isContainerRunning(ctx, container) {
		return console.RunsElsewhere(ctx, c, node.Name, service, os.Args[1:])
	}
	program, err := exec.LookPath("lxc-attach")
	if err != nil {
		return err
	}
	// The node's variables, such as its locale and SUDO_USER, mean nothing in the container.
	attach := slices.Concat([]string{program}, container, []string{"--clear-env", "--keep-var", "TERM", "--set-var", "HOME=/root", "--"}, argv)
	return fmt.Errorf("run lxc-attach: %w", syscall.Exec(program, attach, os.Environ()))
}

// isContainerRunning queries LXC and not the cluster, because the container is needed most when the cluster has a problem.
func isContainerRunning(ctx context.Context, container []string) bool {
	state, err := program.Output(ctx, slices.Concat([]string{"lxc-info", "--state", "--no-humanize"}, container)...)
	return err == nil && strings.TrimSpace(string(state)) == "RUNNING"
}
