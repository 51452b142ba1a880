package config

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

var openNebulaSettings = settingTable[core.ServiceSpec]{name: "service.opennebula", diffPrefix: "opennebula: ", settings: []setting[core.ServiceSpec]{
	{
		key: "auto_setup", kind: kindBool, example: "false",
		about: "Run `keepone opennebula setup` when OpenNebula first responds, and again when its version, hosts, networks or Ceph pools change. " +
			"A cluster that was created before version 0.6 begins that after an operator has run the setup",
		value:  func(s core.ServiceSpec) any { return !s.Guests.NoAutoSetup },
		effect: EffectAtOnce,
	},
	{
		key: "reconcile", kind: kindString, example: `"auto"`,
		about:  "After a failover of the front-end, `\"report\"` lists what needs repair in OpenNebula, and `\"auto\"` repairs it",
		value:  func(s core.ServiceSpec) any { return formatReconcile(s.Reconcile) },
		effect: EffectAtOnce, consequence: "after the next failover",
	},
	{
		key: "restart_by", kind: kindString, example: `"hook"`,
		about: "What restarts the VMs of a failed host: `\"keepone\"` within seconds, " +
			"or OpenNebula's host `\"hook\"` within minutes. Both need the setup",
		value:  func(s core.ServiceSpec) any { return formatRestartBy(s.Guests) },
		effect: EffectAtOnce,
	},
	{
		key: "guests_after", kind: kindDuration, example: `"15s"`,
		about: "Time that one silent machine gets before it is powered off or cut off from Ceph. " +
			"At least 5 s, and longer than any pause of your switches",
		value:  func(s core.ServiceSpec) any { return s.Guests.WithDefaults().After },
		effect: EffectAtOnce,
	},
	{
		key: "starts_per_host", kind: kindNumber, byDefault: "by the host's size", example: "8",
		about: "VMs that start on one host at the same time. The default is half of the host's cores, but from 4 to 15. " +
			"In a roll it is 4",
		value:    func(s core.ServiceSpec) any { return s.Guests.StartsPerHost },
		omitZero: true, showsDefault: true,
		effect: EffectAtOnce,
	},
	{
		key: "storage_fence", kind: kindBool, example: "false",
		about:  "Cut a silent host off from Ceph if its fence devices do not respond, so that its VMs can start elsewhere",
		value:  func(s core.ServiceSpec) any { return !s.Guests.NoStorageFence },
		effect: EffectAtOnce,
	},
	{
		key: "restart_crashed", kind: kindBool, example: "false",
		about:  "Restart a VM whose qemu dies on a healthy host. Otherwise the crash is only reported",
		value:  func(s core.ServiceSpec) any { return !s.Guests.NoCrashRestart },
		effect: EffectAtOnce,
	},
}}

// The values of [service.opennebula] reconcile. The default is stored as "".
const (
	reconcileReport = "report"
	reconcileAuto   = core.ReconcileAuto
)

func readReconcile(s section) string {
	if s.oneOf("reconcile", reconcileReport, reconcileReport, reconcileAuto) == reconcileAuto {
		return reconcileAuto
	}
	return ""
}

func formatReconcile(value string) string {
	if value == "" {
		return reconcileReport
	}
	return value
}

// The values of restart_by.
const (
	restartByKeepone = "keepone"
	restartByHook    = "hook"
)

const (
	// minGuestsAfter is more than the default of timing.down, before which no node is fenced.
	minGuestsAfter   = 5 * time.Second
	maxStartsPerHost = 100
)

// readVMs returns zero values for the defaults, so that the defaults need no level. It keeps any value of
// guests_after, because that default depends on the level.
func readVMs(s section) (g core.GuestsSpec) {
	g.ByHook = s.oneOf("restart_by", restartByKeepone, restartByKeepone, restartByHook) == restartByHook
	after := s.duration("guests_after", 0)
	if after != 0 && after < minGuestsAfter {
		s.problem("guests_after", fmt.Sprintf("%s is %s: use at least %s, and longer than any pause of your switches",
			s.fullKey("guests_after"), phrase.DurationSetting(after), phrase.DurationSetting(minGuestsAfter)))
	} else {
		g.After = after
	}
	g.StartsPerHost = s.number("starts_per_host", 0, 1, maxStartsPerHost)
	g.NoStorageFence = !s.booleanOr("storage_fence", true)
	g.NoCrashRestart = !s.booleanOr("restart_crashed", true)
	g.NoAutoSetup = !s.booleanOr("auto_setup", true)
	return g
}

func formatRestartBy(g core.GuestsSpec) string {
	if g.ByHook {
		return restartByHook
	}
	return restartByKeepone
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
