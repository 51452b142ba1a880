package protection

import (
	"cmp"
	"context"
	"net/netip"
	"slices"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// runningVM is a VM with its domain.
type runningVM struct {
	VM
	text   string
	domain oned.Domain
	// sharesVariables means that it has UEFI variables of which keepone keeps no copy.
	sharesVariables bool
}

// writtenFiles returns the files that another host has to find in the same place.
func (vm runningVM) writtenFiles() []string {
	if vm.sharesVariables {
		return append(slices.Clone(vm.domain.Files), vm.domain.Variables)
	}
	return vm.domain.Files
}

// inspectVMs returns the result for each of the VMs that runs on a host.
func inspectVMs(ctx context.Context, hypervisor Hypervisor, host oned.Offer, vms []VM) (map[int]Inspection, error) {
	running, err := readDomains(ctx, hypervisor, host, vms)
	if err != nil {
		return nil, err
	}
	var files, directories, names []string
	for _, vm := range running {
		files = append(files, vm.writtenFiles()...)
		if vm.domain.Directory != "" {
			directories = append(directories, vm.domain.Directory)
		}
		for _, access := range vm.Details.Needs.CephAccess {
			names = append(names, slices.DeleteFunc(access.MonitorNames(), isAddress)...)
		}
	}
	mounts, err := hypervisor.Mounts(ctx, files)
	if err != nil {
		return nil, err
	}
	deployments, err := hypervisor.Deployments(ctx, directories)
	if err != nil {
		return nil, err
	}
	addresses, err := hypervisor.Resolve(ctx, slices.Compact(slices.Sorted(slices.Values(names))))
	if err != nil {
		return nil, err
	}
	found := map[int]Inspection{}
	for _, vm := range running {
		one := vm.inspect(mounts, addresses)
		described := trial.VM{ID: vm.ID, Details: vm.Details, Host: host, Running: vm.text, Deployed: deployments[vm.domain.Directory], Mounts: mounts}
		if one.StandIn, err = trial.NewStandIn(described); err != nil {
			return nil, err
		}
		found[vm.ID] = one
	}
	return found, nil
}

func readDomains(ctx context.Context, hypervisor Hypervisor, host oned.Offer, vms []VM) ([]runningVM, error) {
	var ids []int
	for _, vm := range vms {
		ids = append(ids, vm.ID)
	}
	dumps, err := hypervisor.Dump(ctx, ids)
	if err != nil {
		return nil, err
	}
	var running []runningVM
	for _, vm := range vms {
		if dumps[vm.ID] == "" {
			continue
		}
		domain, err := vm.Details.ReadDomain(vm.ID, dumps[vm.ID])
		if err != nil {
			return nil, err
		}
		sharesVariables := domain.Variables != "" && !vmstate.FilesToCopy(*vm.Details, host).Variables
		running = append(running, runningVM{VM: vm, text: dumps[vm.ID], domain: domain, sharesVariables: sharesVariables})
	}
	return running, nil
}

// inspect returns what no trial can show, because it is an effect of the loss.
func (vm runningVM) inspect(mounts map[string]libvirt.Mount, addresses map[string][]netip.Addr) Inspection {
	one := Inspection{WritesOutside: vm.domain.WritesOutside}
	if vm.sharesVariables && oned.IsInDirectoryOf(vm.ID, vm.domain.Variables) { // they are not known to be on its host alone
		one.WritesOutside = cmp.Or(one.WritesOutside, "nvram")
	}
	one.KeepsLocks = slices.ContainsFunc(vm.writtenFiles(), func(file string) bool { return mounts[file].KeepsLocks() })
	for _, access := range vm.Details.Needs.CephAccess {
		var monitors []netip.Addr
		for _, name := range access.MonitorNames() {
			if address, err := netip.ParseAddr(name); err == nil {
				monitors = append(monitors, address)
			}
			monitors = append(monitors, addresses[name]...)
		}
		one.Monitors = append(one.Monitors, monitors)
	}
	return one
}

func isAddress(name string) bool {
	_, err := netip.ParseAddr(name)
	return err == nil
}
