package opennebula

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// A storage fence puts the addresses of a silent host on Ceph's blocklist, so that its VMs can start elsewhere although no
// fence device responds. docs/dev/decisions/0040-storage-fence.md describes the design.

var (
	// CephAddresses contains a row for each node, and each standalone host with a guard, by its name.
	CephAddresses = table.Table[HostAddresses]{Name: "ceph-addresses"}
	// StorageFences contains the newest storage fence of each node and host, by its name. A row outlives its service and its
	// machine, because the blocklist entries do.
	StorageFences = table.Table[StorageFence]{Name: core.TableStorageFences}
)

// HostAddresses is the result of the last check whether a storage fence would work for a machine.
type HostAddresses struct {
	Boot      core.BootID  // during which the check was made
	Addresses []netip.Addr `json:",omitempty"` // of its clients as Ceph sees them, sorted
	// Obstacle is set if the check has found that a storage fence would not work.
	Obstacle FenceObstacle `json:",omitzero"`
	// Mismatch is the result of the last comparison of the machine's VMs with their clients in Ceph, in any boot.
	Mismatch FenceObstacle `json:",omitzero"`
	// Observers have watched a disk without a lock beside the VM's own client, as rbd-mirror or a backup server does.
	Observers []netip.Addr `json:",omitempty"`
}

// StorageFence is the state of one storage fence.
type StorageFence struct {
	Service   core.ServiceName // whose holder has begun it
	Step      FenceStep
	Addresses []netip.Addr
	Heard     core.Time // the machine's last heartbeat
	Began     core.Time
	Proven    core.Time `json:",omitempty"` // when all OSDs had the entries; 0: not known to have happened
	Released  core.Time `json:",omitempty"` // when the entries were removed
	// VMs lists the VMs that may start elsewhere, sorted. All their writable disks were found in keepone's Ceph cluster.
	VMs []int `json:",omitempty"`
	// Foreign lists the VMs with an RBD image that was not found there. It includes Missed, which an older holder does not read.
	Foreign []int `json:",omitempty"`
	// Missed lists the VMs whose old copies may reach Ceph from an address that is not blocked.
	Missed []int `json:",omitempty"`
	// LeftRunning lists the VMs that had lost their disks, and that the release has not destroyed because they have a TPM.
	LeftRunning []int `json:",omitempty"`
	// Failure is why the last attempt to release the machine has failed.
	Failure string `json:",omitempty"`
}

// FenceStep is a state of a StorageFence. Each step is committed before its first effect.
type FenceStep string

// The steps, in their order. A machine that falls silent again returns to FenceBlocking.
const (
	FenceBlocking   FenceStep = "blocking"   // the entries are being added
	FenceBlocked    FenceStep = "blocked"    // the only step in which VMs start elsewhere
	FenceCleaning   FenceStep = "cleaning"   // the machine is back, and its old copies are being destroyed
	FenceUnblocking FenceStep = "unblocking" // no old copy is left, and the entries are being removed
	FenceReleased   FenceStep = "released"
)

// IsActive reports whether the machine's addresses may be on the blocklist.
func (f StorageFence) IsActive() bool { return f.Step != "" && f.Step != FenceReleased }

// IsProven reports whether the OSDs have had the entries, and the release has not begun. Such a fence returns to
// FenceBlocking for a moment when VMs are added.
func (f StorageFence) IsProven() bool {
	return f.Proven != 0 && (f.Step == FenceBlocked || f.Step == FenceBlocking)
}

// AddressList returns the blocked addresses, separated by commas.
func (f StorageFence) AddressList() string { return strings.Join(f.addressTexts(), ", ") }

func (f StorageFence) addressTexts() []string {
	texts := []string{}
	for _, address := range f.Addresses {
		texts = append(texts, address.String())
	}
	return texts
}

// Covers reports whether the VM's old copy can't write.
func (f StorageFence) Covers(vm int) bool {
	_, isListed := slices.BinarySearch(f.VMs, vm)
	return isListed && f.Step == FenceBlocked
}

// StorageFenceOf returns the newest storage fence of a machine, or the zero value.
func StorageFenceOf(s *core.State, machine core.NodeName) StorageFence {
	row, _ := StorageFences.Get(s, string(machine))
	return row.Value
}

