package vmpower

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// startRound starts the next VMs after a cluster shutdown. It starts only VMs that OpenNebula lists as powered off, on their
// own hosts. That state proves nothing for a VM whose migration has failed, because the target may still run it (I3).
type startRound struct {
	server *Server
	client *oned.Client
	ask    opennebula.SwitchVMs
	vms    []oned.VM
	most   int // starts per host

	copies map[int][]vmstate.PossibleCopy // of the VMs that this round has read
}

// run returns an error that names a VM which must not start now.
func (r *startRound) run(ctx context.Context) error {
	state := r.server.Cluster.State()
	if state.Services[r.ask.Service].TurnedBack.Pending() {
		return rpc.Refuse("no VM is started until OpenNebula's database agrees with the hosts. `keepone opennebula reconcile %s` shows the differences", r.ask.Service)
	}
	plain, doubtful, err := r.choose(ctx)
	if err != nil {
		return access.Unanswered(r.ask.Service, err)
	}
	// These come first, because a host that does not respond uses up the round.
	r.server.orderEach(ctx, r.client, plain, opennebula.Start)
	if len(doubtful) == 0 {
		return nil
	}
	hosts, err := r.client.Hosts(ctx)
	if err != nil {
		return access.Unanswered(r.ask.Service, err)
	}
	var first error
	for _, vm := range doubtful {
		if err := r.ruleOutCopies(ctx, vm, hosts); err != nil {
			first = cmp.Or(first, err)
			continue
		}
		r.server.orderEach(ctx, r.client, []int{vm}, opennebula.Start)
	}
	return first
}

// choose returns the VMs that are due: those that can't run on another host, and those that may. The latter do not count
// against the limit of their host, so that they delay no other VM.
func (r *startRound) choose(ctx context.Context) (plain, doubtful []int, err error) {
	r.copies = map[int][]vmstate.PossibleCopy{}
	for {
		rest := r.ask
		rest.VMs = slices.DeleteFunc(slices.Clone(r.ask.VMs), func(vm int) bool { return slices.Contains(doubtful, vm) })
		plain, _ = switchOrders(r.vms, rest, r.most)
		known := len(doubtful)
		for _, vm := range plain {
			if _, isRead := r.copies[vm]; isRead {
				continue
			}
			details, err := r.client.Details(ctx, vm)
			if err != nil {
				return nil, nil, err
			}
			r.copies[vm] = vmstate.PossibleCopies(details)
			if len(r.copies[vm]) > 0 {
				doubtful = append(doubtful, vm)
			}
		}
		if len(doubtful) == known {
			return plain, doubtful, nil
		}
	}
}

// ruleOutCopies returns nil if each other host in the VM's history reports that it does not run the VM, is proven off, or
// was removed from OpenNebula.
func (r *startRound) ruleOutCopies(ctx context.Context, vm int, hosts []oned.Host) error {
	for _, possible := range r.copies[vm] {
		exists := slices.ContainsFunc(hosts, func(h oned.Host) bool { return h.ID == possible.HostID })
		if !exists || r.isProvenOff(ctx, possible.Host) {
			continue
		}
		domains, err := r.server.Domains(ctx, r.ask.Service, r.nodeOf(possible.Host), possible.Host)
		if err != nil {
			return rpc.Refuse("VM %s is not started, because since a migration it may run on %s, whose libvirt does not respond: %v",
				r.nameOf(vm), possible.Host, err)
		}
		if domains.Has(vm) {
			return rpc.Refuse("VM %s is not started, because it runs on %s since a migration that OpenNebula considers failed. "+
				"Never start it in OpenNebula: run `virsh shutdown one-%d` on %[2]s first", r.nameOf(vm), possible.Host, vm)
		}
	}
	return nil
}

func (r *startRound) isProvenOff(ctx context.Context, host string) bool {
	state, err := r.server.Fencer.HostState(ctx, r.ask.Service, host)
	return err == nil && state.Fenced
}

// nodeOf returns the node that a host of OpenNebula is, or "" for a standalone host.
func (r *startRound) nodeOf(host string) core.NodeName {
	state := r.server.Cluster.State()
	machine, _ := opennebula.MachineOf(&state, host)
	if state.Spec.Node(machine) == nil {
		return ""
	}
	return machine
}

func (r *startRound) nameOf(vm int) string {
	for _, listed := range r.vms {
		if listed.ID == vm {
			return core.Truncate(listed.Name, access.MaxHostName)
		}
	}
	return fmt.Sprint(vm)
}
