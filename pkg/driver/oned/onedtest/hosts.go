package onedtest

import (
	"maps"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// Host is a host in the database.
type Host struct {
	ID     int
	Name   string
	Driver string
	Memory int64     // KiB
	DataAt time.Time // of its newest monitoring data
	// AlsoCounts lists VMs that have another host already.
	AlsoCounts []int
	HostRecord
}

// HostRecord is what commands change about a host.
type HostRecord struct {
	State      oned.HostState
	NoCapacity bool              // it was set offline, and has not reported its size since
	Marks      map[string]string // keepone's attributes in its template
}

// keepone's attributes in the template of a host.
const (
	MarkLost         = "KEEPONE_LOST"
	MarkDrained      = "KEEPONE_DRAINED"
	MarkHeld         = "KEEPONE_HELD"
	MarkAgentRestart = "KEEPONE_AGENT_RESTART"
)

// NewHost returns a KVM host that is monitored.
func NewHost(id int, name string) Host {
	return Host{ID: id, Name: name, Driver: "kvm", HostRecord: HostRecord{State: oned.HostMonitored, Marks: map[string]string{}}}
}

// HasMark reports whether an attribute is set.
func (r HostRecord) HasMark(name string) bool { return r.Marks[name] != "" }

// Clone returns a copy that shares nothing.
func (r HostRecord) Clone() HostRecord {
	r.Marks = maps.Clone(r.Marks)
	return r
}

// SetHost carries out one.host.status.
func (c *Cloud) SetHost(h *Host, status oned.HostStatus) {
	was := h.State
	c.Observer.HostUpdated(h)
	switch {
	case status == oned.OfflineHost:
		h.NoCapacity = true
		c.setState(h, oned.HostOffline)
		return
	case status == oned.DisableHost:
		c.setState(h, oned.HostDisabled)
	case was == oned.HostDisabled && !h.NoCapacity:
		c.setState(h, oned.HostMonitored) // whether an agent runs or not
	default:
		c.setState(h, oned.HostInit)
	}
	if was == oned.HostOffline {
		c.World.StartAgent(h)
	}
}

func (c *Cloud) setState(h *Host, state oned.HostState) {
	if h.State != state {
		h.State = state
		c.Observer.HostStateChanged(h)
	}
}

// Mark carries out one.host.update.
func (c *Cloud) Mark(h *Host, name, value string) {
	c.Observer.Marking(h, name, value)
	h.Marks[name] = value
	c.Observer.HostUpdated(h)
}

// ReportedSize handles the one report of a host that sets its state.
func (c *Cloud) ReportedSize(h *Host) {
	h.NoCapacity = false
	if h.State != oned.HostDisabled {
		c.setState(h, oned.HostMonitored)
	}
}

// MonitoringFails handles a monitoring agent that can't be started.
func (c *Cloud) MonitoringFails(h *Host) {
	if h.State != oned.HostDisabled {
		c.setState(h, oned.HostError)
	}
	for _, vm := range c.VMs {
		if vm.Last().HostID == h.ID && vm.LCM == oned.LCMRunning {
			vm.Set(oned.LCMUnknown)
		}
	}
}
