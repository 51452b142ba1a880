package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/cephsetup"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func openNebulaCommand(c *console.Console) *cobra.Command {
	return commandGroup("opennebula", "Configure VM restarts, and repair OpenNebula after a failure", "keepone opennebula setup one --check",
		openNebulaSetupCommand(c), reconcileCommand(c))
}

// openNebulaFlags are the options of `keepone opennebula setup`.
type openNebulaFlags struct {
	check, remove bool
	pause         time.Duration
	output        string
}

func openNebulaSetupCommand(c *console.Console) *cobra.Command {
	var f openNebulaFlags
	cmd := &cobra.Command{
		Use:   "setup SERVICE",
		Short: "Enable VM restarts, the host hook and the fast start",
		Long: "keepone runs the setup by itself when OpenNebula first responds, and repeats it when the cloud changes, unless the cluster " +
			"document has auto_setup = false. In a cluster that was created before version 0.6, and after --remove, run it once by hand. " +
			"It configures four things.\n\n" +
			"VM restarts: when a node is proven to be off, keepone starts its VMs on other hosts within seconds. keepone powers off " +
			"a node with VMs that has been silent for guests_after. With restart_by = \"hook\" in the cluster document, both are " +
			"left to OpenNebula. If this node has Ceph's admin key, the command also permits keepone to read the pools of the " +
			"datastores, where it finds the locks of lost VMs.\n\n" +
			"Host hook: when OpenNebula loses any other KVM host, the hook asks keepone to fence the host, and then restarts its " +
			"VMs elsewhere. The command installs a program, a script and the hook in the front-end's container. Your own script is " +
			"kept as a backup, and your own hook is not changed. The hook runs ft/host_error.rb with -m, which restarts VMs with " +
			"their disks, so VMs on a datastore that is not shared stay down. It first waits for the duration of --pause, and does " +
			"nothing if the host comes back.\n\n" +
			"Fast start: systemd drop-ins in the container start oned first and load its drivers in parallel, so that OpenNebula " +
			"responds sooner after a failover. They take effect at the next start, and change none of OpenNebula's files.\n\n" +
			"OpenNebula's settings: the command enables units that run, adds nodes to /etc/hosts, and sets HOSTNAME, MONITOR_ADDRESS, " +
			"OneGate's addresses, BRIDGE_LIST and keep_empty_bridge where they are missing or their default can't work. It keeps " +
			"the values that you have chosen, restarts nothing, and prints what needs a restart. --remove does not undo these changes.\n\n" +
			"With --check nothing is changed. The command verifies the installation and the settings, and compares OpenNebula's hosts with the nodes " +
			"and standalone hosts in the cluster document. The exit code is 1 if something is missing.",
		Args:    cobra.ExactArgs(1),
		Example: "keepone opennebula setup one\nkeepone opennebula setup one --check",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkOutput(f.output); err != nil {
			return err
		}
		paused := cmd.Flags().Changed("pause")
		switch service := core.ServiceName(args[0]); {
		case f.check && f.remove:
			return console.WrongUsage(errors.New("--check and --remove can't be combined"))
		case paused && (f.check || f.remove):
			return console.WrongUsage(errors.New("--pause can't be combined with --check or --remove"))
		case f.pause < 0 || f.pause > time.Hour || f.pause%time.Minute != 0:
			return console.WrongUsage(errors.New("--pause must be a whole number of minutes up to an hour, such as 2m"))
		case f.output != "text" && !f.check:
			return console.WrongUsage(errors.New("--output needs --check"))
		case f.check:
			return openNebulaCheck(cmd.Context(), c, service, f.output)
		default:
			request := opennebula.SetupRequest{Service: service, Remove: f.remove}
			if paused {
				minutes := int(f.pause / time.Minute)
				request.Pause = &minutes
			}
			return openNebulaSetup(cmd.Context(), c, request)
		}
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.check, "check", false, "only check, and change nothing")
	flags.BoolVar(&f.remove, "remove", false, "remove what the command has installed, and restore the previous script")
	durationFlag(cmd, &f.pause, "pause", time.Minute, "`duration` for which the hook waits for a lost host to come back")
	outputFlag(cmd, &f.output)
	return cmd
}

