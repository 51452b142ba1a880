package opennebula

import (
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// This file contains what the holder of a front-end has read from the hosts. It is stored, because it is needed when a host
// does not respond any more, and by the next holder.

// VMWrites has a row for each front-end.
var VMWrites = table.Table[Writes]{Name: "vm-writes"}

// Writes contains where each VM writes according to libvirt, at its last inspection. All lists are sorted.
type Writes struct {
	// OnlyCeph lists the VMs that write to nothing but the RBD images of their templates.
	OnlyCeph []int `json:",omitempty"`
	// Outside lists the other VMs, by the name of a part through which they may write elsewhere.
	Outside map[string][]int `json:",omitempty"`

	// MayBeOutdated means that a holder of an older version, which does not update the row, may have run the front-end.
	MayBeOutdated bool `json:"-"`
}

// WritesOf returns the row of a front-end.
func WritesOf(s *core.State, service core.ServiceName) Writes {
	row, _ := VMWrites.Get(s, string(service))
	row.Value.MayBeOutdated = s.Level < core.LevelSafeDefaults
	return row.Value
}

// Of returns the part through which a VM may write outside of Ceph, or "". isKnown is false if the VM was never inspected.
func (w Writes) Of(vm int) (part string, isKnown bool) {
	for part, vms := range w.Outside {
		if _, found := slices.BinarySearch(vms, vm); found {
			return part, true
		}
	}
	_, isKnown = slices.BinarySearch(w.OnlyCeph, vm)
	return "", isKnown
}

// ForeignHosts has a row for each front-end with such a host.
var ForeignHosts = table.Table[Foreign]{Name: "foreign-hosts"}

// Foreign contains the hosts of OpenNebula whose name fits a machine of the cluster document, although a login there reaches
// another machine. The key is the host's name.
type Foreign map[string]core.NodeName

// ForeignOf returns the foreign hosts of all front-ends.
func ForeignOf(s *core.State) Foreign {
	all := Foreign{}
	for _, row := range ForeignHosts.All(s) {
		maps.Copy(all, row.Value)
	}
	return all
}

// MachineOf returns the node or standalone host that OpenNebula knows by this name. Unlike core.Spec.MachineOf it rules out a
// foreign host, which the proof of that machine says nothing about (I3).
func MachineOf(s *core.State, hostName string) (core.NodeName, bool) {
	machine, isListed := s.Spec.MachineOf(hostName)
	if !isListed || ForeignOf(s)[hostName] == machine {
		return "", false
	}
	return machine, true
}
