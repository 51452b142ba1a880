package main

import (
	"context"
	"errors"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func vmCommand(c *console.Console) *cobra.Command {
	return commandGroup("vm", "Show, start and return virtual machines", "keepone vm list",
		vmListCommand(c), vmShowCommand(c), vmStartCommand(c), vmReturnCommand(c))
}

func vmShowCommand(c *console.Console) *cobra.Command {
	var service string
	cmd := reportCommand(c, &cobra.Command{
		Use:     "show VM",
		Short:   "Show what would happen to a VM, and what it waits for",
		Long:    "It also lists the last restarts of the VM. VM is an ID or a name. Nothing is changed.",
		Example: "keepone vm show db\nkeepone vm show 42 -o json",
		Args:    cobra.ExactArgs(1),
	}, func(cmd *cobra.Command, args []string) (result, error) {
		vms, err := findVMs(cmd.Context(), c, service, args)
		if err != nil {
			return result{}, err
		}
		snapshot, err := c.Snapshot(cmd.Context())
		if err != nil {
			return result{}, err
		}
		report := opennebula.NewVMReport(&snapshot.State, opennebula.Instant{At: snapshot.Facts.Now, Wall: snapshot.Facts.At}, vms[0])
		return result{value: report, text: func(w io.Writer, s terminal.Style) error { return opennebula.VMReportText(w, report, s) }}, nil
	})
	cmd.Flags().StringVar(&service, "service", "", "the `service` of the VM, if there are several front-ends")
	return cmd
}

func vmStartCommand(c *console.Console) *cobra.Command {
	var service, host string
	var usesCopy, dropsCopy bool
	cmd := reportCommand(c, &cobra.Command{
		Use:   "start VM...",
		Short: "Start VMs that wait, or that were off on a dead host",
		Long: "Skips the start order, the limit of restarts, the pause after a failed start, and the suspicion that the VM has caused a failure. " +
			"It also starts a VM that was off or excluded when its host died. VM is an ID or a name.\n\n" +
			"All checks against a second copy apply, so a VM leaves its host only if that is proven off, is cut off from Ceph, or " +
			"confirms that it does not run the VM. --host overrides VM groups and VDCs, but not requirements or capacity.\n\n" +
			"If keepone's copy of a VM's UEFI variables or TPM is missing or in doubt, --use-copy starts the VM with that copy. --drop-copy " +
			"deletes it: the VM then starts with an empty state on another host, and one that runs keeps its present state.\n\n" +
			"The exit code is 1 if a VM does not run afterwards.",
		Example: "keepone vm start db\nkeepone vm start 42 43 --host n2",
		Args:    cobra.MinimumNArgs(1),
	}, func(cmd *cobra.Command, args []string) (result, error) {
		request := opennebula.StartVMsRequest{Service: core.ServiceName(service), Host: host}
		switch {
		case usesCopy && dropsCopy:
			return result{}, console.WrongUsage(errors.New("--use-copy and --drop-copy exclude each other"))
		case usesCopy:
			request.Copy = opennebula.UseCopy
		case dropsCopy:
			request.Copy = opennebula.DropCopy
		}
		var names []string
		for _, arg := range args {
			if id, err := strconv.Atoi(arg); err == nil {
				request.VMs = append(request.VMs, id)
			} else {
				names = append(names, arg)
			}
		}
		named, err := findVMs(cmd.Context(), c, service, names)
		if err != nil {
			return result{}, err
		}
		for _, vm := range named {
			request.VMs = append(request.VMs, vm.ID)
		}
		return changeVMs(cmd, c, opennebula.MethodStartVMs, request)
	})
	cmd.Flags().StringVar(&host, "host", "", "start them on this `host`")
	cmd.Flags().BoolVar(&usesCopy, "use-copy", false, "use the copy of their UEFI variables and TPM, although it may be outdated")
	cmd.Flags().BoolVar(&dropsCopy, "drop-copy", false, "delete that copy, and start them without it")
	cmd.Flags().StringVar(&service, "service", "", "the `service` of the VMs, if there are several front-ends")
	return cmd
}

func vmReturnCommand(c *console.Console) *cobra.Command {
	var service string
	cmd := reportCommand(c, &cobra.Command{
		Use:   "return [HOST]",
		Short: "Migrate VMs back to the hosts from which keepone has moved them",
		Long: "Use it after a repair, a drain or a roll. The VMs of HOST, or of all hosts, migrate live, two at a time. A VM that " +
			"somebody else has migrated since stays where it is.\n\n" +
			"The exit code is 1 if a VM can't return. The command shows why, and can be repeated.",
		Example: "keepone vm return n1\nkeepone vm return",
		Args:    cobra.MaximumNArgs(1),
	}, func(cmd *cobra.Command, args []string) (result, error) {
		request := opennebula.ReturnRequest{Service: core.ServiceName(service)}
		if len(args) > 0 {
			request.Host = args[0]
		}
		return changeVMs(cmd, c, opennebula.MethodReturnVMs, request)
	})
	cmd.Flags().StringVar(&service, "service", "", "the `service` of the VMs, if there are several front-ends")
	return cmd
}

// findVMs returns the VM for each ID or name.
func findVMs(ctx context.Context, c *console.Console, service string, names []string) ([]opennebula.VMProtection, error) {
	if len(names) == 0 {
		return nil, nil
	}
	reports, err := queryProtection(ctx, c, opennebula.ProtectionRequest{Service: core.ServiceName(service)})
	if err != nil {
		return nil, err
	}
	var vms []opennebula.VMProtection
	for _, name := range names {
		vm, err := opennebula.FindVM(reports, name)
		if errors.Is(err, opennebula.ErrNoVM) || errors.Is(err, opennebula.ErrAmbiguousVM) {
			return nil, console.WrongUsage(err)
		}
		if err != nil {
			return nil, err
		}
		vms = append(vms, vm)
	}
	return vms, nil
}

// changeVMs sends a request, and shows its progress. With JSON that goes to the standard error.
func changeVMs(cmd *cobra.Command, c *console.Console, method string, request any) (result, error) {
	if cmd.Flag("output").Value.String() == "json" {
		out := c.Out
		c.Out = c.Err
		defer func() { c.Out = out }()
	}
	var results opennebula.VMResults
	if err := c.CallAndFollow(cmd.Context(), method, request, &results); err != nil {
		return result{}, err
	}
	return result{
		value:    results,
		problems: results.Count(opennebula.VMRefused) > 0,
		text:     func(w io.Writer, s terminal.Style) error { return opennebula.VMResultsText(w, results, s) },
	}, nil
}
