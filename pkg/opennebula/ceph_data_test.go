package opennebula

import (
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestEveryPoolCountsUntilTheDatastoresAreKnown(t *testing.T) {
	s := core.State{Spec: core.Spec{Services: []core.ServiceSpec{
		{Name: "one", Volume: core.VolumeSpec{Pool: "keepone"}, Probes: []core.ProbeSpec{{Kind: "raftstatus"}}},
		{Name: "two", Volume: core.VolumeSpec{LUN: "3600a"}},
	}}}
	if data := DataInCeph(&s); data != nil {
		t.Errorf("without a setup: %+v", data)
	}
	s.Tables = map[core.TableName]map[string]core.Row{Setups.Name: {"one": {Value: `{"Pools":["vms"]}`}}}
	if data := DataInCeph(&s); data == nil || !slices.Equal(data.Pools, []string{"vms"}) || len(data.Volumes) != 1 {
		t.Errorf("with a setup: %+v", data)
	}
}
