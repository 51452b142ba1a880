package vmstate

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func TestRawSectionOfVMOrHost(t *testing.T) {
	for raw, want := range map[oned.Raw]struct {
		obstacle opennebula.ReasonKind
		onlyCeph bool
	}{
		{}:                 {"", true},
		{MayWrite: true}:   {"", false},
		{HostDevice: true}: {opennebula.ReasonHostDevice, true},
		{UEFI: true}:       {opennebula.ReasonUEFI, false},
		{TPM: true}:        {opennebula.ReasonTPM, false},
	} {
		for _, of := range []struct{ vm, host oned.Raw }{{vm: raw}, {host: raw}} {
			d := oned.Details{Raw: of.vm, Needs: oned.Needs{Images: []string{"one/one-4"}}, Placements: []oned.Placement{{Driver: "shared"}}}
			host := oned.Offer{Raw: of.host}
			obstacle, _ := ClassifyObstacle(d, host, Storage{Shared: map[int]bool{0: true}})
			if onlyCeph := UncutWrites(4, d, host, opennebula.Writes{OnlyCeph: []int{4}}) == ""; obstacle != want.obstacle || onlyCeph != want.onlyCeph {
				t.Errorf("%+v: obstacle %q, writes only to Ceph: %t; want %+v", of, obstacle, onlyCeph, want)
			}
		}
	}
}
