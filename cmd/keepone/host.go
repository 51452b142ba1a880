package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/install/remote"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func hostCommand(c *console.Console) *cobra.Command {
	add := &cobra.Command{
		Use:   "add USER@HOST...",
		Short: "Install keepone-guard on a standalone KVM host",
		Long: "The guard sends heartbeats to the nodes. If the host fails, its VMs then restart elsewhere as quickly as those of a " +
			"node, and the host is never fenced because of OpenNebula's monitoring.\n\n" +
			"The command copies two programs, their configuration and their systemd units over ssh. The host needs systemd, and a [[host]] " +
			"with its BMC in the cluster document.\n\n" +
			"Run the command again to update the guard, and after you have added a node or changed a node's links.",
		Args:    cobra.MinimumNArgs(1),
		Example: "keepone host add root@kvm7 root@kvm8",
		RunE: func(cmd *cobra.Command, args []string) error {
			return remote.AddGuards(cmd.Context(), c, args, guardSteps(c))
		},
	}
	remove := &cobra.Command{
		Use:   "remove USER@HOST...",
		Short: "Remove keepone-guard from a standalone KVM host",
		Long: "keepone stops expecting heartbeats from the host and revokes its key, even if the host is unreachable. The host stays " +
			"in the cluster document, so OpenNebula's host hook can still have it fenced.",
		Args:    cobra.MinimumNArgs(1),
		Example: "keepone host remove root@kvm7",
		RunE: func(cmd *cobra.Command, args []string) error {
			return remote.RemoveGuards(cmd.Context(), c, args, guardSteps(c))
		},
	}
	return commandGroup("host", "List KVM hosts, and monitor standalone ones", "keepone host list\nkeepone host add root@kvm7", hostListCommand(c), add, remove)
}

// guardSteps returns the steps of `host add` and `host remove` that call keeponed.
func guardSteps(c *console.Console) remote.GuardSteps {
	step := func(action opennebula.HostGuardAction) remote.GuardStep {
		return func(ctx context.Context, names []string) (name, conf string, err error) {
			var response opennebula.HostGuard
			err = c.CallAndFollow(ctx, opennebula.MethodHostGuard, opennebula.HostGuardRequest{Names: names, Action: action}, &response)
			return string(response.Name), response.Conf, err
		}
	}
	return remote.GuardSteps{Conf: step(opennebula.GuardConf), Add: step(opennebula.GuardAdd), Remove: step(opennebula.GuardRemove)}
}
