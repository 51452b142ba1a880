package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/cephsetup"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/console"
)

func openNebulaCommand(c *console.Console) *cobra.Command {
	return commandGroup("opennebula", "Restart the VMs of a lost host elsewhere", "keepone opennebula setup one --check",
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
		Use: "setup SERVICE", Short: "Restart the VMs of lost hosts, and install the fast start", Args: cobra.ExactArgs(1),
		Long: "After this command keepone starts the VMs of a node that is proven off on other hosts, within seconds. It powers off a node with VMs " +
			"that is silent for guests_after. With restart_by = \"hook\" in the cluster document it leaves both to OpenNebula. If this node has the key of Ceph's " +
			"administrator, the command lets keepone read the pools of the datastores, where it finds the locks of lost VMs.\n\n" +
			"When OpenNebula has lost any other KVM host, its host hook asks keepone to fence it, and then restarts the host's VMs elsewhere. " +
			"The command installs a program, a script and the hook in the front-end's container. A script of yours is kept as a backup. " +
			"A hook of yours is not changed. Repeat the command after an upgrade of OpenNebula.\n\n" +
			"The hook runs ft/host_error.rb with -m: it restarts VMs with their disks. VMs on a datastore that is not shared stay down. With -p it waits " +
			"before the fence, and does nothing if the host comes back.\n\n" +
			"It also installs drop-ins for the container's systemd, so that OpenNebula answers sooner after a failover: oned starts first, and its " +
			"drivers load at the same time. They apply from the next start on, and change no file of OpenNebula.\n\n" +
			"With --check it changes nothing. It compares the installation, and OpenNebula's hosts with the nodes and [[host]] of the cluster document. " +
			"The exit code is 1 if something is missing.",
		Example: "keepone opennebula setup one\nkeepone opennebula setup one --check",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkOutput(f.output); err != nil {
			return err
		}
		paused := cmd.Flags().Changed("pause")
		switch service := core.ServiceName(args[0]); {
		case f.check && f.remove:
			return console.WrongUsage(errors.New("give --check or --remove, not both"))
		case paused && (f.check || f.remove):
			return console.WrongUsage(errors.New("--pause is for an installation"))
		case f.pause < 0 || f.pause > time.Hour || f.pause%time.Minute != 0:
			return console.WrongUsage(errors.New("--pause must be whole minutes, at most an hour: such as 2m"))
		case f.output != "text" && !f.check:
			return console.WrongUsage(errors.New("--output needs --check"))
		case f.check:
			return openNebulaCheck(cmd.Context(), c, service, f.output)
		default:
			ask := opennebula.SetupRequest{Service: service, Remove: f.remove}
			if paused {
				minutes := int(f.pause / time.Minute)
				ask.Pause = &minutes
			}
			return openNebulaSetup(cmd.Context(), c, ask)
		}
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.check, "check", false, "only compare")
	flags.BoolVar(&f.remove, "remove", false, "remove what the command has installed, and restore the former script")
	durationFlag(cmd, &f.pause, "pause", time.Minute, "`duration` for which the hook waits for a lost host to come back")
	outputFlag(cmd, &f.output)
	return cmd
}

func openNebulaSetup(ctx context.Context, c *console.Console, ask opennebula.SetupRequest) error {
	var done opennebula.SetupDone
	if err := c.CallAndFollow(ctx, opennebula.MethodSetup, ask, &done); err != nil {
		return err
	}
	for _, text := range done.Did {
		c.Printf("%s\n", text)
	}
	if ask.Remove {
		if len(done.Did) == 0 {
			c.Printf("Nothing of keepone is installed there.\n")
		}
		return nil
	}
	allowed := false
	if len(done.Unreadable) > 0 {
		var err error
		if allowed, err = cephsetup.AllowReading(ctx, c, done.Unreadable); err != nil {
			c.Notice("The rights on the pools of the datastores were not added: %v.", err)
		}
	}
	if allowed {
		c.Printf("\n")
		return openNebulaCheck(ctx, c, ask.Service, "text")
	}
	if len(done.Did) == 0 {
		c.Printf("Everything is installed already.\n")
	}
	c.Printf("\n")
	return printOpenNebula(c, opennebula.NewSetupChecks(ask.Service, done))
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
		Use: "reconcile SERVICE", Short: "Repair what a lost host or front-end has left in OpenNebula", Args: cobra.ExactArgs(1),
		Long: "It lists the VMs of hosts that are proven off, and the deployments that were interrupted, with the command for each. " +
			"With --apply it runs those that are safe, after a confirmation. Repeat it until nothing is left: some VMs need several commands.\n\n" +
			"After a rollback or a restore of the volume, OpenNebula starts no VM until every host has been asked which ones it runs. " +
			"If one can't be asked, compare `virsh list` there with OpenNebula, and confirm it with --checked HOST.\n\n" +
			"The exit code is 1 if something is left to do.",
		Example: "keepone opennebula reconcile one\nkeepone opennebula reconcile one --apply",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkOutput(output); err != nil {
			return err
		}
		ask := opennebula.Reconcile{Service: core.ServiceName(args[0]), Checked: checked}
		found, err := reconcile(cmd.Context(), c, ask)
		if err != nil {
			return err
		}
		if commands, fences := found.Commands(); apply && len(commands) > 0 {
			if err := c.Confirm(cmd.Context(), repairQuestion(commands, fences)); err != nil {
				return err
			}
			ask.Apply = true
			if found, err = reconcile(cmd.Context(), c, ask); err != nil {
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
	cmd.Flags().BoolVar(&apply, "apply", false, "run the commands that are safe")
	cmd.Flags().StringSliceVar(&checked, "checked", nil, "`host` that keepone can't ask, and that runs no VM which OpenNebula has elsewhere")
	outputFlag(cmd, &output)
	return cmd
}

func reconcile(ctx context.Context, c *console.Console, ask opennebula.Reconcile) (opennebula.Repairs, error) {
	var found opennebula.Reconciled
	err := c.CallAndFollow(ctx, opennebula.MethodReconcile, ask, &found)
	return opennebula.NewRepairs(ask.Service, found), err
}

// mostCommands are shown in a question.
const mostCommands = 10

// repairQuestion says what will happen.
func repairQuestion(commands []string, fences bool) string {
	shown := commands[:min(len(commands), mostCommands)]
	text := "These commands will be run, and those that they make possible: " + strings.Join(shown, "; ")
	if more := len(commands) - len(shown); more > 0 {
		text += fmt.Sprintf("; and %d more, which the command lists without --apply", more)
	}
	text += "."
	if fences {
		text += " A fenced host is powered off with everything on it."
	}
	return text
}
