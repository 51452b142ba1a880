package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
)

func statusCommand(c *console.Console) *cobra.Command {
	var output string
	var watch bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show what runs where, what is wrong, and what to do",
		Long: "Lists the current problems with the steps that solve them, followed by the services and nodes. Run it first when " +
			"something seems wrong. It works on any node and changes nothing.\n\n" +
			"If keeponed does not respond, the command shows what this node can determine without it.\n\n" +
			"The exit code is 5 if there is no quorum or no daemon.",
		Example: "keepone status\nkeepone status --all\nkeepone status --watch",
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkOutput(output); err != nil {
			return err
		}
		if watch {
			return watchStatus(cmd.Context(), c, cmd, output)
		}
		return showStatus(cmd.Context(), c, styleOf(c, cmd), output)
	}
	outputFlag(cmd, &output)
	allFlag(cmd)
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "refresh every second until Ctrl-C")
	return cmd
}

func showStatus(ctx context.Context, c *console.Console, style terminal.Style, output string) error {
	status, err := fetchStatus(ctx, c)
	switch {
	case errors.Is(err, rpc.ErrNoDaemon) || rpc.CodeOf(err) == rpc.CodeUnknown:
		return showLocalStatus(ctx, c, style, output, err)
	case err != nil:
		return err
	}
	if output == "json" {
		err = c.PrintJSON(status)
	} else {
		err = report.StatusText(c.Out, status, style)
	}
	if err == nil && !status.Quorum {
		err = console.ErrNoQuorum
	}
	return err
}

// fetchStatus queries keeponed for the status.
func fetchStatus(ctx context.Context, c *console.Console) (status.Status, error) {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return status.Status{}, err
	}
	return status.NewStatus(snapshot, c.Views), nil
}

// watchStatus shows the status every second until ctx is cancelled, which is not an error.
func watchStatus(ctx context.Context, c *console.Console, cmd *cobra.Command, output string) error {
	const interval = time.Second
	for {
		// The style is that of the real output. The page is buffered, so that the screen does not flicker.
		style := styleOf(c, cmd)
		var page bytes.Buffer
		paged := *c
		paged.Out = &page
		if err := showStatus(ctx, &paged, style, output); err != nil && ctx.Err() == nil {
			fmt.Fprintf(terminal.Writer(&page), "keepone: %v\n", err)
		}
		if ctx.Err() != nil {
			return nil
		}
		if style.Color {
			fmt.Fprint(c.Out, "\x1b[H\x1b[2J") // clear the screen
		}
		fmt.Fprint(c.Out, page.String())
		if clock.Pause(ctx, interval) != nil {
			return nil
		}
	}
}

// showLocalStatus shows what this node knows without keeponed: the records of its run directory,
// the kernel's view of them, and the response of the guard.
func showLocalStatus(ctx context.Context, c *console.Console, style terminal.Style, output string, cause error) error {
	node, err := c.NodeSettings()
	if err != nil {
		return err
	}
	local := report.LocalStatus{Schema: status.Schema, Node: string(node.Name), Services: []report.LocalService{}}
	local.Daemon = cause.Error()
	local.DaemonUnreachable = errors.Is(cause, rpc.ErrNoDaemon)
	local.NoCluster = console.InNoCluster(node)
	guardStatus, err := queryGuard(ctx, node.RunDir)
	if err != nil {
		local.Guard = err.Error()
	} else {
		local.Guard = "answers"
		local.Leader = string(guardStatus.Leader)
		local.AckAge = guardStatus.AckAge.Seconds()
		local.Maintenance = guardStatus.Maintenance.Seconds()
		local.Watchdog = guardStatus.Watchdog.Reason
		if guardStatus.Watchdog.Armed {
			local.Watchdog = "armed"
		}
	}
	records, err := release.List(node.RunDir)
	if err != nil {
		local.Problem = err.Error()
	}
	for _, r := range records {
		local.Services = append(local.Services, localService(node.RunDir, r, guardStatus))
	}
	if output == "json" {
		err = c.PrintJSON(local)
	} else {
		err = report.LocalStatusText(c.Out, local, style)
	}
	return errors.Join(err, console.ErrNoDaemon)
}

func queryGuard(ctx context.Context, runDir string) (guard.Status, error) {
	client, err := guard.Dial(runDir)
	if err != nil {
		return guard.Status{}, err
	}
	defer client.Close()
	return client.Status(ctx)
}

func localService(runDir string, r release.Record, g guard.Status) report.LocalService {
	s := report.LocalService{Name: string(r.Service), Epoch: uint64(r.Epoch), State: "unknown"}
	if info, err := os.Stat(filepath.Join(release.Dir(runDir, r.Service), release.RecordFile)); err == nil {
		s.Since = info.ModTime().UTC().Format(time.RFC3339)
	}
	if facts, err := release.ReadFacts(runDir, r); err != nil {
		s.Reason = err.Error()
	} else if facts.InitAlive && r.Marks.IsPaused() {
		s.State = "paused"
	} else {
		s.State = localState(facts)
	}
	for _, known := range g.Services {
		if known.Service == r.Service {
			s.Lease = known.Lease.Seconds()
			s.Guard = known.State
		}
	}
	return s
}

// localState returns the state of a service as the kernel shows it.
func localState(f release.Facts) string {
	switch {
	case f.InitAlive:
		return "running"
	case f.HasProcesses:
		return "starting or stopping"
	case f.Mounted || f.MapperAlive || f.MapperHasProcesses:
		return "not running, volume in use"
	}
	return "not running"
}

func doctorCommand(c *console.Console) *cobra.Command {
	return screenCommand(c, &cobra.Command{
		Use:   "doctor",
		Short: "Check everything that a failover needs",
		Long: "Every node tests its links, the BMCs, the storage and the configuration of the services. Nothing is changed. Run it " +
			"after the installation and after changes to hardware, network or Ceph.\n\n" +
			"The exit code is 1 if a check fails.",
		Example: "keepone doctor",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		var found api.Doctor
		err := c.QueryAllNodes(cmd.Context(), api.MethodDoctor, &found)
		doctor := report.NewDoctorReport(found)
		return result{
			value: doctor, problems: doctor.Bad > 0,
			text: func(w io.Writer, s terminal.Style) error { return report.DoctorText(w, doctor, s) },
		}, err
	})
}