// FenceObstacle is why a machine can't get a storage fence. The zero value means that it can.
type FenceObstacle struct {
	Kind   FenceObstacleKind
	Detail string `json:",omitempty"` // see each kind
}

// FenceObstacleKind is the cause of a FenceObstacle.
type FenceObstacleKind string

// The causes that are known in advance.
const (
	FenceDisabled       FenceObstacleKind = "disabled"
	FenceNeedsSetup     FenceObstacleKind = "needs-setup"
	FenceNoDatastore    FenceObstacleKind = "no-datastore"
	FenceUnchecked      FenceObstacleKind = "unchecked"       // Detail: the failure of the check, if any
	FenceNoPermission   FenceObstacleKind = "no-permission"   // Detail: Ceph's refusal
	FenceSharedAddress  FenceObstacleKind = "shared-address"  // Detail: the address and the other machine
	FenceUnknownAddress FenceObstacleKind = "unknown-address" // Detail: the client and its image
	FenceOtherCluster   FenceObstacleKind = "other-cluster"   // Detail: an image
)

// The causes that show only when the machine is silent.
const (
	FenceSignOfLife     FenceObstacleKind = "sign-of-life"    // Detail: the sign
	FenceDeviceResponds FenceObstacleKind = "device-responds" // Detail: the node that reaches it
	FenceFailed         FenceObstacleKind = "failed"          // Detail: the error
	FenceWithheld       FenceObstacleKind = "withheld"        // Detail: the reason of the gate
)

// ObstacleOfVerdict returns the gate's verdict on a storage fence as an obstacle.
func ObstacleOfVerdict(v core.Verdict) FenceObstacle {
	switch {
	case v.Allows():
		return FenceObstacle{}
	case v.Rule == core.RuleAlive, v.Rule == core.RuleVMsWork:
		return FenceObstacle{Kind: FenceSignOfLife, Detail: v.Reason}
	}
	return FenceObstacle{Kind: FenceWithheld, Detail: v.Reason}
}

// MayPass reports whether a disturbance of the network can cause the obstacle.
func (o FenceObstacle) MayPass() bool {
	return slices.Contains([]FenceObstacleKind{FenceUnchecked, FenceSignOfLife, FenceDeviceResponds, FenceFailed, FenceWithheld}, o.Kind)
}

// Exists reports whether there is an obstacle.
func (o FenceObstacle) Exists() bool { return o.Kind != "" }

// Text returns the cause as a clause about the machine, which can follow "because".
func (o FenceObstacle) Text() string {
	switch o.Kind {
	case FenceDisabled:
		return "storage_fence is false in the cluster document"
	case FenceNeedsSetup:
		return "the storage fence has not been enabled yet"
	case FenceNoDatastore:
		return "OpenNebula had no datastore on Ceph at the last setup"
	case FenceUnchecked:
		if o.Detail == "" {
			return "its addresses in Ceph are not known yet"
		}
		return "its addresses in Ceph are not known: " + o.Detail
	case FenceSharedAddress:
		return "it shares the address " + o.Detail
	case FenceUnknownAddress:
		return "a Ceph client of its VMs has an unknown address: " + o.Detail
	case FenceOtherCluster:
		return "its VMs do not use " + o.Detail + " in keepone's Ceph cluster"
	case FenceDeviceResponds:
		return o.Detail + " reaches its fence device"
	case FenceNoPermission, FenceSignOfLife, FenceFailed, FenceWithheld:
	}
	return o.Detail
}

// Advice returns what an operator can do about the obstacle, or "".
func (o FenceObstacle) Advice(service core.ServiceName) string {
	switch o.Kind {
	case FenceNeedsSetup, FenceNoDatastore:
		return fmt.Sprintf("run `keepone opennebula setup %s`", service)
	case FenceNoPermission:
		return "run the script that `keepone ceph setup` prints"
	case FenceSharedAddress, FenceUnknownAddress:
		return "let each host reach Ceph from an address of its own, without NAT"
	case FenceOtherCluster:
		return "add a switched PDU as a second fence device"
	case FenceDisabled, FenceUnchecked, FenceSignOfLife, FenceDeviceResponds, FenceFailed, FenceWithheld:
	}
	return ""
}

