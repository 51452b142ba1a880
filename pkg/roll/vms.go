package roll

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/evacuation"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file implements --unmovable stop. The VMs that can't migrate are shut down last, after the drain, to keep their
// downtime as short as possible.

func (p *poll) stopsUnmovable() bool { return p.roll.Unmovable == plan.UnmovableStop }

func (p *poll) hasStoppedVMs() bool { return len(p.roll.StoppedVMs) > 0 }

// migrationPatience is how long a migration that was predicted to work may fail before its VM counts as unmovable. It
// allows for OpenNebula 7, whose scheduler pauses for 5 minutes after a failure.
func migrationPatience(r plan.Roll) time.Duration { return min(10*time.Minute, r.WaitLimit/2) }

// migrateMovable migrates the VMs that can migrate. When they have left, it returns those that stay. With givesUp these
// include the VMs whose migration is stuck.
func (p *poll) migrateMovable(ctx context.Context, givesUp bool) ([]opennebula.UnmovableVM, step.Result) {
	prediction, err := p.predictMigration(ctx, p.state, p.roll.Node)
	if err != nil {
		return nil, step.WaitFor(err)
	}
	staying := prediction.Unmovable
	except := p.roll.StoppedIDs()
	for _, vm := range staying {
		except = append(except, vm.ID)
	}
	left, err := evacuation.Migrate(ctx, p.Daemon, p.state, p.roll.Node, except)
	if err != nil {
		return nil, step.WaitFor(err)
	}
	for _, vm := range left {
		isStuck := vm.Reason != "" && vm.State == "RUNNING"
		if !givesUp || !isStuck {
			return nil, step.Unless(evacuation.VMsLeftText(left))
		}
		stuck := opennebula.MigratingVM{Service: vm.Service, ID: vm.VM, Name: vm.Name}
		staying = append(staying, opennebula.UnmovableVM{MigratingVM: stuck, Reason: vm.Reason, Running: true, Stoppable: true})
	}
	for _, vm := range staying {
		if !vm.Stoppable {
			return nil, step.Wait("%s can neither migrate nor be shut down: %s", vm.Name, vm.Reason)
		}
	}
	return staying, step.Done()
}

func (c *Controller) predictMigration(ctx context.Context, state *core.State, node core.NodeName) (opennebula.Migration, error) {
	if len(step.FrontEnds(state)) == 0 {
		return opennebula.Migration{}, nil
	}
	return step.Call[opennebula.Migration](ctx, c.Daemon, opennebula.MethodPredictMigration, node)
}

// stopVMs shuts down the VMs that stay on the node. It never powers one off.
func (p *poll) stopVMs(ctx context.Context) step.Result {
	if result := p.mayLeave(ctx); !result.IsDone() {
		return result // no VM is shut down in vain
	}
	staying, result := p.migrateMovable(ctx, true)
	if !result.IsDone() {
		return result
	}
	if result := p.recordStaying(ctx, staying); !result.IsDone() {
		return result
	}
	open, err := p.switchVMs(ctx, opennebula.ShutDown)
	if err != nil {
		return step.WaitFor(err)
	}
	if len(open) > 0 {
		ids := plan.Roll{StoppedVMs: open}.StoppedIDs()
		return step.Wait("waiting for %s. If a VM ignores its shutdown, `onevm poweroff --hard %d` powers it off", plan.VMsText(ids), ids[0])
	}
	if result := p.isEmpty(ctx); !result.IsDone() {
		return result
	}
	return p.mayLeave(ctx)
}

