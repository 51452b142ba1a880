package vmpower

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func TestOnlyCurrentDescriptionsOfVMsAreRecorded(t *testing.T) {
	described := []libvirt.VM{{ID: 4, Disks: &libvirt.Disks{Sources: []string{"one/one-4"}}}}
	for name, c := range map[string]struct {
		isRolledBack bool
		state        string
		described    []libvirt.VM
		isRecorded   bool
	}{
		"during a rollback":        {true, "RUNNING", described, true},
		"at another time":          {false, "RUNNING", described, false},
		"its user deletes it":      {true, "SHUTDOWN", described, false},
		"its user changes a disk":  {true, "HOTPLUG", described, false},
		"libvirt has not answered": {true, "RUNNING", nil, false},
	} {
		r := &stopRound{}
		if c.isRolledBack {
			r.state.Services = map[core.ServiceName]core.Service{"one": {TurnedBack: core.TurnedBack{Cause: core.TurnRollback}}}
		}
		listed := listedHost{Name: "kvm1", VMs: []listedVM{{ID: 4, State: c.state}}}
		cloud := &stopCloud{service: "one", listing: &vmListing{Hosts: []listedHost{listed}}}
		r.add(&stopHost{listedHost: listed, cloud: cloud, domains: libvirt.Domains{4: false}, described: c.described}, 4)
		seen, isRecorded := mergeSeen(map[int]opennebula.SeenVM{4: {Host: "earlier"}}, cloud.add.Seen)[4]
		if isRecorded != c.isRecorded || (isRecorded && seen.Host != "kvm1") {
			t.Errorf("%s: %+v", name, seen)
		}
	}
}
