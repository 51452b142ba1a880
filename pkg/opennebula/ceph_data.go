package opennebula

import (
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// DataInCeph returns the data for whose sake a fence is withheld: the volumes, and the datastores of all front-ends.
// It returns nil if the datastores of a front-end are not known, because its VMs may use any pool (I10).
func DataInCeph(s *core.State) *storage.Data {
	data := &storage.Data{Pools: Pools(s)}
	for _, service := range s.Spec.Services {
		setup, hasSetup := Setups.Get(s, string(service.Name))
		if service.IsFrontEnd() && !hasSetup {
			return nil
		}
		data.Pools = append(data.Pools, setup.Value.DataPools...)
		if service.Volume.LUN == "" {
			data.Volumes = append(data.Volumes, service.Volume)
		}
	}
	return data
}
