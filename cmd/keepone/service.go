package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
)

func serviceCommand(c *console.Console) *cobra.Command {
	return commandGroup("service", "List, start, stop and restart services", "keepone service list",
		serviceListCommand(c),
		serviceRequestCommand(c, core.RequestStart, &cobra.Command{
			Use:   "start SERVICE",
			Short: "Start a service, or retry a blocked one now",
			Long: "keepone chooses a node and starts the service there. Use the command after `keepone service stop`, or after you have " +
				"repaired the cause of failed starts.",
			Example: "keepone service start one",
		}),
		serviceStopCommand(c),
		serviceRequestCommand(c, core.RequestRestart, &cobra.Command{
			Use:     "restart SERVICE",
			Short:   "Restart a service on its node",
			Long:    "Shuts the container down and starts it again. The front-end is unavailable in between. VMs keep running.",
			Example: "keepone service restart one",
		}),
		serviceShellCommand(c),
		serviceLogsCommand(c),
		serviceRehearseCommand(c),
		serviceUpgradeCommand(c),
	)
}

func serviceListCommand(c *console.Console) *cobra.Command {
	return reportCommand(c, &cobra.Command{
		Use:     "list",
		Short:   "List the services with their state and node",
		Example: "keepone service list",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		st, err := fetchStatus(cmd.Context(), c)
		return result{
			value: struct {
				Schema   int              `json:"schema"`
				Services []status.Service `json:"services"`
			}{status.Schema, st.Services},
			text: func(w io.Writer, s terminal.Style) error { return report.ServicesText(w, st, s) },
		}, err
	})
}

func serviceStopCommand(c *console.Console) *cobra.Command {
	var local, shutdown bool
	cmd := serviceRequestCommand(c, core.RequestStop, &cobra.Command{
		Use:   "stop SERVICE",
		Short: "Stop a service and keep it stopped",
		Long: "Shuts the container down. keepone does not start it again before `keepone service start`. The front-end is unavailable " +
			"until then. VMs keep running.\n\n" +
			"--local is for emergencies: it stops the service on this node only, and works without keeponed, quorum and Ceph. A " +
			"cluster with a quorum then starts the service again.",
		Example: "keepone service stop one\nkeepone service stop one --local",
	})
	request := cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if !shutdown {
			return cobra.ExactArgs(1)(cmd, args)
		}
		if len(args) > 0 {
			return console.WrongUsage(fmt.Errorf("unexpected argument %q: --shutdown stops every service", args[0]))
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case shutdown:
			return stopForShutdown(cmd.Context(), c)
		case local:
			return stopLocal(cmd.Context(), c, core.ServiceName(args[0]))
		}
		return request(cmd, args)
	}
	cmd.Flags().BoolVar(&local, "local", false, "stop the service on this node, without keeponed or a quorum")
	cmd.Flags().BoolVar(&shutdown, "shutdown", false, "stop all services on this node before it shuts down (used by keepone-shutdown.service)")
	return cmd
}

// stopLocal stops a service on this node. It uses only the kernel and the records in the run
// directory: no daemon, no quorum, no Ceph (I7).
func stopLocal(ctx context.Context, c *console.Console, service core.ServiceName) error {
	node, damaged := c.NodeSettingsOrDefaults()
	jobErr := removeKilledJob(ctx, c, node.RunDir, service) // I7: its error does not prevent the stop
	record, err := confirmedRun(ctx, c, node.RunDir, service)
	if errors.Is(err, fs.ErrNotExist) {
		if err := errors.Join(damaged, jobErr); err != nil {
			return err
		}
		c.Printf("Done: %s was not started on this node since it booted.\n", service)
		return nil
	}
	if err != nil {
		return err
	}
	result := release.Stop(ctx, node.RunDir, record, release.Options{Reason: "stopped by an operator on this node", ShutdownTimeout: record.ShutdownTimeout})
	return errors.Join(printStopResult(c, service, result), jobErr)
}

// killedJobTimeout is the timeout for the unmount of what a killed job has left. It delays the stop of a run.
const killedJobTimeout = 5 * time.Second

// removeKilledJob removes the mounts of an interrupted `volume create`, `adopt` or `leave`.
func removeKilledJob(ctx context.Context, c *console.Console, runDir string, service core.ServiceName) error {
	ctx, cancel := context.WithTimeout(ctx, killedJobTimeout)
	defer cancel()
	found, err := release.RemoveKilledJob(ctx, release.Dir(runDir, service))
	switch {
	case errors.Is(err, release.ErrJobRuns):
		c.Notice("A job is filling or copying the volume of %s on this node, and continues.", service)
	case err != nil:
		return fmt.Errorf("%w: %w", console.ErrFailed, err)
	case found:
		c.Printf("The mounts of an interrupted job are removed.\n")
	}
	return nil
}

// confirmedRun asks for confirmation and returns the record of the service's current run. It reads
// the record again after the prompt, which may stay open for hours while the service is restarted.
func confirmedRun(ctx context.Context, c *console.Console, runDir string, service core.ServiceName) (release.Record, error) {
	if before, err := release.Load(runDir, service); err != nil {
		return before, err
	}
	if err := c.Confirm(ctx, fmt.Sprintf("%s will be stopped on this node only. A cluster with a quorum starts it again, "+
		"here or on another node.", service)); err != nil {
		return release.Record{}, err
	}
	return release.Load(runDir, service)
}

func printStopResult(c *console.Console, service core.ServiceName, result release.Result) error {
	for _, reason := range result.Reasons {
		c.Printf("  %s\n", reason)
	}
	switch {
	case result.Vacated:
		c.Printf("Done: %s is stopped on this node, and its volume is released.\n", service)
	case result.Contained:
		c.Printf("Done: %s is stopped on this node, but its volume is not released. The next node will cut this one off from the storage before it starts the service.\n", service)
	default:
		return fmt.Errorf("%w: a process of %s may still run on this node", console.ErrFailed, service)
	}
	return nil
}
