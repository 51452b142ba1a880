package decide

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// MaxReason limits a message of another program in a reason.
const MaxReason = 160

// Inventory is what one pass knows about OpenNebula and its hosts.
type Inventory struct {
	cloud.Inventory
	MissingLinks protection.MissingLinks
	Trials       trial.ByVM
	Writes       opennebula.Writes
	Now          time.Time // by the clock of this node, which is also OpenNebula's
	At           core.Time // the same moment
	ReadAt       time.Time // when the last details had been read. It may be zero
	Started      time.Time // of the front-end. Operations that began before have lost their driver
	History      []core.Event
	Hosts        []*Host // replaces the offers of cloud.Inventory
	Rules        map[int]oned.Rules
	Tenants      map[int]oned.Tenant // nil if no VM of Details has one
	Replicas     map[int][]int       // see oned.Client.Replicas
	Asked        bool                // the hosts have been queried for their running VMs

	Turned         time.Time // when the front-end's volume was last rolled back, restored or claimed; zero: never
	Unconfirmed    opennebula.Unconfirmed
	Stopped        StoppedSet
	Crashes        CrashSet
	Restarts       map[int]int // within opennebula.RestartWindow, by VM
	NewestRestarts map[int]opennebula.Restart
	Suspects       opennebula.Suspects
	LacksVoter     bool       // a member of keepone's cluster is away
	Order          StartOrder // before this pass. It is nil in a forecast
	// StartsPerHost limits the VMs that start on one host at the same time. With 0 the limit follows from each host's size.
	StartsPerHost int
	Requirements  RequirementResults // may be nil
	// DriversAreBusy means that an operation may be waiting for a free thread of its driver.
	DriversAreBusy bool
	// HostIsReturning means that a host will take VMs in a few seconds.
	HostIsReturning bool
}

// Host is a host of OpenNebula.
type Host struct {
	oned.Offer
	Machine hoststate.Machine // has no name if keepone receives no heartbeats from the host
	// SharesNameOf is the machine whose name fits this host and another one. Neither host counts as that machine.
	SharesNameOf core.NodeName
	removed      bool // OpenNebula has no host with this ID any more
	Response
	NoLogin bool // the front-end can't reach its libvirt over SSH, so OpenNebula's drivers would fail there
	Quiet   QuietPeriod
	// LoginsEndedAt is when keepone last closed the front-end's connections to it.
	LoginsEndedAt time.Time
}

// Response is what a hypervisor has said.
type Response struct {
	AskedAt time.Time
	Domains libvirt.Domains // nil if it has not responded
	Failure string          // why not
}

// IsUp reports whether the host runs. Only OpenNebula knows that about a host without heartbeats.
func (h *Host) IsUp() bool {
	if h.Machine.Name != "" {
		return h.Machine.State == hoststate.Up
	}
	return h.State == oned.HostMonitored || h.State == oned.HostDisabled
}

// IsOff reports whether the host is proven off, or is cut off from Ceph.
func (h *Host) IsOff() bool { return h.Machine.State == hoststate.Off }

// lacks reports whether the host has responded, and has no process for the VM.
func (h *Host) lacks(vm int) bool { return h.Domains != nil && !h.Domains.Has(vm) }

// Wall returns the wall clock at a cluster time. The result is too late if the whole cluster was off since.
func (s *Inventory) Wall(t core.Time) time.Time { return s.Now.Add(-s.At.Sub(t)) }

// Instant returns the time of the pass.
func (s *Inventory) Instant() opennebula.Instant { return opennebula.Instant{At: s.At, Wall: s.Now} }

// EarliestWall is Wall with the time that cluster time has skipped while the whole cluster was off. The result is too
// early if the leader's clock was behind.
func (s *Inventory) EarliestWall(t core.Time) time.Time {
	state := core.State{History: s.History}
	return s.Now.Add(-state.AgeOf(t, s.At, s.Now))
}

// wallOfLastHeartbeat is EarliestWall for the last heartbeat of a lost host. A leader counts back to that from the event about the
// node's silence, and so may arrive before events that are much older, if cluster time has skipped since them.
func (s *Inventory) wallOfLastHeartbeat(lost *Host, heard core.Time) time.Time {
	isSilence := func(e core.Event) bool {
		return e.Kind == core.EventNode && e.Node == lost.Machine.Name && e.At >= heard
	}
	state := core.State{History: s.History[max(slices.IndexFunc(s.History, isSilence), 0):]}
	return s.Now.Add(-state.AgeOf(heard, s.At, s.Now))
}

// Host returns the host with an ID, or a placeholder if OpenNebula has none.
func (s *Inventory) Host(id int) *Host {
	if at := slices.IndexFunc(s.Hosts, func(h *Host) bool { return h.ID == id }); at >= 0 {
		return s.Hosts[at]
	}
	return &Host{Offer: oned.Offer{Host: oned.Host{ID: id, Name: fmt.Sprintf("host %d", id)}}, removed: true}
}

// HostOf returns the host that is the machine, or nil. Hosts without libvirt are left to the host hook.
func (s *Inventory) HostOf(name core.NodeName) *Host {
	if at := slices.IndexFunc(s.Hosts, func(h *Host) bool { return h.Machine.Name == name && h.HasLibvirt() }); at >= 0 {
		return s.Hosts[at]
	}
	return nil
}

// QuietPeriod is a time in which each check has found no process of the front-end for a host.
type QuietPeriod struct {
	Since, Until time.Time // of the first and the last check; zero if the last one found a process
}

func (s *Inventory) nameOf(vm int) string {
	if names := s.NamesOf([]int{vm}); len(names) > 0 {
		return names[0]
	}
	return fmt.Sprint("VM ", vm)
}

// ActiveOn returns the VMs that OpenNebula counts as running on a host, and those that are being migrated away from it.
// The host may be nil.
func (s *Inventory) ActiveOn(h *Host) (vms []int) {
	if h == nil {
		return nil
	}
	for _, vm := range s.VMs {
		isListed := vm.HostID == h.ID && vm.State == oned.StateActive
		if isListed || s.isLeaving(vm.ID, h) {
			vms = append(vms, vm.ID)
		}
	}
	slices.Sort(vms)
	return vms
}

// isLeaving reports whether a VM is being migrated away from a host. OpenNebula lists such a VM on the target, although
// it runs on the source until the very end.
func (s *Inventory) isLeaving(vm int, source *Host) bool {
	d, isRead := s.Details[vm]
	return isRead && vmstate.Of(d).Phase == vmstate.Migrating && vmstate.Previous(d).HostID == source.ID
}

// NamesOf returns the names of the first of some VMs.
func (s *Inventory) NamesOf(vms []int) []string {
	var names []string
	for _, vm := range s.VMs {
		if slices.Contains(vms, vm.ID) {
			names = opennebula.AddName(names, vm.Name)
		}
	}
	return names
}
