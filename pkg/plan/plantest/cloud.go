package plantest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// VM is a virtual machine of the front-end. Its ID is its index in Cluster.VMs.
type VM struct {
	Node core.NodeName
	Off  bool

	Unmovable string // the reason that is predicted
	Stuck     string // why its migration fails, which is not predicted
	Slow      bool   // its migration does not end
	State     string // in OpenNebula while it runs; empty: RUNNING
	Locked    bool   // it can't be shut down
	Local     bool   // its disks are on its node
	Deaf      bool   // it ignores its shutdown
	Broken    bool   // its start fails
	Unlisted  bool   // it runs, and OpenNebula does not know that
	Lingers   bool   // its process outlasts its shutdown
	Phantom   bool   // OpenNebula lists it as running, and it has no process
}

func (vm *VM) isListedOn(node core.NodeName) bool { return vm.Node == node && !vm.Off && !vm.Unlisted }

func handle[In, Out any](c *Cluster, server *requests.Server, method string, respond func(In) (Out, error)) {
	requests.Handle(server, method, rpc.AccessChange, func(_ context.Context, _ requests.Caller, in In, _ func(any) error) (Out, error) {
		err := c.failure(method)
		if method != opennebula.MethodDomains && c.Has.Services["one"].Grant == nil {
			err = errors.New("one does not run")
		}
		if err != nil {
			var none Out
			return none, err
		}
		return respond(in)
	})
}

func (c *Cluster) handleOpenNebula(server *requests.Server) {
	handle(c, server, opennebula.MethodDomains, c.domains)
	handle(c, server, opennebula.MethodMoveVMs, c.migrate)
	handle(c, server, opennebula.MethodPredictMigration, c.predict)
	handle(c, server, opennebula.MethodSwitchVMs, c.switchVMs)
	handle(c, server, opennebula.MethodReturnHost, func(core.NodeName) (struct{}, error) { return struct{}{}, nil })
}

func (c *Cluster) domains(node core.NodeName) (opennebula.Domains, error) {
	domains := opennebula.Domains{Foreign: c.Foreign[node]}
	for id, vm := range c.VMs {
		if vm.Node == node && (!vm.Off || vm.Lingers) && !vm.Phantom {
			domains.VMs = append(domains.VMs, id)
		}
	}
	return domains, nil
}

func (c *Cluster) migrate(ask opennebula.MoveRequest) (opennebula.VMsMoved, error) {
	var moved opennebula.VMsMoved
	for id, vm := range c.VMs {
		switch {
		case !vm.isListedOn(ask.Node) || slices.Contains(ask.Except, id):
		case vm.Unmovable != "" || vm.Stuck != "" || vm.Slow:
			left := opennebula.VMLeft{Service: "one", VM: id, Name: fmt.Sprint("vm", id), State: "RUNNING", Reason: vm.Stuck}
			if vm.State != "" {
				left.State = vm.State
			}
			moved.Left = append(moved.Left, left)
		default:
			c.Note("migrate vm%d", id)
			vm.Node = c.otherThan(ask.Node)
		}
	}
	return moved, nil
}

func (c *Cluster) predict(node core.NodeName) (opennebula.Migration, error) {
	var migration opennebula.Migration
	for id, vm := range c.VMs {
		if !vm.isListedOn(node) {
			continue
		}
		migration.Listed = append(migration.Listed, id)
		listed := opennebula.MigratingVM{Service: "one", ID: id, Name: fmt.Sprint("vm", id)}
		if vm.Unmovable != "" {
			unmovable := opennebula.UnmovableVM{MigratingVM: listed, Reason: vm.Unmovable, Running: vm.State == "", Stoppable: !vm.Locked}
			migration.Unmovable = append(migration.Unmovable, unmovable)
		} else if vm.Local {
			migration.Copied = append(migration.Copied, listed)
		}
	}
	return migration, nil
}

// switchVMs returns a VM as open in the round that changes it, as OpenNebula does.
func (c *Cluster) switchVMs(ask opennebula.SwitchVMs) ([]int, error) {
	if ask.Basis.Version == 0 || ask.Basis.IsOutdated(&c.Has) {
		return nil, errors.New("the plan has changed")
	}
	wantsOff := ask.Action == opennebula.ShutDown
	var open []int
	for _, id := range ask.VMs {
		vm := c.VMs[id]
		if vm.Off == wantsOff {
			continue
		}
		open = append(open, id)
		if (wantsOff && !vm.Deaf) || (!wantsOff && !vm.Broken) {
			c.Note("%s vm%d", ask.Action, id)
			vm.Off = wantsOff
		}
	}
	return open, nil
}
