package ceph

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// EssentialMachine is a machine without which Ceph accepts no writes.
type EssentialMachine struct {
	Name   string
	Reason string // as Recovery.Never
}

// EssentialBesides returns the machines other than the given ones that Ceph can't do without. An example is the machine of a
// front-end that has the only monitor.
func (s Survey) EssentialBesides(known []core.NodeSpec) []EssentialMachine {
	var list []EssentialMachine
	for _, machine := range s.Layout.machinesBesides(known) {
		if reason := s.Recovery(machine).Never; reason != "" {
			list = append(list, EssentialMachine{string(machine.Name), reason})
		}
	}
	return list
}

// machinesBesides returns the machines of the daemons that run on none of the given ones. Daemons are on the same machine
// if they have a host name or an address in common.
func (l Layout) machinesBesides(known []core.NodeSpec) []core.NodeSpec {
	var machines []core.NodeSpec
	add := func(daemon Layout, host, fallback string, at []netip.Addr) {
		runsOn := func(machine core.NodeSpec) bool { return !daemon.on(machine).none() }
		if slices.ContainsFunc(known, runsOn) {
			return
		}
		if i := slices.IndexFunc(machines, runsOn); i >= 0 {
			machines[i].Links = append(machines[i].Links, at...)
			return
		}
		machines = append(machines, core.NodeSpec{Name: cmp.Or(core.NodeFromHostName(host), core.NodeName(fallback)), Links: slices.Clone(at)})
	}
	for _, o := range l.OSDs {
		add(Layout{OSDs: []OSD{o}}, o.Host, "the machine of an OSD", o.At)
	}
	for _, m := range l.Monitors {
		add(Layout{Monitors: []Monitor{m}}, m.Host, "the machine of mon."+m.Name, m.At)
	}
	return machines
}