func openNebulaSetup(ctx context.Context, c *console.Console, request opennebula.SetupRequest) error {
	var done opennebula.SetupDone
	if err := c.CallAndFollow(ctx, opennebula.MethodSetup, request, &done); err != nil {
		return err
	}
	for _, text := range done.Did {
		c.Printf("%s\n", text)
	}
	if request.Remove {
		if len(done.Did) == 0 {
			c.Printf("No part of keepone is installed there.\n")
		}
		return nil
	}
	allowed := false
	if len(done.Unreadable) > 0 && !request.OnlyProgram {
		var err error
		if allowed, err = cephsetup.AllowReading(ctx, c, done.Unreadable); err != nil {
			c.Notice("keepone was not given permission to read the pools of the datastores: %v.", err)
		}
	}
	if allowed {
		c.Printf("\n")
		return openNebulaCheck(ctx, c, request.Service, "text")
	}
	if len(done.Did) == 0 {
		c.Printf("Everything is already installed.\n")
	}
	c.Printf("\n")
	return printOpenNebula(c, opennebula.NewSetupChecks(request.Service, done))
}

func openNebulaCheck(ctx context.Context, c *console.Console, service core.ServiceName, output string) error {
	var done opennebula.SetupDone
	if err := c.CallAndFollow(ctx, opennebula.MethodCheck, opennebula.CheckRequest{Service: service}, &done); err != nil {
		return err
	}
	found := opennebula.NewSetupChecks(service, done)
	if output != "json" {
		return printOpenNebula(c, found)
	}
	if err := c.PrintJSON(found); err != nil || found.Bad == 0 {
		return err
	}
	return console.ErrProblemsFound
}

func printOpenNebula(c *console.Console, found opennebula.SetupChecks) error {
	if err := opennebula.SetupText(c.Out, found, c.Style()); err != nil || found.Bad == 0 {
		return err
	}
	return console.ErrProblemsFound
}

func reconcileCommand(c *console.Console) *cobra.Command {
	var apply bool
	var output string
	var checked []string
	cmd := &cobra.Command{
		Use:   "reconcile SERVICE",
		Short: "Repair OpenNebula's state after a host or front-end failure",
		Long: "Lists the VMs of hosts that are proven to be off, and interrupted deployments, each with the command that repairs it. " +
			"With --apply, the safe commands are run after a confirmation. Repeat this until nothing is left, because some VMs need " +
			"several commands.\n\n" +
			"After a rollback or restore of the volume, OpenNebula starts no VM until every host has reported which VMs it runs. If " +
			"keepone can't query a host, compare `virsh list` on that host with OpenNebula yourself, and confirm it with --checked " +
			"HOST. That also accepts VMs that run on the right host, with other disks or in another state than OpenNebula lists.\n\n" +
			"The exit code is 1 if something is left to do.",
		Args:    cobra.ExactArgs(1),
		Example: "keepone opennebula reconcile one\nkeepone opennebula reconcile one --apply",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkOutput(output); err != nil {
			return err
		}
		request := opennebula.Reconcile{Service: core.ServiceName(args[0]), Checked: checked}
		found, err := reconcile(cmd.Context(), c, request)
		if err != nil {
			return err
		}
		if commands, fences := found.Commands(); apply && len(commands) > 0 {
			if err := c.Confirm(cmd.Context(), repairQuestion(commands, fences)); err != nil {
				return err
			}
			request.Apply = true
			if found, err = reconcile(cmd.Context(), c, request); err != nil {
				return err
			}
		}
		if output == "json" {
			err = c.PrintJSON(found)
		} else {
			err = opennebula.RepairsText(c.Out, found, c.Style())
		}
		if err == nil && found.Bad > 0 {
			err = console.ErrProblemsFound
		}
		return err
	}
	cmd.Flags().BoolVar(&apply, "apply", false, "run the safe repair commands")
	cmd.Flags().StringSliceVar(&checked, "checked", nil, "`host` whose VMs and disks you have compared with OpenNebula yourself")
	outputFlag(cmd, &output)
	return cmd
}

func reconcile(ctx context.Context, c *console.Console, request opennebula.Reconcile) (opennebula.Repairs, error) {
	var found opennebula.Reconciled
	err := c.CallAndFollow(ctx, opennebula.MethodReconcile, request, &found)
	return opennebula.NewRepairs(request.Service, found), err
}

// maxShownCommands is the number of commands that the confirmation lists.
const maxShownCommands = 10

// repairQuestion returns the text of the confirmation for --apply.
func repairQuestion(commands []string, fences bool) string {
	shown := commands[:min(len(commands), maxShownCommands)]
	text := "These commands will be run, and any follow-up commands: " + strings.Join(shown, "; ")
	if more := len(commands) - len(shown); more > 0 {
		text += fmt.Sprintf("; and %d more, which the command lists without --apply", more)
	}
	text += "."
	if fences {
		text += " A fenced host is powered off with everything on it."
	}
	return text
}
