package protection

import (
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
)

// missingLinksTable contains a row for each front-end with a host that lacks a network. The restart reads it, also on the next
// holder.
var missingLinksTable = table.Table[MissingLinks]{Name: "missing-links"}

// MissingLinks contains the interfaces that VMs use elsewhere and that a host lacks, by the ID of that host.
type MissingLinks map[int][]string

// maxMissingLinks keeps the row of 115 hosts within the size limit of a table.
const maxMissingLinks = 14

// MissingLinksOf returns what the last inspection of each host has found.
func MissingLinksOf(state *core.State, service core.ServiceName) MissingLinks {
	row, _ := missingLinksTable.Get(state, string(service))
	return row.Value
}

// For returns an interface that a VM needs and a host lacks, or "".
func (m MissingLinks) For(needs oned.Needs, host int) string {
	for _, nic := range needs.NICs {
		if slices.Contains(m[host], nic.Link()) && !needs.Vouches("network") {
			return nic.Link()
		}
	}
	return ""
}

// Update returns the missing links after an inspection. A host that was not read keeps its entry.
func (m MissingLinks) Update(f Forecast, links map[int]libvirt.Links) MissingLinks {
	used := usedLinks(f.VMs, links)
	next := MissingLinks{}
	for _, h := range f.Hosts {
		lacks := m[h.ID]
		if has, isRead := links[h.ID]; isRead {
			lacks = slices.DeleteFunc(slices.Sorted(maps.Keys(used)), func(name string) bool {
				isNeeded := used[name] || slices.Contains(m[h.ID], name) // the host that has it may be lost
				return !isNeeded || slices.Contains(has.All, name)
			})
		}
		if len(lacks) > 0 {
			next[h.ID] = lacks[:min(len(lacks), maxMissingLinks)]
		}
	}
	return next
}

// usedLinks returns the link of each NIC, and whether the VM's own host has it. Otherwise it is a bridge that OpenNebula
// creates on demand, or a name that only Open vSwitch knows.
func usedLinks(vms []VM, links map[int]libvirt.Links) map[string]bool {
	used := map[string]bool{}
	for _, vm := range vms {
		own := links[vm.HostID]
		for _, nic := range vm.Details.Needs.NICs {
			used[nic.Link()] = used[nic.Link()] || hasLinkOf(own, nic)
		}
	}
	return used
}

func hasLinkOf(links libvirt.Links, nic oned.NIC) bool {
	return slices.Contains(links.All, nic.Device) || slices.Contains(links.Connected, nic.Link())
}

// Store returns the command that stores the missing links, or nil if they are unchanged.
func (m MissingLinks) Store(state *core.State, service core.ServiceName) (core.Command, error) {
	if state.Level < core.LevelPatience || maps.EqualFunc(m, MissingLinksOf(state, service), slices.Equal) {
		return nil, nil
	}
	put, err := missingLinksTable.Put(state, string(service), m)
	put.Service = service
	return put, err
}
