package roll

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/evacuation"
)

// forecast predicts what a roll would do about the VMs of each node, and whether that forbids the roll.
func (c *Controller) forecast(ctx context.Context, now observation, ask plan.StartRoll, order []core.NodeName) *plan.Forecast {
	f := &plan.Forecast{VMs: []plan.VMForecast{}, Notes: []string{}}
	var unknown error // the first one
	for _, node := range order {
		domains, err := evacuation.Domains(ctx, c.Daemon, node)
		if err != nil {
			f.Refusal = cmp.Or(f.Refusal, fmt.Sprintf("can't start a roll now: %v. Check `virsh list` there", err))
			continue
		}
		migration, err := c.predictMigration(ctx, &now.state, node)
		if err != nil {
			unknown = cmp.Or(unknown, err)
			continue
		}
		f.VMs = append(f.VMs, forecastVMs(&now.state, node, ask.Unmovable, domains, migration)...)
	}
	waits := ask.Unmovable == plan.UnmovableWait
	switch {
	case unknown == nil:
	case waits:
		f.Notes = append(f.Notes, fmt.Sprintf("It is not known which VMs can't migrate: %v", unknown))
	default:
		f.Refusal = cmp.Or(f.Refusal, fmt.Sprintf("can't start a roll, because it is not known which VMs can't migrate: %v. --unmovable wait starts it anyway", unknown))
	}
	if !waits {
		f.Refusal = cmp.Or(f.Refusal, blockedText(f.VMs, ask.Unmovable))
	}
	return f
}

// forecastVMs returns the VMs of a node that do not simply migrate.
func forecastVMs(state *core.State, node core.NodeName, policy plan.UnmovablePolicy, domains opennebula.Domains, migration opennebula.Migration) []plan.VMForecast {
	var all []plan.VMForecast
	add := func(id int, name string, action plan.VMAction, reason string) {
		all = append(all, plan.VMForecast{Node: string(node), ID: id, Name: name, Action: action, Reason: reason})
	}
	stops := policy == plan.UnmovableStop
	for _, vm := range migration.Unmovable {
		if stops && vm.Stoppable {
			add(vm.ID, vm.Name, plan.VMStop, vm.Reason)
		} else {
			add(vm.ID, vm.Name, plan.VMBlocks, vm.Reason)
		}
	}
	for _, vm := range migration.Copied {
		add(vm.ID, vm.Name, plan.VMCopy, "its disks are only on "+string(node))
	}
	for _, id := range domains.VMs {
		if !slices.Contains(migration.Listed, id) {
			add(id, evacuation.DomainName(id), plan.VMBlocks, evacuation.WhyUnlisted(state))
		}
	}
	for _, name := range domains.Foreign {
		if stops {
			add(-1, name, plan.VMEnds, "OpenNebula does not manage it. libvirt's own settings for shutdown and autostart apply")
		} else {
			add(-1, name, plan.VMBlocks, evacuation.WhyForeign)
		}
	}
	return all
}

// blockedText returns the refusal of a roll for the VMs that block it, or "".
func blockedText(vms []plan.VMForecast, policy plan.UnmovablePolicy) string {
	blocking := slices.DeleteFunc(slices.Clone(vms), func(vm plan.VMForecast) bool { return vm.Action != plan.VMBlocks })
	if len(blocking) == 0 {
		return ""
	}
	first := blocking[0]
	text := fmt.Sprintf("can't start a roll, because the VM %s can't leave %s: %s", first.Name, first.Node, first.Reason)
	if len(blocking) > 1 {
		text = fmt.Sprintf("can't start a roll, because %d VMs can't leave their nodes, such as %s on %s: %s", len(blocking), first.Name, first.Node, first.Reason)
	}
	if policy == plan.UnmovableStop {
		return text + ". keepone can't shut it down either"
	}
	return text + ". `--unmovable stop` shuts such VMs down and starts them again, if OpenNebula can. `--unmovable wait` leaves them to you"
}
