package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/support"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

func supportBundleCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "support-bundle [FILE]",
		Short: "Write an archive for a bug report",
		Long: "Collects from each node that responds: versions, hardware, network, status, history, logs, and the response times of the " +
			"BMCs. It adds the settings of the cluster. The command needs no quorum. If keeponed does not run, it covers only this node.\n\n" +
			"The archive contains no password or key of keepone. It does contain names and addresses, and what the containers have " +
			"printed on their consoles, so read it before you publish it.",
		Args:    cobra.MaximumNArgs(1),
		Example: "keepone support-bundle\nkeepone support-bundle /tmp/outage.tar.gz",
		RunE: func(cmd *cobra.Command, args []string) error {
			now := time.Now()
			folder := "keepone-support-" + now.UTC().Format("20060102-150405")
			path := folder + ".tar.gz"
			if len(args) > 0 {
				path = args[0]
			}
			return writeSupportBundle(cmd.Context(), c, path, folder, now)
		},
	}
}

func writeSupportBundle(ctx context.Context, c *console.Console, path, folder string, now time.Time) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("%w: only root can read the logs: repeat the command with sudo", console.ErrRefused)
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("%w: %w. Name another file", console.ErrRefused, err)
	}
	bundle, err := support.Collect(ctx, c)
	if err == nil {
		err = bundle.Write(file, folder, now)
	}
	if err := errors.Join(err, file.Close()); err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", path, err), os.Remove(path))
	}
	for _, missing := range bundle.Missing {
		c.Notice("The archive lacks %s", terminal.WithFullStop(missing))
	}
	c.Printf("Done: %s contains the data of %s. It has no password or key of keepone, but names and addresses, so read it before you publish it.\n",
		path, terminal.Dash(terminal.Names(bundle.Nodes, "and")))
	return nil
}
