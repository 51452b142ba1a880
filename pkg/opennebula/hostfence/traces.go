package hostfence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file records the addresses and disk files of the VMs that Ceph knows nothing about. They are stored, because the silent
// machine may be the one that ran the front-end.

// vmTraces has a row for each front-end and machine with such a VM. The key is SERVICE/MACHINE.
var vmTraces = table.Table[[]tracedVM]{Name: "vm-traces"}

// These limits keep the rows of 100 hosts within a tenth of the room for tables.
const (
	tracedPerMachine = 8
	addressesPerVM   = 2
	filesPerVM       = 2
)

// tracedVM is a VM whose work other nodes can see without Ceph.
type tracedVM struct {
	ID int
	// Of is a checksum that changes when the VM is started, moved or given other devices.
	Of uint32
	oned.Traces
}

// isOnlyOnItsHost reports whether a sign of the VM is a sign of its host. One that is migrating may respond from the other host.
func isOnlyOnItsHost(vm oned.VM) bool {
	return vm.State == oned.StateActive && vmstate.OfListed(vm).Phase != vmstate.Migrating
}

// needsTraces reports whether only its traces can show that a VM works. A VM on Ceph may still respond on its network when it has
// lost its disks, so Ceph alone decides about it.
func needsTraces(state *core.State, vm protection.VM) bool {
	if vm.Details == nil || !isOnlyOnItsHost(vm.VM) {
		return false
	}
	return !state.Spec.UsesCeph() || len(vm.Details.Needs.WritableImages()) == 0
}

// recordedVMs returns the stored VMs of a machine. It returns none while a holder of an older version, which does not update the
// rows, may run the front-end.
func recordedVMs(state *core.State, machine core.NodeName) []tracedVM {
	if state.Level < core.LevelSafeDefaults {
		return nil
	}
	var all []tracedVM
	for _, service := range state.ServiceNames() {
		row, _ := vmTraces.Get(state, tracesKey(service, machine))
		all = append(all, row.Value...)
	}
	return all
}

func tracesKey(service core.ServiceName, machine core.NodeName) string {
	return string(service) + "/" + string(machine)
}

// trace returns the traces of the oldest VMs of one machine. It reads only those that are not among known.
func (s *Server) trace(ctx context.Context, service core.ServiceName, vms []protection.VM, known []tracedVM) ([]tracedVM, error) {
	slices.SortFunc(vms, func(a, b protection.VM) int { return cmp.Compare(a.ID, b.ID) })
	var all []tracedVM
	var unread []int
	for _, vm := range vms[:min(len(vms), tracedPerMachine)] {
		last, needs := vm.Details.Last(), vm.Details.Needs
		one := tracedVM{ID: vm.ID, Of: crc32.ChecksumIEEE(fmt.Append(nil, last.Run.Unix(), last.Datastore, needs.NICs, needs.Drivers, needs.Persistent))}
		if at := slices.IndexFunc(known, func(k tracedVM) bool { return k.ID == one.ID && k.Of == one.Of }); at >= 0 {
			one = known[at]
		} else {
			unread = append(unread, vm.ID)
		}
		all = append(all, one)
	}
	if len(unread) == 0 {
		return all, nil
	}
	found, err := s.ReadTraces(ctx, service, unread)
	if err != nil {
		return nil, fmt.Errorf("read the addresses of the VMs: %w", err)
	}
	for i, vm := range all {
		if traces, wasRead := found[vm.ID]; wasRead {
			all[i].Addresses = traces.Addresses[:min(len(traces.Addresses), addressesPerVM)]
			all[i].Files = traces.Files[:min(len(traces.Files), filesPerVM)]
		}
	}
	return all, nil
}

func (s *Server) readTracesFromOned(ctx context.Context, service core.ServiceName, vms []int) (map[int]oned.Traces, error) {
	client, err := s.Client(service)
	if err != nil {
		return nil, err
	}
	return client.Traces(ctx, vms)
}

// RecordTraces brings the stored traces of a front-end on this node up to date. vms are all of its VMs.
func (s *Server) RecordTraces(ctx context.Context, service core.ServiceName, vms []protection.VM) error {
	state := s.Cluster.State()
	if state.Level < core.LevelSafeDefaults {
		return nil
	}
	byRow := map[string][]protection.VM{}
	for key := range state.Rows(vmTraces.Name) {
		if strings.HasPrefix(key, tracesKey(service, "")) {
			byRow[key] = nil
		}
	}
	for _, vm := range vms {
		if !needsTraces(&state, vm) {
			continue
		}
		if machine, isKnown := opennebula.MachineOf(&state, vm.Host); isKnown {
			key := tracesKey(service, machine)
			byRow[key] = append(byRow[key], vm)
		}
	}
	var failures []error
	for _, key := range slices.Sorted(maps.Keys(byRow)) {
		failures = append(failures, s.recordRow(ctx, &state, service, key, byRow[key]))
	}
	return errors.Join(failures...)
}

// recordRow stores the traces of one machine, unless they are unchanged.
func (s *Server) recordRow(ctx context.Context, state *core.State, service core.ServiceName, key string, vms []protection.VM) error {
	row, _ := vmTraces.Get(state, key)
	next, err := s.trace(ctx, service, vms, row.Value)
	if err != nil || reflect.DeepEqual(next, row.Value) {
		return err
	}
	err = s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		if len(next) == 0 {
			return vmTraces.Remove(state, key), nil
		}
		command, err := vmTraces.Put(state, key, next)
		command.Service = service
		return command, err
	})
	if err != nil {
		return fmt.Errorf("store the addresses of the VMs: %w", err)
	}
	return nil
}
