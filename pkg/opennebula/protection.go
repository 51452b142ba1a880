package opennebula

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// This file contains the types that say whether each VM would restart after the loss of its host. Package
// protection computes them, and docs/reference/vm-protection.md explains them.

// MethodProtection returns the protection of all VMs and hosts: ProtectionRequest → []ProtectionReport.
const MethodProtection = "opennebula-protection"

const (
	// ProtectionInterval is the longest time between two readings of OpenNebula.
	ProtectionInterval = 4 * time.Minute
	// ProtectionTimeout is the timeout of one reading. 5,000 VMs take some seconds.
	ProtectionTimeout = 90 * time.Second
)

// ProtectionRequest selects what MethodProtection returns.
type ProtectionRequest struct {
	Service   core.ServiceName `json:",omitempty"` // empty: every front-end
	OnlyHosts bool             `json:",omitempty"`
	// Watches marks a caller that repeats its request every few seconds. It gets an older reading if a new one would be
	// expensive, or would delay a restart of VMs.
	Watches bool `json:",omitempty"`
	// Patience is how long the caller waits for a new reading. It then gets the last one with its age, see also
	// ProtectionReport.WithoutVerdicts. 0: until the new one is there.
	Patience time.Duration `json:",omitempty"`
	// Has identifies the readings that the caller has already. Their lists are omitted.
	Has *Readings `json:",omitempty"` // a pointer keeps the struct comparable
}

// Readings contains the ProtectionReport.At of each front-end.
type Readings map[core.ServiceName]core.Time

// Contains reports whether the reading of a front-end at some time is among the readings. r may be nil.
func (r *Readings) Contains(service core.ServiceName, at core.Time) bool {
	return r != nil && at != 0 && (*r)[service] == at
}

// ProtectionReport is the result of one reading of a front-end. It has no verdicts if Summary.Unknown is set.
type ProtectionReport struct {
	Summary ProtectionSummary
	Hosts   []HostProtection
	VMs     []VMProtection // sorted by ID

	At        core.Time `json:",omitempty"` // when the reading began
	Basis     string    `json:",omitempty"` // ProtectionBasis at that time
	ViewBasis string    `json:",omitempty"` // ViewBasis of the facts that it has used. An older holder sends none
	Lacking   Lacking   `json:",omitzero"`
	Unchanged bool      `json:",omitempty"` // see ProtectionRequest.Has
}

// WithoutVerdicts returns what is left of a report that a change of the cluster has outdated: the hosts and VMs as OpenNebula has
// listed them.
func (r ProtectionReport) WithoutVerdicts() ProtectionReport {
	age := r.Summary.Age
	why := fmt.Sprintf("the cluster has changed since OpenNebula was read %s ago. keepone is reading it again, and `--wait` waits for that", terminal.Duration(age))
	r.Summary = UnknownProtection(core.ServiceName(r.Summary.Service), why)
	r.Summary.Age = age
	r.Lacking = Lacking{}
	r.VMs = slices.Clone(r.VMs)
	for i := range r.VMs {
		vm := &r.VMs[i]
		if vm.Protection != ProtectionExcluded && vm.Protection != ProtectionNotRunning {
			vm.Protection = ProtectionUnknown
		}
		vm.Target = ""
		vm.UnpluggedTarget = ""
		vm.Reasons = []Reason{}
	}
	r.Hosts = slices.Clone(r.Hosts)
	for i := range r.Hosts {
		h := &r.Hosts[i]
		h.VMs = ProtectionCounts{Unknown: h.VMs.Wanted(), Excluded: h.VMs.Excluded}
		h.Fencing = []FenceMethod{}
		h.WithoutRoom = 0
		h.Reasons = []Reason{}
	}
	return r
}

// Protection says after which failures of its host a VM would restart.
type Protection string

// The values of Protection.
const (
	ProtectionFull        Protection = "protected"
	ProtectionBMCOnly     Protection = "bmc-only"     // not after a pulled plug
	ProtectionStorageOnly Protection = "storage-only" // not while its host shows a sign of life
	ProtectionNone        Protection = "unprotected"
	ProtectionUnknown     Protection = "unknown"
	ProtectionExcluded    Protection = "excluded" // by KEEPONE_RESTART = no
	ProtectionNotRunning  Protection = "not-running"
)

// IsLacking reports whether the VM should be protected, and is not known to be protected in both cases.
func (p Protection) IsLacking() bool {
	return p != ProtectionFull && p != ProtectionExcluded && p != ProtectionNotRunning
}

