package protection

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
)

const (
	// The domain of a VM that OpenNebula has not changed is read again after lifetimePerVM for each VM of the cloud, and at least
	// after domainLifetime. That races a device that is attached with virsh.
	lifetimePerVM  = time.Second
	domainLifetime = time.Hour
	// inspectionTimeout leaves the rest of a reading its time. The next reading continues with the other hosts.
	inspectionTimeout = 30 * time.Second
	hostsAtOnce       = 4
)

// Hypervisor is a host as the front-end reaches it.
type Hypervisor interface {
	Dump(ctx context.Context, vms []int) (map[int]string, error)
	Deployments(ctx context.Context, directories []string) (map[string]string, error)
	Mounts(ctx context.Context, files []string) (map[string]libvirt.Mount, error)
	Resolve(ctx context.Context, names []string) (map[string][]netip.Addr, error)
	Describe(context.Context) (libvirt.Description, error)
	KernelBoot(context.Context) (string, error)
}

// Inspector reads from the hosts what OpenNebula does not know: the real devices and files of each VM, and the networks
// of each host. It takes one inspection at a time.
type Inspector struct {
	Reach func(host string) Hypervisor
	// Expect returns the machine that the cluster document has for a host. It is nil for a cloud that keepone does not run.
	Expect func(host string) Heartbeat

	domains    map[int]Inspection
	identities map[string]identity
	lifetime   time.Duration // of a domain
}

// Inspection is what the host of a VM has shown. The zero value means that nothing ties the VM to its host.
type Inspection struct {
	StandIn trial.StandIn
	// Monitors contains the addresses of each oned.CephAccess of the VM.
	Monitors [][]netip.Addr
	// WritesOutside names a part through which it may write outside of Ceph, or is empty.
	WritesOutside string
	KeepsLocks    bool   // an NFS server would keep the locks of the dead host on its disks
	Failure       string // why it could not be inspected

	of string // the configuration that was inspected
	at time.Time
}

// Inspected is the result of Inspect, by the IDs of VMs and hosts.
type Inspected struct {
	VMs    map[int]Inspection
	Links  map[int]libvirt.Links
	Stamps map[int]string // see libvirt.Description

	identities map[string]identity // by the name of the host
}

// hostResult is what one host has responded.
type hostResult struct {
	domains     map[int]Inspection
	description *libvirt.Description // nil if it was not read
	identity    identity
}

// Inspect reads each host that is up.
func (i *Inspector) Inspect(ctx context.Context, f Forecast) Inspected {
	ctx, cancel := clock.WithTimeout(ctx, inspectionTimeout)
	defer cancel()
	onHost := map[int][]VM{}
	for _, vm := range f.VMs {
		if vm.State == oned.StateActive && !vm.NoRestart {
			onHost[vm.HostID] = append(onHost[vm.HostID], vm)
		}
	}
	hosts := slices.DeleteFunc(slices.Clone(f.Hosts), func(h Host) bool { return !h.HasLibvirt() || (h.Machine.Name != "" && h.Machine.State != hoststate.Up) })
	i.lifetime = min(time.Duration(len(f.VMs))*lifetimePerVM, domainLifetime)
	results := make([]hostResult, len(hosts))
	var next atomic.Int64
	var workers clock.Group
	for range hostsAtOnce {
		workers.Go(ctx, func(ctx context.Context) {
			for at := int(next.Add(1)) - 1; at < len(hosts); at = int(next.Add(1)) - 1 {
				results[at] = i.inspectHost(ctx, hosts[at], onHost[hosts[at].ID], len(onHost) > 0)
			}
		})
	}
	workers.Wait()
	i.domains = map[int]Inspection{}
	i.identities = map[string]identity{}
	found := Inspected{VMs: i.domains, Links: map[int]libvirt.Links{}, Stamps: map[int]string{}, identities: i.identities}
	for at, result := range results {
		i.identities[hosts[at].Name] = result.identity
		maps.Copy(i.domains, result.domains)
		if result.description != nil {
			found.Links[hosts[at].ID] = result.description.Links
			found.Stamps[hosts[at].ID] = result.description.Stamp
		}
	}
	return found
}

func (i *Inspector) inspectHost(ctx context.Context, h Host, vms []VM, cloudHasVMs bool) hostResult {
	hypervisor := i.Reach(h.Name)
	result := hostResult{domains: map[int]Inspection{}, identity: i.identify(ctx, h.Name, hypervisor)}
	var due []VM
	for _, vm := range vms {
		last := i.domains[vm.ID]
		// A doubt is read again each time, so that a repair shows at once.
		isSettled := last.Failure == "" && !last.KeepsLocks && len(unvouched(last.StandIn.Untried, vm)) == 0
		if isSettled && last.of == configurationOf(vm) && clock.Since(ctx, last.at) < i.lifetime {
			result.domains[vm.ID] = last
		} else {
			due = append(due, vm)
		}
	}
	found, err := inspectVMs(ctx, hypervisor, h.Offer, due)
	for _, vm := range due {
		one, runs := found[vm.ID]
		switch {
		case err != nil:
			one.Failure = "keepone can't read its devices on " + h.Name + ": " + core.Truncate(err.Error(), maxDetail)
		case !runs:
			one.Failure = "libvirt on " + h.Name + " does not list it"
		}
		one.of, one.at = configurationOf(vm), clock.Now(ctx)
		result.domains[vm.ID] = one
	}
	if cloudHasVMs && err == nil {
		if description, err := hypervisor.Describe(ctx); err == nil {
			result.description = &description
		}
	}
	return result
}

// configurationOf returns a string that changes when a VM is started, moved or given other devices.
func configurationOf(vm VM) string {
	return fmt.Sprint(vm.HostID, vm.Details.Last().Run.Unix(), vm.Details.Needs)
}

func unvouched(parts []trial.Part, vm VM) []trial.Part {
	return slices.DeleteFunc(slices.Clone(parts), func(p trial.Part) bool { return vm.Details.Needs.Vouches(p.Name) })
}

// reasons returns what certainly keeps a VM down, and what may.
func (i Inspection) reasons(vm VM) (obstacles, doubts []opennebula.Reason) {
	const maxNamed = 3
	if i.KeepsLocks && !vm.Details.Needs.Vouches("nfs") {
		obstacles = because(opennebula.ReasonNFSLocks, "its disks are on NFS version 3, whose server keeps the locks of a dead host", "mount the datastore with NFS version 4 on all hosts")
	}
	if i.Failure != "" {
		return obstacles, because(opennebula.ReasonNotInspected, i.Failure, "if that lasts, check libvirt on the host and the front-end's login there")
	}
	var texts, names []string
	for _, part := range unvouched(i.StandIn.Untried, vm) {
		if !slices.Contains(names, part.Name) {
			names = append(names, part.Name)
			texts = append(texts, core.Truncate(part.String(), maxDetail))
		}
	}
	if len(names) == 0 {
		return obstacles, nil
	}
	return obstacles, because(opennebula.ReasonUnknownPart, "a trial start can't show whether this works on another host: "+strings.Join(texts[:min(len(texts), maxNamed)], ", "),
		fmt.Sprintf("if it does, add %q to KEEPONE_PORTABLE in its template", core.Truncate(strings.Join(names, ", "), maxDetail)))
}
