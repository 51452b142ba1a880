package config

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

func timingSettings(t *core.Timing) settingTable {
	return settingTable{name: "timing", diffPrefix: "timing: ", settings: []setting{
		{
			key: "heartbeat", example: `"100ms"`,
			field:     durationField{to: &t.Heartbeat, byDefault: 200 * time.Millisecond, min: 10 * time.Millisecond},
			about:     "Interval between heartbeats. At least 10 ms",
			commented: true,
			effect:    EffectAtOnce,
		},
		{
			key: "suspect", example: `"2s"`,
			field: durationField{to: &t.Suspect, byDefault: time.Second},
			about: "Silence after which a node is suspect, and its BMC and storage clients are queried. " +
				"The BMC is first queried shortly before the second missed heartbeat. At least 3 × `heartbeat`",
			commented: true,
			effect:    EffectAtOnce,
		},
		{
			key: "lease", example: `"5s"`,
			field:     durationField{to: &t.Lease, byDefault: 3 * time.Second, max: time.Minute, reason: ", because clocks drift apart"},
			about:     "A node pauses its services this long after its last acknowledged heartbeat. More than `suspect`, at most 1 minute",
			commented: true,
			effect:    EffectMaintenance, consequence: "services still have leases of the old length",
		},
		{
			key: "lease_margin", example: `"500ms"`,
			field: durationField{
				// The guard must stop the service within this time after the end of the lease. It covers two clocks that drift
				// apart by 500 ppm each (3 ms in 3 s), a late wake-up of the guard on a busy machine, and the freeze and kill of
				// the container's cgroup, measured at up to 70 ms.
				to: &t.LeaseMargin, byDefault: 300 * time.Millisecond,
				min: 100 * time.Millisecond, reason: ", because the guard needs time to stop a service",
			},
			about:     "Extra time before the leader treats a lease as expired. At least 100 ms",
			commented: true,
			effect:    EffectMaintenance, consequence: "services still have leases of the old length",
		},
		{
			key: "down", example: `"5s"`,
			field:     durationField{to: &t.Down, byDefault: 3 * time.Second},
			about:     "Silence after which a node may be fenced. At least `lease`",
			commented: true,
			effect:    EffectAtOnce,
		},
		{
			key: "raft_election", example: `"800ms"`,
			field:     durationField{to: &t.RaftElection, byDefault: 400 * time.Millisecond, min: 50 * time.Millisecond},
			about:     "Raft's heartbeat and election timeout. At least 50 ms. Four times this plus `heartbeat` must fit into five sixths of `lease`",
			commented: true,
			effect:    EffectRestart,
		},
		{
			key: "off_readings", example: `"1s"`,
			field:     durationField{to: &t.OffReadings, byDefault: 100 * time.Millisecond, max: 5 * time.Second},
			about:     "Interval between the two BMC readings that prove that a node is off. At most 5 s",
			commented: true,
			effect:    EffectAtOnce,
		},
	}}
}

// maxTimeWithoutLeader returns the longest gap in acknowledgements when a leader fails. The followers notice a silent
// leader within two election timeouts. The election takes up to two more, because Raft randomizes each
// timeout to between one and two times the setting.
func maxTimeWithoutLeader(t core.Timing) time.Duration { return 4 * t.RaftElection }

func checkTiming(doc document) {
	t := doc.top.Timing
	at := doc.root.table("timing")
	for _, rule := range []struct {
		violated   bool
		key        string
		rule, have string
	}{
		{
			3*t.Heartbeat > t.Suspect, "suspect", "suspect must be at least 3 × heartbeat, so that one lost packet is tolerated",
			fmt.Sprintf("suspect is %s, heartbeat %s", phrase.DurationSetting(t.Suspect), phrase.DurationSetting(t.Heartbeat)),
		},
		{
			t.Suspect >= t.Lease, "lease", "lease must be more than suspect",
			fmt.Sprintf("lease is %s, suspect %s", phrase.DurationSetting(t.Lease), phrase.DurationSetting(t.Suspect)),
		},
		{
			t.Lease > t.Down, "down", "down must be at least lease, so that a node has stopped its services before it may be powered off",
			fmt.Sprintf("down is %s, lease %s", phrase.DurationSetting(t.Down), phrase.DurationSetting(t.Lease)),
		},
		{
			t.Lease-t.AckInterval() < maxTimeWithoutLeader(t)+t.Heartbeat, "lease",
			"five sixths of lease must be at least 4 × raft_election + heartbeat, so that services survive a leader election",
			fmt.Sprintf("lease is %s, raft_election %s, heartbeat %s", phrase.DurationSetting(t.Lease), phrase.DurationSetting(t.RaftElection), phrase.DurationSetting(t.Heartbeat)),
		},
	} {
		if rule.violated {
			at.problem(rule.key, fmt.Sprintf("timing: %s; %s", rule.have, rule.rule))
		}
	}
}