// VMProtection is the prediction for one VM.
type VMProtection struct {
	Service string `json:"service"`
	ID      int    `json:"id"`
	Name    string `json:"name"`  // chosen by its owner, and cut to 128 bytes
	Host    string `json:"host"`  // in OpenNebula, or empty
	State   string `json:"state"` // as "onevm show" prints it
	// what keepone can say about it now: "running", "restarting", "down", "may-be-down", "shut-down", "off" or "not-known"
	Condition VMCondition `json:"condition"`
	Now       VMNow       `json:"-"`        // UpdateVMs sets it. Until then Condition follows from State alone
	Priority  int         `json:"priority"` // its "KEEPONE_PRIORITY"
	// "protected", "bmc-only", "storage-only", "unprotected", "unknown", "excluded" or "not-running"
	Protection Protection `json:"protection"`
	// the host on which it would restart after a fence device has proven its host off, or empty
	Target string `json:"target"`
	// the host on which it would restart after a pulled plug, or empty
	UnpluggedTarget string   `json:"unpluggedTarget"`
	Reasons         []Reason `json:"reasons"` // why it lacks protection, the most important one first
}

// HostProtection is the prediction for one KVM host.
type HostProtection struct {
	Service string `json:"service"`
	ID      int    `json:"id"`
	Name    string `json:"name"`    // in OpenNebula
	Machine string `json:"machine"` // its name in the cluster document, or empty
	State   string `json:"state"`   // in OpenNebula: "on", "init", "error", "disabled" or "offline"
	// what sends its heartbeats: "node", "guard" or "none"
	Heartbeats HeartbeatSource `json:"heartbeats"`
	Lost       bool            `json:"lost"` // it is silent, off, or cut off from Ceph now
	// the ways to fence it that work now: "bmc" (also Redfish or a hypervisor), "pdu" and "storage"
	Fencing    []FenceMethod    `json:"fencing"`
	VMs        ProtectionCounts `json:"vms"`
	FreeMemory int64            `json:"freeMemoryBytes"` // that OpenNebula has not allocated
	Memory     int64            `json:"memoryBytes"`     // that OpenNebula may allocate in total. 0: not known
	// number of its VMs that could move, but for which no other host is available or has the capacity
	WithoutRoom int      `json:"withoutRoom"`
	Reasons     []Reason `json:"reasons"` // those that concern the host as a whole
}

// HeartbeatSource is what tells keepone that a host is up.
type HeartbeatSource string

// The values of HeartbeatSource.
const (
	HeartbeatsOfNode  HeartbeatSource = "node"
	HeartbeatsOfGuard HeartbeatSource = "guard"
	HeartbeatsNone    HeartbeatSource = "none"
)

// FenceMethod is a way to make sure that the VMs of a host do not write any more.
type FenceMethod string

// The values of FenceMethod.
const (
	FenceByBMC     FenceMethod = "bmc"
	FenceByPDU     FenceMethod = "pdu"
	FenceByStorage FenceMethod = "storage"
)

// Reason is one cause of missing protection.
type Reason struct {
	Kind   ReasonKind `json:"kind"`   // see [the list](vm-protection.md#why-a-vm-is-not-protected)
	Text   string     `json:"text"`   // for people
	Advice string     `json:"advice"` // what to do, or empty
}

// ProtectionCounts contains the number of running VMs for each Protection.
type ProtectionCounts struct {
	Protected   int `json:"protected"`
	BMCOnly     int `json:"bmcOnly"`
	StorageOnly int `json:"storageOnly"`
	Unprotected int `json:"unprotected"`
	Unknown     int `json:"unknown"`
	Excluded    int `json:"excluded"`
}

// Add counts one VM.
func (c *ProtectionCounts) Add(p Protection) {
	switch p {
	case ProtectionFull:
		c.Protected++
	case ProtectionBMCOnly:
		c.BMCOnly++
	case ProtectionStorageOnly:
		c.StorageOnly++
	case ProtectionNone:
		c.Unprotected++
	case ProtectionUnknown:
		c.Unknown++
	case ProtectionExcluded:
		c.Excluded++
	case ProtectionNotRunning:
	}
}

// Wanted returns the number of VMs that should be protected.
func (c ProtectionCounts) Wanted() int {
	return c.Protected + c.BMCOnly + c.StorageOnly + c.Unprotected + c.Unknown
}

// ProtectionSummary sums up the protection of the VMs of one front-end.
type ProtectionSummary struct {
	Service string           `json:"service"`
	Unknown string           `json:"unknown"`    // why there is no current result, or empty. If it is set, all numbers are 0
	Age     float64          `json:"ageSeconds"` // since OpenNebula was read
	VMs     ProtectionCounts `json:"vms"`        // number of running VMs with each protection
	// number of VMs that lack protection, and would cause a notification if that lasted
	AtRisk int `json:"atRisk"`
	// number of hosts whose loss would stop the front-end, or leave VMs down that are not tied to their host
	CriticalHosts int      `json:"criticalHosts"`
	CriticalNames []string `json:"criticalNames"` // of the first four

	lacking Lacking
}

// UnknownProtection returns the summary of a front-end without a current result.
func UnknownProtection(service core.ServiceName, why string) ProtectionSummary {
	const maxWhy = 300
	return ProtectionSummary{Service: string(service), Unknown: core.Truncate(why, maxWhy), CriticalNames: []string{}}
}
