package protection

import (
	"cmp"
	"context"
	"fmt"
	"maps"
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
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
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
	Mounts(ctx context.Context, files []string) (map[string]libvirt.Mount, error)
	Links(context.Context) (libvirt.Links, error)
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
	Unknown []oned.Part
	// WritesOutside names a part through which it may write outside of Ceph, or is empty.
	WritesOutside string
	KeepsLocks    bool   // an NFS server would keep the locks of the dead host on its disks
	Failure       string // why it could not be inspected

	of string // the configuration that was inspected
	at time.Time
}

// Inspected is the result of Inspect, by the IDs of VMs and hosts.
type Inspected struct {
	VMs   map[int]Inspection
	Links map[int]libvirt.Links

	identities map[string]identity // by the name of the host
}

// hostResult is what one host has responded.
type hostResult struct {
	domains  map[int]Inspection
	links    *libvirt.Links // nil if they were not read
	identity identity
}

// Inspect reads each host that is up. It reads their links only if some VM has a network.
func (i *Inspector) Inspect(ctx context.Context, f Forecast) Inspected {
	ctx, cancel := clock.WithTimeout(ctx, inspectionTimeout)
	defer cancel()
	onHost := map[int][]VM{}
	hasNetworks := false
	for _, vm := range f.VMs {
		if vm.State == oned.StateActive && !vm.NoRestart {
			onHost[vm.HostID] = append(onHost[vm.HostID], vm)
			hasNetworks = hasNetworks || len(vm.Details.Needs.NICs) > 0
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
				results[at] = i.inspectHost(ctx, hosts[at], onHost[hosts[at].ID], hasNetworks)
			}
		})
	}
	workers.Wait()
	i.domains = map[int]Inspection{}
	i.identities = map[string]identity{}
	links := map[int]libvirt.Links{}
	for at, result := range results {
		i.identities[hosts[at].Name] = result.identity
		maps.Copy(i.domains, result.domains)
		if result.links != nil {
			links[hosts[at].ID] = *result.links
		}
	}
	return Inspected{VMs: i.domains, Links: links, identities: i.identities}
}

func (i *Inspector) inspectHost(ctx context.Context, h Host, vms []VM, readsLinks bool) hostResult {
	hypervisor := i.Reach(h.Name)
	result := hostResult{domains: map[int]Inspection{}, identity: i.identify(ctx, h.Name, hypervisor)}
	var due []VM
	for _, vm := range vms {
		last := i.domains[vm.ID]
		// A doubt is read again each time, so that a repair shows at once.
		isSettled := last.Failure == "" && !last.KeepsLocks && len(unvouched(last.Unknown, vm)) == 0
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
	if readsLinks && err == nil {
		if links, err := hypervisor.Links(ctx); err == nil {
			result.links = &links
		}
	}
	return result
}

// configurationOf returns a string that changes when a VM is started, moved or given other devices.
func configurationOf(vm VM) string {
	return fmt.Sprint(vm.HostID, vm.Details.Last().Run.Unix(), vm.Details.Needs)
}

func unvouched(parts []oned.Part, vm VM) []oned.Part {
	return slices.DeleteFunc(slices.Clone(parts), func(p oned.Part) bool { return vm.Details.Needs.Vouches(p.Name) })
}

// inspectVMs returns the result for each of the VMs that runs on a host.
func inspectVMs(ctx context.Context, hypervisor Hypervisor, host oned.Offer, vms []VM) (map[int]Inspection, error) {
	var ids []int
	for _, vm := range vms {
		ids = append(ids, vm.ID)
	}
	dumps, err := hypervisor.Dump(ctx, ids)
	if err != nil {
		return nil, err
	}
	domains := map[int]oned.Domain{}
	var files []string
	for _, vm := range vms {
		if dumps[vm.ID] == "" {
			continue
		}
		if domains[vm.ID], err = vm.Details.ReadDomain(vm.ID, dumps[vm.ID]); err != nil {
			return nil, err
		}
		if domain := domains[vm.ID]; vmstate.NeedsCopy(*vm.Details, host) { // keepone puts that file on the new host
			domain.Files = slices.DeleteFunc(domain.Files, func(file string) bool { return file == domain.Variables })
			domains[vm.ID] = domain
		}
		files = append(files, domains[vm.ID].Files...)
	}
	mounts, err := hypervisor.Mounts(ctx, files)
	found := map[int]Inspection{}
	for vm, domain := range domains {
		one := Inspection{Unknown: domain.Unknown, WritesOutside: domain.WritesOutside}
		if slices.Contains(domain.Files, domain.Variables) { // they are not known to be on its host alone
			one.WritesOutside = cmp.Or(one.WritesOutside, "nvram")
		}
		for _, file := range domain.Files {
			one.addFile(file, mounts[file])
		}
		found[vm] = one
	}
	return found, err
}

// sharedFileSystems let another host open a file once its writer is dead.
var sharedFileSystems = []string{libvirt.BlockDevice, "ceph", "fuse.ceph-fuse", "fuse.glusterfs", "gfs2", "ocfs2"}

func (i *Inspection) addFile(file string, mount libvirt.Mount) {
	isNFS := mount.Type == "nfs" || mount.Type == "nfs4"
	hasLocalLocks := slices.ContainsFunc(mount.Options, func(option string) bool {
		return option == "nolock" || option == "local_lock=all" || option == "local_lock=posix"
	})
	switch {
	case slices.Contains(sharedFileSystems, mount.Type), isNFS && hasLocalLocks:
	case mount.Type == "nfs": // version 3 has no lease
		i.KeepsLocks = true
	case isNFS: // the locks expire with the dead host's lease, and the restart keeps trying until then
	default:
		i.Unknown = append(i.Unknown, oned.Part{Name: "file", Detail: file + " on " + cmp.Or(mount.Type, "an unknown file system")})
	}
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
	for _, part := range unvouched(i.Unknown, vm) {
		if !slices.Contains(names, part.Name) {
			names = append(names, part.Name)
			texts = append(texts, core.Truncate(part.String(), maxDetail))
		}
	}
	if len(names) == 0 {
		return obstacles, nil
	}
	return obstacles, because(opennebula.ReasonUnknownPart, "keepone can't tell whether this works on another host: "+strings.Join(texts[:min(len(texts), maxNamed)], ", "),
		fmt.Sprintf("if it does, add %q to KEEPONE_PORTABLE in its template", core.Truncate(strings.Join(names, ", "), maxDetail)))
}
