package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/drill"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

func drillCommand(c *console.Console) *cobra.Command {
	failover := &cobra.Command{
		Use:   "failover SERVICE",
		Short: "Test the failover of a service",
		Long: "keepone treats the service's node as if it hung: it cuts the node off from the service's volume and starts the service " +
			"on another node. The front-end is unavailable for as long as in a real failover.\n\n" +
			"The node is powered off, with its VMs, only if the fencing policy requires that or if the cut-off fails.",
		Args:    cobra.ExactArgs(1),
		Example: "keepone drill failover one",
	}
	failover.RunE = func(cmd *cobra.Command, args []string) error {
		return runDrill(cmd.Context(), c, whatif.Drill{Service: core.ServiceName(args[0])})
	}
	fence := &cobra.Command{
		Use:   "fence [NODE]",
		Short: "Test the fencing of a node",
		Long: "Powers the node off through its BMC, and on again. VMs on the node lose their power. Without NODE, keepone chooses a " +
			"node that runs no service and the fewest VMs.",
		Args:    cobra.MaximumNArgs(1),
		Example: "keepone drill fence\nkeepone drill fence n1",
	}
	fence.RunE = func(cmd *cobra.Command, args []string) error {
		return runDrill(cmd.Context(), c, whatif.Drill{Node: core.NodeName(strings.Join(args, ""))})
	}
	cmd := commandGroup("drill", "Test a failover, a fence, a restore or a power outage", "keepone drill failover one",
		failover, fence, drillRestoreCommand(c), drillPowerCommand(c))
	cmd.Long = "A failover drill or fence drill does on the real cluster what keepone does after a failure. It is refused while the " +
		"cluster has a problem or a request is running, and if a service would stay down. A node that was powered off is " +
		"powered on again. The history marks each drill.\n\n" +
		"A power drill stops all VMs and services, and starts them again. A restore drill affects no service."
	return cmd
}

// runDrill fences a node on purpose, and waits until the cluster has recovered.
func runDrill(ctx context.Context, c *console.Console, d whatif.Drill) error {
	node, err := c.NodeSettings()
	if err != nil {
		return err
	}
	d.AskedOn = node.Name
	vms := queryOccupancy(ctx, c)
	d.VMs = vms.Counts()
	snapshot, plan, err := planDrill(ctx, c, d)
	if err != nil {
		return err
	}
	name := string(plan.Node)
	if d.Service != "" {
		name = string(d.Service)
	}
	if err := confirmDrill(ctx, c, withVMs(report.DrillText(snapshot, plan), vms, plan.Node), name); err != nil {
		return err
	}
	request := api.Request{Kind: core.RequestFence, Node: plan.Node, Drill: true}
	pacemaker := snapshot.State.Spec.Manager == core.ManagerPacemaker // it moves the services of a fenced node without a request
	if d.Service != "" && !pacemaker {
		request = api.Request{Kind: core.RequestFailover, Service: d.Service, Drill: true}
	}
	start := time.Now()
	response, err := c.SendRequest(ctx, request)
	switch {
	case errors.Is(err, console.ErrRefused):
		return err
	case err != nil:
		return fmt.Errorf("%w. %s may be powered off: `keepone status` shows it. Power it on through its BMC", err, plan.Node)
	}
	say := func(text string) { c.Printf("%7.2f s  %s\n", time.Since(start).Seconds(), text) }
	if request.Kind == core.RequestFence { // followDrill prints the result of a failover
		say(response.Text)
	}
	return followDrill(ctx, c, plan, say)
}

// followDrill prints the progress of a drill until its node can take services again.
func followDrill(ctx context.Context, c *console.Console, plan whatif.DrillPlan, say func(string)) error {
	say("Ctrl-C only stops this output, not the drill")
	if err := (drill.Follower{Cluster: drilledCluster{c}, Node: plan.Node, Say: say}).Follow(ctx, plan); err != nil {
		return err
	}
	c.Printf("Done: the drill is complete. `keepone history` shows it.\n")
	return nil
}

// planDrill makes the plan from what the leader sees, like what-if.
func planDrill(ctx context.Context, c *console.Console, d whatif.Drill) (snapshot api.Snapshot, plan whatif.DrillPlan, err error) {
	d.Ceph = cephSurvey(ctx, c)
	err = retryUntilSettled(ctx, func() error {
		if snapshot, err = leaderSnapshot(ctx, c); err == nil {
			plan, err = report.PrepareDrill(snapshot, c.Views, d)
		}
		return err
	})
	if errors.Is(err, whatif.ErrDrillRefused) {
		err = fmt.Errorf("%w: %w", console.ErrRefused, err)
	}
	return snapshot, plan, err
}

// confirmDrill prints what will happen, and waits until the name of the node or service is typed. A
// "yes" is typed too easily.
func confirmDrill(ctx context.Context, c *console.Console, what, name string) error {
	if c.Yes {
		c.Printf("%s\n", what)
		return nil
	}
	if !c.IsTerminal() {
		return c.Confirm(ctx, what)
	}
	return c.ConfirmByTyping(ctx, what, name)
}

// drilledCluster implements drill.Cluster with keeponed on this node.
type drilledCluster struct{ c *console.Console }

func (d drilledCluster) Snapshot(ctx context.Context) (api.Snapshot, error) {
	return leaderSnapshot(ctx, d.c)
}

func (d drilledCluster) PowerOn(ctx context.Context, node core.NodeName) bool {
	var power api.Powered
	err := d.c.Query(ctx, api.MethodPower, api.Power{Node: node, On: true}, &power)
	return err == nil && power.On
}

func drillRestoreCommand(c *console.Console) *cobra.Command {
	var from core.BackupPlace
	cmd := &cobra.Command{
		Use:   "restore SERVICE",
		Short: "Test the newest backup by restoring and booting it",
		Long: "Restores the newest backup into a temporary image on a node that does not run the service, and boots it there without " +
			"a network. The copy must pass the service's probes, and is then removed. The running service is not affected.\n\n" +
			"The default for --from is the destination in [service.backup] of the cluster document. It must be reachable from the " +
			"node that restores.\n\n" +
			"The exit code is 0 if the backup works, and 1 if it does not. Ctrl-C cancels the drill.",
		Args:        cobra.ExactArgs(1),
		Annotations: map[string]string{likelyFlag: "from"},
		Example:     "keepone drill restore one\nkeepone drill restore one --from /mnt/nas/keepone",
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		request := volume.DrillRequest{Service: core.ServiceName(args[0])}
		if from != (core.BackupPlace{}) {
			if err := completePlace(&from, "--from"); err != nil {
				return console.WrongUsage(err)
			}
			request.From = &from
		}
		var result volume.RestoreDrilled
		if err := c.CallAttended(cmd.Context(), volume.MethodDrillRestore, request, &result, "keeponed removes the restored volume"); err != nil {
			return err
		}
		if result.Left != "" {
			c.Notice("keepone: the restored volume could not be removed completely: %s. keeponed on %s will retry", result.Left, result.Node)
		}
		if text := volume.RestoreDrillText(result); text != "" {
			c.Printf("%s\n", text)
		}
		if result.Failure != "" {
			return fmt.Errorf("the drill %w: %s. %s itself was not affected", console.ErrFailed, strings.TrimSuffix(result.Failure, "."), args[0])
		}
		c.Printf("%s.\n", volume.RestoreDrillDone(result, request.Service))
		return nil
	}
	placeFlags(cmd, &from, "from")
	return cmd
}
