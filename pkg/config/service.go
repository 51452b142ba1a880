package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

func serviceSettings(s *core.ServiceSpec) settingTable {
	return settingTable{name: "service", settings: []setting{
		{
			key: "name", isRequired: true, example: `"one"`,
			field:  dnsName((*string)(&s.Name), maxServiceName),
			about:  "Name of the service, at most 12 characters",
			effect: summarized,
		},
		{
			key: "nodes", defaultIs: "all except witnesses", example: `["n1", "n2"]`,
			field:        stringList(&s.Nodes),
			about:        "Nodes that may run the service",
			showsDefault: true,
			effect:       EffectAtOnce, consequence: "it stays on its node until it is moved",
		},
		{
			key: "prefer", example: `["n2"]`,
			field:  stringList(&s.Prefer),
			about:  "Preferred nodes, in order. A running service is never moved to them",
			effect: EffectAtOnce, consequence: "a running service does not move for this",
		},
		{
			key: "start_limit", example: `"10m"`,
			field: durationField{to: &s.StartLimit, byDefault: 2 * time.Minute}, // allows for a cold cache, and a check of the file system
			about: "Timeout for a start, from locking the volume to the first response. " +
				"Raise it for a large volume, whose file system check takes longer",
			effect: EffectNextStart,
		},
		{
			key: "stop_limit", example: `"1m"`,
			field:  durationField{to: &s.StopLimit, byDefault: 30 * time.Second}, // a front-end stops in three seconds
			about:  "Timeout for a clean stop, after which the processes are killed",
			effect: EffectAtOnce,
		},
	}}
}

type servicePart struct {
	core.ServiceSpec
	at section
}

func (s servicePart) mayRunOn(node nodePart) bool {
	isListed := len(s.Nodes) == 0 || slices.Contains(s.Nodes, node.Name)
	return isListed && !node.Witness
}

func readService(s section, cluster string) servicePart {
	part := servicePart{at: s}
	serviceSettings(&part.ServiceSpec).read(s)
	part.Volume = readVolume(s.table("volume"), cluster+"/"+string(part.Name))
	readNetwork(s.table("network"), cluster, &part.ServiceSpec)
	for _, probe := range s.list("probe") {
		part.Probes = append(part.Probes, readProbe(probe))
	}
	part.Shares = readShares(s)
	if s.has("fencing") {
		policy := readPolicy(s.table("fencing"))
		part.Policy = &policy
	}
	if s.has("backup") {
		part.Backup = readBackup(s.table("backup"))
	}
	part.Restart = readRestart(s.table("restart"))
	openNebulaSettings(&part.ServiceSpec).read(s.table("opennebula"))
	if s.r.hasFormerDefaults && part.Reconcile == core.ReconcileReport {
		part.Reconcile = ""
	}
	return part
}

func restartSettings(r *core.RestartSpec) settingTable {
	return settingTable{name: "service.restart", diffPrefix: "restart: ", settings: []setting{
		{
			key: "failures", example: "5",
			field:  intField[int]{to: &r.Failures, byDefault: 3, min: 1, max: 1000},
			about:  "Failures in a row, or within `window`, after which the service moves to another node",
			effect: EffectAtOnce,
		},
		{
			key: "window", example: `"30m"`,
			field:  durationField{to: &r.Window, byDefault: 10 * time.Minute},
			about:  "Period in which failures are counted, and for which a node is avoided after a failure",
			effect: EffectAtOnce,
		},
		{
			key: "backoff", example: `"5s"`,
			field:  durationField{to: &r.Backoff, byDefault: time.Second},
			about:  "Delay before the second attempt. It doubles with each further attempt",
			effect: EffectAtOnce,
		},
		{
			key: "max_backoff", example: `"1m"`,
			field:  durationField{to: &r.MaxBackoff, byDefault: 30 * time.Second},
			about:  "Longest delay. At least `backoff`",
			effect: EffectAtOnce,
		},
	}}
}

func readRestart(s section) (restart core.RestartSpec) {
	restartSettings(&restart).read(s)
	if !s.has("max_backoff") {
		restart.MaxBackoff = max(restart.MaxBackoff, restart.Backoff)
	}
	if restart.MaxBackoff < restart.Backoff {
		s.problem("max_backoff", fmt.Sprintf("%s is %s, less than backoff, which is %s",
			s.fullKey("max_backoff"), phrase.DurationSetting(restart.MaxBackoff), phrase.DurationSetting(restart.Backoff)))
	}
	return restart
}
