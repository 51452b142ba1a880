package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// followPlan polls the cluster and prints each new line that describe returns, until the plan is finished. It tolerates
// errors for a while, because the plan may restart keeponed on this node.
func followPlan(ctx context.Context, c *console.Console, what string, describe func(api.Snapshot) (line string, finished bool)) error {
	const interval, responseTimeout = 500 * time.Millisecond, 5 * time.Minute
	lastLine := ""
	lastResponse := clock.Now(ctx)
	for {
		snapshot, err := c.Snapshot(ctx)
		if err == nil {
			lastResponse = clock.Now(ctx)
			line, finished := describe(snapshot)
			if finished {
				return nil
			}
			if line != lastLine {
				c.Printf("%s  %s\n", lastResponse.Format(time.TimeOnly), line)
			}
			lastLine = line
		}
		if clock.Pause(ctx, interval) != nil || clock.Since(ctx, lastResponse) > responseTimeout {
			return &rpc.Error{Code: rpc.CodeUnknown, Message: what + " continues without this command: `keepone status` on any node shows its progress"}
		}
	}
}

func powerCommand(c *console.Console) *cobra.Command {
	status := reportCommand(c, &cobra.Command{
		Use:     "status",
		Short:   "Show the state of each UPS, and what keepone does about it",
		Example: "keepone power status",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		snapshot, err := c.Snapshot(cmd.Context())
		r := plan.NewPowerReport(snapshot)
		return result{value: r, text: func(w io.Writer, s terminal.Style) error { return plan.PowerText(w, r, s) }}, err
	})
	off := &cobra.Command{
		Use:   "off",
		Short: "Shut the whole cluster down, and power all nodes off",
		Long: "keepone shuts the VMs down, stops the services, sets Ceph's noout flag, and powers the nodes off. Use it before " +
			"planned work on the power supply.\n\n" +
			"To start again, power one node on. That node powers the others on, and keepone then starts everything that it has " +
			"stopped.",
		Example: "keepone power off",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return stopCluster(cmd.Context(), c, plan.PowerOff{}, "Every virtual machine and every service will be stopped, and all nodes will be powered off.")
		},
	}
	on := &cobra.Command{
		Use:   "on [NODE]",
		Short: "Power on a machine, or start the whole cluster now",
		Long: "With NODE, powers on that node or standalone host through its BMC, fence device or Wake-on-LAN. It works without a " +
			"quorum. VMs of the machine that have not restarted elsewhere yet then wait until it has booted.\n\n" +
			"Without NODE, cancels a shutdown that is in progress, and powers the other nodes on, also without a quorum. The outlets of nodes " +
			"that have shut down are switched off and on again. keepone then ignores each UPS until its state changes.\n\n" +
			"Use that if the cluster is waiting for the battery to charge and you accept the risk, or if a UPS reports a wrong state.",
		Example:     "keepone power on n2\nkeepone power on",
		Args:        cobra.MaximumNArgs(1),
		Annotations: map[string]string{acceptsHosts: "yes"},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return powerOnMachine(cmd.Context(), c, core.NodeName(args[0]))
			}
			var text string
			if err := c.CallAndFollow(cmd.Context(), plan.MethodPowerOn, struct{}{}, &text); err != nil {
				return err
			}
			c.Printf("%s.\n", text)
			return nil
		},
	}
	return commandGroup("power", "Power on a machine, stop or start the cluster, show the UPS", "keepone power status", status, off, on)
}

func powerOnMachine(ctx context.Context, c *console.Console, name core.NodeName) error {
	var response api.Answer
	if err := c.CallAndFollow(ctx, api.MethodPowerOn, api.PowerOn{Machine: name}, &response); err != nil {
		return err
	}
	if response.State != core.RequestDone {
		return fmt.Errorf("%w: %s", console.ErrFailed, response.Text)
	}
	c.Printf("%s.\n", response.Text)
	return nil
}

func drillPowerCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:   "power",
		Short: "Test the shutdown for a low battery",
		Long: "Does everything that `keepone power off` does, but powers no node off, and then starts everything again. All VMs and " +
			"the front-end are down during the drill.",
		Example: "keepone drill power",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return stopCluster(cmd.Context(), c, plan.PowerOff{Drill: true}, "Every virtual machine and every service will be stopped, and started again.")
		},
	}
}

// stopCluster requests an orderly shutdown after a confirmation, and follows it until it is finished.
func stopCluster(ctx context.Context, c *console.Console, request plan.PowerOff, consequence string) error {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return err
	}
	if err := confirmDrill(ctx, c, consequence, snapshot.State.Spec.Cluster); err != nil {
		return err
	}
	if err := c.CallAndFollow(ctx, plan.MethodPowerOff, request, &struct{}{}); err != nil {
		return err
	}

	previousOutcome := plan.CurrentPower(&snapshot.State).Last
	var outcome string
	var failed bool
	err = followPlan(ctx, c, "the shutdown", func(s api.Snapshot) (string, bool) {
		switch p := plan.CurrentPower(&s.State); {
		case p.Order == nil && p.Last == previousOutcome:
			return "the request is being committed", false
		case p.Order == nil:
			outcome = p.Last
			failed = p.LastFailed
		case p.Order.Step == plan.StepOff:
			outcome = strings.Join(append([]string{"everything has stopped, and the nodes are powering off"}, p.Order.Notes...), ". ")
			failed = len(p.Order.Notes) > 0
		default:
			return p.Order.Doing(), false
		}
		return "", true
	})
	if err != nil {
		return err
	}
	if failed {
		return fmt.Errorf("%w: %s", console.ErrFailed, outcome)
	}
	c.Printf("Done: %s.\n", outcome)
	return nil
}
