package main

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/leave"
)

func leaveCommand(c *console.Console) *cobra.Command {
	var o leave.Options
	cmd := &cobra.Command{
		Use:   "leave SERVICE",
		Short: "Turn a service into a plain LXC container on this node",
		Long: "Copies the container to this node's disk while it runs. Then it removes keepone's hook and programs from OpenNebula, stops the " +
			"service, and copies what has changed. Finally it marks the volume so that keepone never starts it again, and starts the container with LXC, at the same address. " +
			"The front-end is unavailable during the second copy, and VMs keep running.\n\n" +
			"After an interruption, repeat the command on the same node. Afterwards, `keepone ceph setup --remove` prints the commands " +
			"that remove keepone from Ceph.",
		Args:    cobra.ExactArgs(1),
		Example: "keepone leave one\nkeepone leave one --path /srv/lxc",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		o.Service = core.ServiceName(args[0])
		if o.Path, err = filepath.Abs(o.Path); err != nil {
			return err
		}
		return leave.Run(cmd.Context(), c, o)
	}
	cmd.Flags().StringVar(&o.Path, "path", leave.DefaultPath, "`directory` of LXC's containers")
	cmd.Flags().BoolVar(&o.KeepHooks, "keep-hooks", false, "do not remove keepone from OpenNebula, because that does not respond")
	cmd.Flags().BoolVar(&o.Offline, "offline", false, "stop the service first, and copy it in one pass without a snapshot")
	cmd.Flags().BoolVar(&o.Force, "force", false, "copy a volume that has been left before, because that container is gone permanently")
	return cmd
}
