package main

import (
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status"
)

func vmListCommand(c *console.Console) *cobra.Command {
	var service string
	var unprotected, wait bool
	list := reportCommand(c, &cobra.Command{
		Use:   "list",
		Short: "Show whether each VM would restart if its host failed now",
		Long: "Lists each VM with the host on which it would restart, or with the reason why it would not. Nothing is changed.\n\n" +
			"A `protected` VM restarts both when its host's BMC responds and when the host's plug is pulled. A `bmc-only` VM stays " +
			"down after a pulled plug. A `storage-only` VM restarts only if keepone can cut its host off from Ceph, because no " +
			"fence device works. A VM with KEEPONE_RESTART = no in its template is `excluded`.\n\n" +
			"The exit code is 1 if OpenNebula can't be queried, if the list has no verdicts, or if --unprotected lists a VM.",
		Example: "keepone vm list\nkeepone vm list --unprotected -o json",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		reports, err := queryProtection(cmd.Context(), c, opennebula.ProtectionRequest{Service: core.ServiceName(service), Patience: patience(wait)})
		if err != nil {
			return result{}, err
		}
		vms := opennebula.NewVMList(reports, unprotected)
		return result{
			value:    vms,
			problems: hasUnknown(reports) || (unprotected && len(vms.VMs) > 0),
			text:     func(w io.Writer, s terminal.Style) error { return opennebula.VMListText(w, vms, s) },
		}, nil
	})
	list.Flags().BoolVar(&unprotected, "unprotected", false, "only show running VMs that lack full protection")
	list.Flags().StringVar(&service, "service", "", "only show the VMs of this `service`")
	waitFlag(list, &wait)
	return list
}

func hostListCommand(c *console.Console) *cobra.Command {
	var service string
	var wait bool
	list := reportCommand(c, &cobra.Command{
		Use:   "list",
		Short: "Show whether the cluster could lose each KVM host",
		Long: "Lists each of OpenNebula's KVM hosts: how it is monitored, how it would be fenced, how many of its VMs are protected, " +
			"and whether the other hosts have the capacity for them. Nothing is changed.\n\n" +
			"The exit code is 1 if OpenNebula can't be queried, or if the list has no verdicts.",
		Example: "keepone host list",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		reports, err := queryProtection(cmd.Context(), c, opennebula.ProtectionRequest{Service: core.ServiceName(service), OnlyHosts: true, Patience: patience(wait)})
		if err != nil {
			return result{}, err
		}
		hosts := opennebula.NewHostList(reports)
		return result{
			value:    hosts,
			problems: hasUnknown(reports),
			text:     func(w io.Writer, s terminal.Style) error { return opennebula.HostListText(w, hosts, s) },
		}, nil
	})
	list.Flags().StringVar(&service, "service", "", "only show the hosts of this `service`")
	waitFlag(list, &wait)
	return list
}

func waitFlag(cmd *cobra.Command, wait *bool) {
	cmd.Flags().BoolVar(wait, "wait", false, "wait for a slow poll of OpenNebula, instead of showing the last one with its age")
}

// patience returns how long a list waits for a new poll, so that it is printed within 2 s.
func patience(wait bool) time.Duration {
	if wait {
		return 0
	}
	return 1500 * time.Millisecond
}

func queryProtection(ctx context.Context, c *console.Console, request opennebula.ProtectionRequest) ([]opennebula.ProtectionReport, error) {
	const margin = 10 * time.Second // keeponed's own timeout gives the better message
	ctx, cancel := context.WithTimeout(ctx, opennebula.ProtectionTimeout+margin)
	defer cancel()
	var reports []opennebula.ProtectionReport
	err := c.Await(ctx, "OpenNebula and its hosts", opennebula.MethodProtection, request, nil, &reports)
	if err != nil || request.OnlyHosts {
		return reports, err
	}
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	st := status.NewStatus(snapshot, c.Views)
	return opennebula.UpdateVMs(reports, snapshot, &st), nil
}

func hasUnknown(reports []opennebula.ProtectionReport) bool {
	for _, r := range reports {
		if r.Summary.Unknown != "" {
			return true
		}
	}
	return false
}
