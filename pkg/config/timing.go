package config

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

var timingSettings = settingTable[core.Timing]{name: "timing", diffPrefix: "timing: ", settings: []setting[core.Timing]{
	{
		key: "heartbeat", kind: kindDuration, example: `"100ms"`,
		about:     "Interval between heartbeats. At least 10 ms",
		value:     func(t core.Timing) any { return t.Heartbeat },
		commented: true,
		effect:    EffectAtOnce,
	},
	{
		key: "suspect", kind: kindDuration, example: `"2s"`,
		about: "Silence after which a node is suspect, and its BMC and storage clients are queried. " +
			"The BMC is first queried after two missed heartbeats. At least 3 × `heartbeat`",
		value:     func(t core.Timing) any { return t.Suspect },
		commented: true,
		effect:    EffectAtOnce,
	},
	{
		key: "lease", kind: kindDuration, example: `"5s"`,
		about:     "A node pauses its services this long after its last acknowledged heartbeat. More than `suspect`, at most 1 minute",
		value:     func(t core.Timing) any { return t.Lease },
		commented: true,
		effect:    EffectMaintenance, consequence: "services still have leases of the old length",
	},
	{
		key: "lease_margin", kind: kindDuration, example: `"500ms"`,
		about:     "Extra time before the leader treats a lease as expired. At least 100 ms",
		value:     func(t core.Timing) any { return t.LeaseMargin },
		commented: true,
		effect:    EffectMaintenance, consequence: "services still have leases of the old length",
	},
	{
		key: "down", kind: kindDuration, example: `"5s"`,
		about:     "Silence after which a node may be fenced. At least `lease`",
		value:     func(t core.Timing) any { return t.Down },
		commented: true,
		effect:    EffectAtOnce,
	},
	{
		key: "raft_election", kind: kindDuration, example: `"800ms"`,
		about:     "Raft's heartbeat and election timeout. At least 50 ms. Four times this plus `heartbeat` must fit into five sixths of `lease`",
		value:     func(t core.Timing) any { return t.RaftElection },
		commented: true,
		effect:    EffectRestart,
	},
	{
		key: "off_readings", kind: kindDuration, example: `"1s"`,
		about:     "Interval between the two BMC readings that prove that a node is off. At most 5 s",
		value:     func(t core.Timing) any { return t.OffReadings },
		commented: true,
		effect:    EffectAtOnce,
	},
}}

// DefaultTiming returns the defaults of [timing].
func DefaultTiming() core.Timing {
	return core.Timing{
		Heartbeat: 200 * time.Millisecond,
		Suspect:   time.Second,
		Lease:     3 * time.Second,
		// The guard must stop the service within this time after the end of the lease. It covers
		// two clocks that drift apart by 500 ppm each (3 ms in 3 s), a late wake-up of the guard on
		// a busy machine, and the freeze and kill of the container's cgroup, measured at up to 70
		// ms.
		LeaseMargin:  300 * time.Millisecond,
		Down:         3 * time.Second,
		RaftElection: 400 * time.Millisecond,
		OffReadings:  100 * time.Millisecond,
	}
}

func readTiming(s section) core.Timing {
	defaults := DefaultTiming()
	return core.Timing{
		Heartbeat:    s.duration("heartbeat", defaults.Heartbeat),
		Suspect:      s.duration("suspect", defaults.Suspect),
		Lease:        s.duration("lease", defaults.Lease),
		LeaseMargin:  s.duration("lease_margin", defaults.LeaseMargin),
		Down:         s.duration("down", defaults.Down),
		RaftElection: s.duration("raft_election", defaults.RaftElection),
		OffReadings:  s.duration("off_readings", defaults.OffReadings),
	}
}

// maxTimeWithoutLeader returns the longest gap in acknowledgements when a leader fails. The followers notice a silent
// leader within two election timeouts. The election takes up to two more, because Raft randomizes each
// timeout to between one and two times the setting.
func maxTimeWithoutLeader(t core.Timing) time.Duration { return 4 * t.RaftElection }

func checkTiming(doc document) {
	t := doc.timing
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
		{
			t.LeaseMargin < 100*time.Millisecond, "lease_margin",
			"lease_margin must be at least 100ms: the guard needs time to stop a service", "lease_margin is " + phrase.DurationSetting(t.LeaseMargin),
		},
		{t.Lease > time.Minute, "lease", "lease must be at most 1m: clocks drift apart", "lease is " + phrase.DurationSetting(t.Lease)},
		{t.Heartbeat < 10*time.Millisecond, "heartbeat", "heartbeat must be at least 10ms", "heartbeat is " + phrase.DurationSetting(t.Heartbeat)},
		{
			t.RaftElection < 50*time.Millisecond, "raft_election", "raft_election must be at least 50ms",
			"raft_election is " + phrase.DurationSetting(t.RaftElection),
		},
		{t.OffReadings > 5*time.Second, "off_readings", "off_readings must be at most 5s", "off_readings is " + phrase.DurationSetting(t.OffReadings)},
	} {
		if rule.violated {
			at.problem(rule.key, fmt.Sprintf("timing: %s; %s", rule.have, rule.rule))
		}
	}
}
