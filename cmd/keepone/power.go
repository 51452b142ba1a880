package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/operate/console"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/planned"
)

// followPlan prints each new line of a plan until it is over. keeponed may be restarted meanwhile.
func followPlan(ctx context.Context, c *console.Console, what string, look func(op.Snapshot) (line string, over bool)) error {
	const every, patience = 500 * time.Millisecond, 5 * time.Minute
	said := ""
	for heard := clock.Now(ctx); ; {
		snapshot, err := c.Snapshot(ctx)
		if err == nil {
			line, over := look(snapshot)
			if heard = clock.Now(ctx); over {
				return nil
			}
			if line != said {
				c.Printf("%s  %s\n", heard.Format(time.TimeOnly), line)
			}
			said = line
		}
		if clock.Pause(ctx, every) != nil || clock.Since(ctx, heard) > patience {
			return &api.Error{Code: api.CodeUnknown, Message: what + " continues without this command: `keepone status` on any node shows how far it is"}
		}
	}
}

func powerCommand(c *console.Console) *cobra.Command {
	status := reportCommand(c, &cobra.Command{
		Use: "status", Short: "Show the batteries, and what keepone does about them", Example: "keepone power status",
	}, func(cmd *cobra.Command, _ []string) (result, error) {
		snapshot, err := c.Snapshot(cmd.Context())
		r := planned.NewPowerReport(snapshot)
		return result{value: r, text: func(w io.Writer, s terminal.Style) error { return planned.PowerText(w, r, s) }}, err
	})
	off := &cobra.Command{
		Use: "off", Short: "Stop the whole cluster in order, and switch all nodes off", Example: "keepone power off",
		Long: "keepone shuts the virtual machines down, stops the services, sets Ceph's noout, and switches the nodes off. " +
			"The first node that you switch on again starts the others, and then all that keepone has stopped.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return stopCluster(cmd.Context(), c, planned.PowerOff{}, "Every virtual machine and every service will be stopped, and all nodes switched off.")
		},
	}
	on := &cobra.Command{
		Use: "on", Short: "Start the cluster now, whatever the UPS reports", Example: "keepone power on",
		Long: "keepone takes back a shutdown that is in progress, and switches the other nodes on, also without a quorum. " +
			"Outlets of nodes that have shut down are switched off and on. keepone then ignores each UPS until it reports another state.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var text string
			if err := c.CallAndFollow(cmd.Context(), planned.MethodPowerOn, struct{}{}, &text); err != nil {
				return err
			}
			c.Printf("%s.\n", text)
			return nil
		},
	}
	return commandGroup("power", "Show the batteries, and stop or start the whole cluster", "keepone power status", status, off, on)
}

func drillPowerCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use: "power", Short: "Rehearse the stop for a low battery", Example: "keepone drill power",
		Long: "keepone does all that `keepone power off` does, but switches no node off. Then it starts everything again.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return stopCluster(cmd.Context(), c, planned.PowerOff{Drill: true}, "Every virtual machine and every service will be stopped, and started again.")
		},
	}
}

func stopCluster(ctx context.Context, c *console.Console, ask planned.PowerOff, what string) error {
	snapshot, err := c.Snapshot(ctx)
	if err == nil {
		err = confirmDrill(ctx, c, what, snapshot.State.Spec.Cluster)
	}
	if err == nil {
		err = c.CallAndFollow(ctx, planned.MethodPowerOff, ask, &struct{}{})
	}
	if err != nil {
		return err
	}
	before := planned.CurrentPower(&snapshot.State).Last
	end, timedOut := "", false
	err = followPlan(ctx, c, "the stop", func(s op.Snapshot) (string, bool) {
		switch p := planned.CurrentPower(&s.State); {
		case p.Order == nil && p.Last == before:
			return "the order is being committed", false
		case p.Order == nil:
			end, timedOut = p.Last, p.LastFailed
		case p.Order.Step == planned.StepOff:
			end = strings.Join(append([]string{"everything has stopped, and the nodes switch themselves off"}, p.Order.Notes...), ". ")
			timedOut = len(p.Order.Notes) > 0
		default:
			return p.Order.Doing(), false
		}
		return "", true
	})
	if err == nil && timedOut {
		return fmt.Errorf("%w: %s", console.ErrFailed, end)
	}
	if err == nil {
		c.Printf("Done: %s.\n", end)
	}
	return err
}
