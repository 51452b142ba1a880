package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/install/remote"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/console"
)

func hostCommand(c *console.Console) *cobra.Command {
	add := &cobra.Command{
		Use: "add USER@HOST...", Short: "Install keepone-guard on a KVM host that is no node", Args: cobra.MinimumNArgs(1),
		Long: "The guard sends heartbeats to the nodes. The host's VMs then start elsewhere as quickly as those of a node, and the host is " +
			"never fenced because of OpenNebula's monitoring. The command copies one program, its configuration and a unit over ssh. The host needs systemd, " +
			"and a [[host]] with its BMC in the cluster document.\n\n" +
			"Repeat the command after you have added a node or changed its links, and to update the program.",
		Example: "keepone host add root@kvm7 root@kvm8",
		RunE: func(cmd *cobra.Command, args []string) error {
			return remote.AddGuards(cmd.Context(), c, args, guardSteps(c))
		},
	}
	remove := &cobra.Command{
		Use: "remove USER@HOST...", Short: "Remove keepone-guard from a KVM host", Args: cobra.MinimumNArgs(1),
		Long:    "keepone stops expecting heartbeats of the host and revokes its key, also if it can't be reached. The host stays in the cluster document, and OpenNebula's host hook can have it fenced.",
		Example: "keepone host remove root@kvm7",
		RunE: func(cmd *cobra.Command, args []string) error {
			return remote.RemoveGuards(cmd.Context(), c, args, guardSteps(c))
		},
	}
	return commandGroup("host", "List KVM hosts, and monitor standalone ones", "keepone host list\nkeepone host add root@kvm7", hostListCommand(c), add, remove)
}

// guardSteps returns the cluster's part of these commands.
func guardSteps(c *console.Console) remote.GuardSteps {
	step := func(action opennebula.HostGuardAction) remote.GuardStep {
		return func(ctx context.Context, names []string) (name, conf string, err error) {
			var answer opennebula.HostGuard
			err = c.CallAndFollow(ctx, opennebula.MethodHostGuard, opennebula.HostGuardRequest{Names: names, Action: action}, &answer)
			if answer.KeyIsValid {
				c.Notice("The key of %s stays valid. To revoke it, run `keepone upgrade finalize`, and repeat this command.", answer.Name)
			}
			return string(answer.Name), answer.Conf, err
		}
	}
	return remote.GuardSteps{Conf: step(opennebula.GuardConf), Add: step(opennebula.GuardAdd), Remove: step(opennebula.GuardRemove)}
}
