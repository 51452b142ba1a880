package plan

import (
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// UPSesOnBattery returns the names of the UPSes that run on their batteries, without those that keepone ignores.
func UPSesOnBattery(s *core.State) []string {
	power := CurrentPower(s)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(power.UPSes)), func(name string) bool {
		_, isIgnored := power.Ignored[name]
		return isIgnored
	})
}
