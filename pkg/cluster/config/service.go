package config

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The default time limits of a service. A front-end starts within seconds and stops in three. The
// limits allow for a cold cache and a check of the file system.
const (
	defaultStartLimit = 2 * time.Minute
	defaultStopLimit  = 30 * time.Second
)

type servicePart struct {
	core.ServiceSpec
	at section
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
	part.Reconcile, part.Guests = readReconcile(frontEnd), readGuests(frontEnd)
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
			s.fullKey("max_backoff"), FormatDuration(restart.MaxBackoff), FormatDuration(restart.Backoff)))
	}
	return restart
}

func formatRestart(r core.RestartSpec) string {
	return fmt.Sprintf("%d failures in %s, pause %s to %s", r.Failures, FormatDuration(r.Window), FormatDuration(r.Backoff), FormatDuration(r.MaxBackoff))
}
