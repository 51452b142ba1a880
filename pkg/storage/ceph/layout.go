// Package ceph describes what keepone expects of a Ceph cluster: the capabilities of keepone's user, settings for a
// fast recovery, and a layout in which Ceph responds again after the loss of any node. It only evaluates
// responses that other packages get from Ceph.
package ceph

import (
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Layout is where Ceph's monitors, OSDs and data are.
type Layout struct {
	Monitors []Monitor
	OSDs     []OSD
	Pools    []Pool
	// Settings has the settings of monitors and OSDs in Ceph's configuration database, by name. It
	// does not have those of a ceph.conf.
	Settings map[string]string `json:",omitempty"`
}

// Monitor is a monitor in Ceph's monmap.
type Monitor struct {
	Name     string
	Host     string // host name; empty: Ceph does not know it
	At       []netip.Addr
	InQuorum bool
}

// OSD is an OSD that may have data.
type OSD struct {
	ID   int
	Host string // in the CRUSH map
	At   []netip.Addr
	Up   bool
}

// Pool is a pool, and where its copies are.
type Pool struct {
	Name    string
	Size    int            // wanted copies
	MinSize int            // with fewer copies Ceph delays all writes
	Copies  int            // that the OSDs have room for now
	OnHost  map[string]int // most copies of the same data that a host has, by its name in the CRUSH map
	// LeftNow contains the fewest copies that some data would have without a host, while OSDs are down or data is being moved.
	LeftNow map[string]int `json:",omitempty"`
	// ReadLease is 0 if it follows from Ceph's settings.
	ReadLease time.Duration `json:",omitempty"`
}

// daemons are the monitors and OSDs that run on one node.
type daemons struct {
	monitors []Monitor
	osds     []OSD
}

func (d daemons) none() bool { return len(d.monitors) == 0 && len(d.osds) == 0 }

// running returns the daemons that Ceph would miss.
func (d daemons) running() daemons {
	return daemons{
		monitors: slices.DeleteFunc(slices.Clone(d.monitors), func(m Monitor) bool { return !m.InQuorum }),
		osds:     slices.DeleteFunc(slices.Clone(d.osds), func(o OSD) bool { return !o.Up }),
	}
}

// on returns the daemons on a node. They are found by the node's links, or by its host name if Ceph
// has a network of its own.
func (l Layout) on(node core.NodeSpec) daemons {
	is := func(host string, at []netip.Addr) bool {
		short := core.NodeFromHostName(host)
		matchesHostName := short != "" && short == core.NodeFromHostName(node.HostName)
		if short == node.Name || matchesHostName {
			return true
		}
		return slices.ContainsFunc(at, func(a netip.Addr) bool { return slices.Contains(node.Links, a) })
	}
	var found daemons
	for _, m := range l.Monitors {
		if is(m.Host, m.At) {
			found.monitors = append(found.monitors, m)
		}
	}
	for _, o := range l.OSDs {
		if is(o.Host, o.At) {
			found.osds = append(found.osds, o)
		}
	}
	return found
}

// AreLostWith reports whether a client that knows only some addresses of monitors could not connect without a machine.
// Addresses of another cluster count as monitors that run.
func (l Layout) AreLostWith(addresses []netip.Addr, machine core.NodeSpec) bool {
	isNamed := func(m Monitor) bool {
		return slices.ContainsFunc(m.At, func(at netip.Addr) bool { return slices.Contains(addresses, at) })
	}
	if !slices.ContainsFunc(l.Monitors, isNamed) {
		isElsewhere := func(at netip.Addr) bool { return !slices.Contains(machine.Links, at) }
		return len(addresses) > 0 && !slices.ContainsFunc(addresses, isElsewhere)
	}
	lost := l.on(machine).monitors
	return !slices.ContainsFunc(l.Monitors, func(m Monitor) bool {
		return isNamed(m) && m.InQuorum && !slices.ContainsFunc(lost, func(other Monitor) bool { return other.Name == m.Name })
	})
}

// CountOn returns the number of monitors and of OSDs on a machine, whether they run or not.
func (l Layout) CountOn(machine core.NodeSpec) (monitors, osds int) {
	there := l.on(machine)
	return len(there.monitors), len(there.osds)
}

// AddressesOn returns the addresses of the daemons on a machine.
func (l Layout) AddressesOn(machine core.NodeSpec) []netip.Addr {
	if at, err := netip.ParseAddr(machine.HostName); err == nil {
		machine.Links = append(slices.Clone(machine.Links), at.Unmap())
	}
	var all []netip.Addr
	there := l.on(machine)
	for _, m := range there.monitors {
		all = append(all, m.At...)
	}
	for _, o := range there.osds {
		all = append(all, o.At...)
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// UsesNodes reports whether a monitor or an OSD runs on one of the nodes. If none does, the loss of a
// node does not interrupt Ceph.
func (l Layout) UsesNodes(nodes []core.NodeSpec) bool {
	return slices.ContainsFunc(nodes, func(node core.NodeSpec) bool { return !l.on(node).none() })
}

// hosts returns the names of all hosts with an OSD that is up.
func (l Layout) hosts() []string {
	var names []string
	for _, o := range l.OSDs {
		if o.Up && !slices.Contains(names, o.Host) {
			names = append(names, o.Host)
		}
	}
	slices.Sort(names)
	return names
}

// either joins names for a sentence: "n1, n2 or n3".
func either(names []string) string { return phrase.Enumerate(names, "or") }

// all joins names for a sentence: "n1, n2 and n3".
func all(names []string) string { return phrase.Enumerate(names, "and") }
