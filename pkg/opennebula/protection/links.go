package protection

import (
	"fmt"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// missingLinksTable contains a row for each front-end with a host that lacks a network. The restart reads it, also on the next
// holder.
var missingLinksTable = table.Table[MissingLinks]{Name: "missing-links"}

// MissingLinks contains the interfaces that VMs use elsewhere and that a host lacks, by the ID of that host.
type MissingLinks map[int][]string

// maxMissingLinks keeps the row below 150 KiB, because the name of an interface has at most 15 bytes.
const maxMissingLinks = 8000

// linksPerHost returns how many missing links are stored for one host.
func linksPerHost(f Forecast) int { return maxMissingLinks / len(f.Hosts) }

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
			next[h.ID] = lacks[:min(len(lacks), linksPerHost(f))]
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

// storeMissingLinks returns the command that stores the missing links, or nil if they are unchanged.
func (in Inspected) storeMissingLinks(state *core.State, service core.ServiceName, f Forecast) (core.Command, error) {
	last := MissingLinksOf(state, service)
	next := last.Update(f, in.Links)
	if maps.EqualFunc(next, last, slices.Equal) {
		return nil, nil
	}
	return put(missingLinksTable, state, service, next)
}

// doubtsAboutPlacement returns a reason if a host lacks an interface of the VM that the stored links have no room for. The
// restart may then choose that host.
func (in *Input) doubtsAboutPlacement(vm VM) []opennebula.Reason {
	if vm.Details.Needs.Vouches("network") {
		return nil
	}
	own := in.Inspected.Links[vm.HostID]
	for _, h := range in.Forecast.Hosts {
		stored := in.missingLinks[h.ID]
		has, isRead := in.Inspected.Links[h.ID]
		if !isRead || len(stored) < linksPerHost(in.Forecast) {
			continue
		}
		for _, nic := range vm.Details.Needs.NICs {
			if hasLinkOf(own, nic) && !slices.Contains(has.All, nic.Link()) && !slices.Contains(stored, nic.Link()) {
				text := fmt.Sprintf("it may be sent to %s, which lacks %s and more interfaces than keepone can remember", h.Name, nic.Link())
				return because(opennebula.ReasonNetwork, text, "configure that interface there")
			}
		}
	}
	return nil
}
