package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

// The default timeouts of a service. A front-end starts within seconds and stops in three. The
// timeouts allow for a cold cache and a check of the file system.
const (
	defaultStartLimit = 2 * time.Minute
	defaultStopLimit  = 30 * time.Second
)

var serviceSettings = settingTable[core.ServiceSpec]{name: "service", settings: []setting[core.ServiceSpec]{
	{
		key: "name", kind: kindString, byDefault: isRequired, example: `"one"`,
		about:  "Name of the service, at most 12 characters",
		value:  func(s core.ServiceSpec) any { return s.Name },
		effect: summarized,
	},
	{
		key: "nodes", kind: kindStrings, byDefault: "all except witnesses", example: `["n1", "n2"]`,
		about:        "Nodes that may run the service",
		value:        func(s core.ServiceSpec) any { return s.Nodes },
		showsDefault: true,
		effect:       EffectAtOnce, consequence: "it stays on its node until it is moved",
	},
	{
		key: "prefer", kind: kindStrings, byDefault: isNone, example: `["n2"]`,
		about:  "Preferred nodes, in order. A running service is never moved to them",
		value:  func(s core.ServiceSpec) any { return s.Prefer },
		effect: EffectAtOnce, consequence: "a running service does not move for this",
	},
	{
		key: "start_limit", kind: kindDuration, example: `"10m"`,
		about: "Timeout for a start, from locking the volume to the first response. " +
			"Raise it for a large volume, whose file system check takes longer",
		value:  func(s core.ServiceSpec) any { return s.StartLimit },
		effect: EffectNextStart,
	},
	{
		key: "stop_limit", kind: kindDuration, example: `"1m"`,
		about:  "Timeout for a clean stop, after which the processes are killed",
		value:  func(s core.ServiceSpec) any { return s.StopLimit },
		effect: EffectAtOnce,
	},
}}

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
	part.Name = core.ServiceName(s.label("name", maxServiceName))
	part.Volume = readVolume(s.table("volume"), cluster+"/"+string(part.Name))
	network := s.table("network")
	part.Network = readNetwork(network, cluster, string(part.Name))
	part.MoveAfter = readMoveAfter(network)
	for _, probe := range s.list("probe") {
		part.Probes = append(part.Probes, readProbe(probe))
	}
	part.Shares = readShares(s)
	part.Nodes = nodeNames(s.strings("nodes"))
	part.Prefer = nodeNames(s.strings("prefer"))
	if s.has("fencing") {
		policy := readPolicy(s.table("fencing"))
		part.Policy = &policy
	}
	if s.has("backup") {
		part.Backup = readBackup(s.table("backup"))
	}
	part.Restart = readRestart(s.table("restart"))
	frontEnd := s.table("opennebula")
	part.Reconcile = readReconcile(frontEnd)
	part.Guests = readVMs(frontEnd)
	part.StartLimit = s.duration("start_limit", defaultStartLimit)
	part.StopLimit = s.duration("stop_limit", defaultStopLimit)
	return part
}

func nodeNames(texts []string) []core.NodeName {
	var names []core.NodeName
	for _, text := range texts {
		names = append(names, core.NodeName(text))
	}
	return names
}

var restartSettings = settingTable[core.RestartSpec]{name: "service.restart", diffPrefix: "restart: ", settings: []setting[core.RestartSpec]{
	{
		key: "failures", kind: kindNumber, example: "5",
		about:  "Failures in a row, or within `window`, after which the service moves to another node",
		value:  func(r core.RestartSpec) any { return r.Failures },
		effect: summarized,
	},
	{
		key: "window", kind: kindDuration, example: `"30m"`,
		about:  "Period in which failures are counted, and for which a node is avoided after a failure",
		value:  func(r core.RestartSpec) any { return r.Window },
		effect: summarized,
	},
	{
		key: "backoff", kind: kindDuration, example: `"5s"`,
		about:  "Delay before the second attempt. It doubles with each further attempt",
		value:  func(r core.RestartSpec) any { return r.Backoff },
		effect: summarized,
	},
	{
		key: "max_backoff", kind: kindDuration, example: `"1m"`,
		about:  "Longest delay. At least `backoff`",
		value:  func(r core.RestartSpec) any { return r.MaxBackoff },
		effect: summarized,
	},
}}

// DefaultRestart returns the defaults of [service.restart].
func DefaultRestart() core.RestartSpec {
	return core.RestartSpec{Failures: 3, Window: 10 * time.Minute, Backoff: time.Second, MaxBackoff: 30 * time.Second}
}

func readRestart(s section) core.RestartSpec {
	restart := DefaultRestart()
	restart.Failures = s.number("failures", restart.Failures, 1, 1000)
	restart.Window = s.duration("window", restart.Window)
	restart.Backoff = s.duration("backoff", restart.Backoff)
	restart.MaxBackoff = s.duration("max_backoff", max(restart.MaxBackoff, restart.Backoff))
	if restart.MaxBackoff < restart.Backoff {
		s.problem("max_backoff", fmt.Sprintf("%s is %s, less than backoff, which is %s",
			s.fullKey("max_backoff"), phrase.DurationSetting(restart.MaxBackoff), phrase.DurationSetting(restart.Backoff)))
	}
	return restart
}

func formatRestart(r core.RestartSpec) string {
	return fmt.Sprintf("%d failures in %s, pause %s to %s", r.Failures, phrase.DurationSetting(r.Window), phrase.DurationSetting(r.Backoff), phrase.DurationSetting(r.MaxBackoff))
}
