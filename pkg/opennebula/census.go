package opennebula

import (
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// Censuses contains a row for each front-end. Its holder writes it, so that every node knows the VMs of a lost host, also while
// the front-end is down. No decision depends on it.
var Censuses = table.Table[Census]{Name: "vm-census"}

// Census lists the hosts with VMs that are meant to run, by name.
type Census []CensusHost

// CensusHost lists the VMs that OpenNebula has on one host. The lists are sorted.
type CensusHost struct {
	Name    string         // in OpenNebula
	Running []int          `json:",omitempty"`
	Unsure  []int          `json:",omitempty"` // they boot, have failed, or OpenNebula has lost track of them
	Names   map[int]string // of the first ones
}

// Add adds a VM with the condition that its state in OpenNebula suggests. The VMs must come sorted by host and ID.
func (c Census) Add(vm oned.VM, listed VMCondition) Census {
	const maxHostName = 128
	if listed == VMOff {
		return c
	}
	if name := core.Truncate(vm.Host, maxHostName); len(c) == 0 || c[len(c)-1].Name != name {
		c = append(c, CensusHost{Name: name, Names: map[int]string{}})
	}
	host := &c[len(c)-1]
	if listed == VMRunning {
		host.Running = append(host.Running, vm.ID)
	} else {
		host.Unsure = append(host.Unsure, vm.ID)
	}
	if len(host.Names) < maxNames {
		host.Names[vm.ID] = core.Truncate(vm.Name, maxNameLen)
	}
	return c
}

func (c Census) byID() map[int]Sighting {
	vms := map[int]Sighting{}
	for _, host := range c {
		for _, vm := range host.Running {
			vms[vm] = Sighting{ID: vm, Host: host.Name, Listed: VMRunning}
		}
		for _, vm := range host.Unsure {
			vms[vm] = Sighting{ID: vm, Host: host.Name, Listed: VMNotKnown}
		}
	}
	return vms
}

// CensusVersion returns a number that changes when a VM of a front-end has started, stopped or moved.
func CensusVersion(s *core.State, service core.ServiceName) uint64 {
	return s.Rows(Censuses.Name)[string(service)].Version
}
