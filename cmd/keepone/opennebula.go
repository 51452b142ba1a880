package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/op"
	"github.com/keepone-ha/keepone/pkg/report"
)

func (c *cli) openNebulaCommand() *cobra.Command {
	return commandGroup("opennebula", "Have OpenNebula restart the VMs of a lost host elsewhere", "keepone opennebula setup one --check",
		c.openNebulaSetupCommand(), c.reconcileCommand())
}

// openNebulaFlags are the options of `keepone opennebula setup`.
type openNebulaFlags struct {
	check, remove bool
	pause         time.Duration
	output        string
}

func (c *cli) openNebulaSetupCommand() *cobra.Command {
	var f openNebulaFlags
	cmd := &cobra.Command{
		Use: "setup SERVICE", Short: "Connect OpenNebula's host hook, and install the fast start", Args: cobra.ExactArgs(1),
		Long: "When OpenNebula has lost a KVM host, its host hook asks keepone to fence it, and then restarts the host's VMs elsewhere. " +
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
		if err := checkOutput(cmd, f.output); err != nil {
			return err
		}
		paused := cmd.Flags().Changed("pause")
		switch service := core.ServiceName(args[0]); {
		case f.check && f.remove:
			return usageError(cmd, errors.New("give --check or --remove, not both"))
		case paused && (f.check || f.remove):
			return usageError(cmd, errors.New("--pause is for an installation"))
		case f.pause < 0 || f.pause > time.Hour || f.pause%time.Minute != 0:
			return usageError(cmd, errors.New("--pause must be whole minutes, at most an hour: such as 2m"))
		case f.output != "text" && !f.check:
			return usageError(cmd, errors.New("--output needs --check"))
		case f.check:
			return c.openNebulaCheck(cmd, service, f.output)
		default:
			ask := op.OpenNebulaSetup{Service: service, Remove: f.remove}
			if paused {
				minutes := int(f.pause / time.Minute)
				ask.Pause = &minutes
			}
			return c.openNebulaSetup(cmd, ask)
		}
	}
	flags := cmd.Flags()
	flags.BoolVar(&f.check, "check", false, "only compare")
	flags.BoolVar(&f.remove, "remove", false, "remove what the command has installed, and restore the former script")
	flags.DurationVar(&f.pause, "pause", time.Minute, "`duration` for which the hook waits for a lost host to come back")
	outputFlag(cmd, &f.output)
	return cmd
}

func (c *cli) openNebulaSetup(cmd *cobra.Command, ask op.OpenNebulaSetup) error {
	var done op.OpenNebulaDone
	if err := c.callAndFollow(cmd.Context(), op.MethodOpenNebulaSetup, ask, &done); err != nil {
		return err
	}
	for _, text := range done.Did {
		c.printf("%s\n", text)
	}
	if ask.Remove {
		if len(done.Did) == 0 {
			c.printf("Nothing of keepone is installed there.\n")
		}
		return nil
	}
	if len(done.Did) == 0 {
		c.printf("Everything is installed already.\n")
	}
	c.printf("\n")
	return c.printOpenNebula(report.NewOpenNebula(ask.Service, done))
}

func (c *cli) openNebulaCheck(cmd *cobra.Command, service core.ServiceName, output string) error {
	var done op.OpenNebulaDone
	if err := c.callAndFollow(cmd.Context(), op.MethodOpenNebulaCheck, op.OpenNebulaCheck{Service: service}, &done); err != nil {
		return err
	}
	found := report.NewOpenNebula(service, done)
	if output != "json" {
		return c.printOpenNebula(found)
	}
	if err := c.printJSON(found); err != nil || found.Bad == 0 {
		return err
	}
	return errProblemsFound
}

func (c *cli) printOpenNebula(found report.OpenNebula) error {
	if err := report.OpenNebulaText(c.out, found, c.style()); err != nil || found.Bad == 0 {
		return err
	}
	return errProblemsFound
}