// recordStaying adds the VMs that stay to the row, so that any leader starts them again. It is done when the row lists them.
func (p *poll) recordStaying(ctx context.Context, staying []opennebula.UnmovableVM) step.Result {
	domains, err := evacuation.Domains(ctx, p.Daemon, p.roll.Node)
	if err != nil {
		return step.WaitFor(err)
	}
	recorded := p.roll.StoppedIDs()
	var added []opennebula.UnmovableVM
	for _, vm := range staying {
		switch {
		case slices.Contains(recorded, vm.ID):
		case !vm.Running:
			return step.Wait("an operation on %s is in progress", vm.Name)
		case !slices.Contains(domains.VMs, vm.ID):
			// I3: after a rollback the database may list a VM that was deleted, or that runs on another host.
			return step.Wait("OpenNebula lists %s as running, but libvirt does not. `keepone opennebula reconcile` compares both", vm.Name)
		default:
			added = append(added, vm)
			recorded = append(recorded, vm.ID)
		}
	}
	others := slices.DeleteFunc(domains.VMs, func(id int) bool { return slices.Contains(recorded, id) })
	if len(others) > 0 { // the node could not leave anyway
		return step.Unless(evacuation.DomainsText(p.state, p.roll.Node, opennebula.Domains{VMs: others}))
	}
	if len(added) == 0 {
		return step.Done()
	}
	if !p.hasStoppedVMs() {
		p.roll.StoppedVMs = map[core.ServiceName][]int{}
		p.roll.StoppedTurn = map[core.ServiceName]core.Time{}
		for _, service := range step.FrontEnds(p.state) {
			p.roll.StoppedTurn[service] = p.state.Services[service].TurnedBack.At
		}
	}
	var names []string
	for _, vm := range added {
		p.roll.StoppedVMs[vm.Service] = append(p.roll.StoppedVMs[vm.Service], vm.ID)
		names = append(names, vm.Name)
	}
	p.event = history.New(history.RollStopsVMs, string(p.roll.Node)+" has VMs that can't migrate", "the roll shuts down "+strings.Join(names, ", "))
	p.event.Node = p.roll.Node
	return step.Record()
}

// startVMs starts the recorded VMs. It forgets each one as soon as it runs, because its user may then shut it down.
func (p *poll) startVMs(ctx context.Context) step.Result {
	if plan.CurrentPower(p.state).Order != nil {
		return step.Pause("the whole cluster is stopping or starting")
	}
	if slices.ContainsFunc(p.state.ServiceNames(), p.isTurnedBack) {
		if err := p.handOver(ctx); err != nil {
			return step.WaitFor(err)
		}
		p.event.Facts = history.RollSkipsVMs.Facts()
		p.event.Facts.Summary = fmt.Sprintf("the roll does not start %s, because the front-end was rolled back", plan.VMsText(p.roll.StoppedIDs()))
		p.event.Reason = p.event.Facts.Summary + ". `keepone status` says what to do"
		p.roll.StoppedVMs = nil
		return step.Record()
	}
	if p.state.Nodes[p.roll.Node].State != core.NodeOnline {
		return step.Wait("%s is not online", p.roll.Node)
	}
	open, err := p.switchVMs(ctx, opennebula.Start)
	p.roll.StoppedVMs = open
	if err != nil {
		return step.WaitFor(err)
	}
	if p.hasStoppedVMs() {
		ids := p.roll.StoppedIDs()
		return step.Wait("waiting for %s. If a start fails, `onevm show %d` shows the cause", plan.VMsText(ids), ids[0])
	}
	return step.Done()
}

// switchVMs sends one round of requests for the recorded VMs. It returns those that are not known to be in the
// requested state.
func (p *poll) switchVMs(ctx context.Context, action string) (map[core.ServiceName][]int, error) {
	table := plan.RollTable.Name
	basis := opennebula.RowVersion{Table: table, Key: plan.Key, Version: p.state.Rows(table)[plan.Key].Version}
	open := map[core.ServiceName][]int{}
	var failure error
	for _, service := range p.state.ServiceNames() {
		vms := p.roll.StoppedVMs[service]
		if len(vms) == 0 {
			continue
		}
		request := opennebula.SwitchVMs{Service: service, Action: action, VMs: vms, Basis: basis}
		left, err := step.Call[[]int](ctx, p.Daemon, opennebula.MethodSwitchVMs, request)
		if err != nil {
			failure = err
			left = vms
		}
		if len(left) > 0 {
			open[service] = left
		}
	}
	return open, failure
}
