package config

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func openNebulaSettings(s *core.ServiceSpec) settingTable {
	return settingTable{name: "service.opennebula", diffPrefix: "opennebula: ", settings: []setting{
		{
			key: "auto_setup", example: "false",
			field: boolField{to: &s.Guests.NoAutoSetup, isNegated: true},
			about: "Run `keepone opennebula setup` when OpenNebula first responds, and again when its version, hosts, networks or Ceph pools change. " +
				"A cluster that was created before version 0.6 begins that after an operator has run the setup",
			effect: EffectAtOnce,
		},
		{
			key: "reconcile", defaultIs: `"auto"`, example: `"report"`,
			field: stringField{to: &s.Reconcile, oneOf: []string{core.ReconcileAuto, core.ReconcileReport}},
			about: "After a failure, `\"auto\"` makes the repairs in OpenNebula that are safe, and `\"report\"` only lists them. " +
				"Without the setup, a host is fenced for a repair only if you write `\"auto\"`",
			showsDefault: true,
			effect:       EffectAtOnce, consequence: "after the next failover",
		},
		{
			key: "restart_by", example: `"hook"`,
			field: wordField{to: &s.Guests.ByHook, byDefault: "keepone", other: "hook"},
			about: "What restarts the VMs of a failed host: `\"keepone\"` within seconds, " +
				"or OpenNebula's host `\"hook\"` within minutes. Both need the setup",
			effect: EffectAtOnce,
		},
		{
			key: "guests_after", example: `"15s"`,
			field: durationField{
				to: &s.Guests.After, byDefault: core.DefaultGuestsAfter, storesDefaultAsZero: true,
				// The minimum is more than the default of timing.down, before which no node is fenced.
				min: 5 * time.Second, reason: ", and longer than any pause of your switches",
			},
			about: "Time that one silent machine gets before it is powered off or cut off from Ceph. " +
				"At least 5 s, and longer than any pause of your switches",
			effect: EffectAtOnce,
		},
		{
			key: "starts_per_host", defaultIs: "by the host's size", example: "8",
			field: intField[int]{to: &s.Guests.StartsPerHost, min: 1, max: 100},
			about: "VMs that start on one host at the same time. The default is half of the host's cores, but from 4 to 15. " +
				"In a roll it is 4",
			showsDefault: true,
			effect:       EffectAtOnce,
		},
		{
			key: "storage_fence", example: "false",
			field:  boolField{to: &s.Guests.NoStorageFence, isNegated: true},
			about:  "Cut a silent host off from Ceph if its fence devices do not respond, so that its VMs can start elsewhere",
			effect: EffectAtOnce,
		},
		{
			key: "restart_crashed", example: "false",
			field:  boolField{to: &s.Guests.NoCrashRestart, isNegated: true},
			about:  "Restart a VM whose qemu dies on a healthy host. Otherwise the crash is only reported",
			effect: EffectAtOnce,
		},
	}}
}

// GuestsAfterValues returns the value of guests_after of each service for which a stored document has one.
func GuestsAfterValues(document string) (map[core.ServiceName]time.Duration, error) {
	spec, err := Parse(document, Options{File: "cluster document", Growing: true})
	if err != nil {
		return nil, fmt.Errorf("read guests_after: %w", err)
	}
	values := map[core.ServiceName]time.Duration{}
	for _, service := range spec.Services {
		if service.Guests.After != 0 {
			values[service.Name] = service.Guests.After
		}
	}
	return values, nil
}