// ServiceFenceObstacle returns why no host of a front-end can get a storage fence.
func ServiceFenceObstacle(s *core.State, service core.ServiceName) FenceObstacle {
	setup, restarts := Restarts(s, service)
	switch spec := s.Spec.Service(service); {
	case spec != nil && spec.Guests.NoStorageFence:
		return FenceObstacle{Kind: FenceDisabled}
	case !restarts || !setup.StorageFence:
		return FenceObstacle{Kind: FenceNeedsSetup}
	case len(setup.Pools) == 0:
		return FenceObstacle{Kind: FenceNoDatastore}
	}
	return FenceObstacle{}
}

// FenceObstacles returns for each node and host why it could not get a storage fence if it were unplugged now.
func FenceObstacles(s *core.State, service core.ServiceName) map[core.NodeName]FenceObstacle {
	ofService := ServiceFenceObstacle(s, service)
	rows, owners := CephAddresses.All(s), AddressOwners(s)
	all := map[core.NodeName]FenceObstacle{}
	for _, m := range s.Spec.Machines() {
		row, isChecked := rows[string(m.Name)]
		switch {
		case ofService.Exists():
			all[m.Name] = ofService
		case !isChecked || row.Value.Boot != BootOf(s, m.Name): // I3: another boot may have other addresses
			all[m.Name] = FenceObstacle{Kind: FenceUnchecked}
		default:
			all[m.Name] = cmp.Or(sharedAddress(m.Name, row.Value.Addresses, owners), row.Value.Obstacle)
		}
	}
	return all
}

// sharedAddress returns an obstacle if a fence of the addresses would also cut off another machine.
func sharedAddress(machine core.NodeName, addresses []netip.Addr, owners map[netip.Addr][]core.NodeName) FenceObstacle {
	for _, address := range addresses {
		for _, other := range owners[address] {
			if other != machine {
				return FenceObstacle{Kind: FenceSharedAddress, Detail: fmt.Sprintf("%s with %s", address, other)}
			}
		}
	}
	return FenceObstacle{}
}

// AddressOwners returns the nodes and hosts that use each address, as a link or towards Ceph.
func AddressOwners(s *core.State) map[netip.Addr][]core.NodeName {
	owners := map[netip.Addr][]core.NodeName{}
	for _, node := range s.Spec.Nodes {
		for _, link := range node.Links {
			owners[link] = append(owners[link], node.Name)
		}
	}
	rows := CephAddresses.All(s)
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		for _, address := range rows[key].Value.Addresses {
			owners[address] = append(owners[address], core.NodeName(key))
		}
	}
	return owners
}

// CephAddressesOf returns the addresses from which the current boot of a machine reaches Ceph, or nil.
func CephAddressesOf(s *core.State, machine core.NodeName) []netip.Addr {
	row, _ := CephAddresses.Get(s, string(machine))
	isCurrent := row.Value.Boot == BootOf(s, machine) && row.Value.Obstacle.Kind != FenceUnchecked
	if !isCurrent || sharedAddress(machine, row.Value.Addresses, AddressOwners(s)).Exists() {
		return nil
	}
	return row.Value.Addresses
}

// BootOf returns the newest known boot of a node or of a host with a guard, and otherwise "".
func BootOf(s *core.State, machine core.NodeName) core.BootID {
	if node, isMember := s.Nodes[machine]; isMember {
		return node.BootID
	}
	guard, _ := Guards.Get(s, string(machine))
	return guard.Value.Boot
}

// ReassignedAddresses returns the addresses of a machine's newest storage fence that another machine has got since, each with
// that machine.
func ReassignedAddresses(s *core.State, machine core.NodeName) map[netip.Addr]core.NodeName {
	reassigned := map[netip.Addr]core.NodeName{}
	owners := AddressOwners(s)
	for _, address := range StorageFenceOf(s, machine).Addresses {
		for _, owner := range owners[address] {
			if owner != machine {
				reassigned[address] = owner
			}
		}
	}
	return reassigned
}
