package ceph

import (
	"fmt"
	"strconv"
	"time"
)

// Names of Ceph's settings that decide how long it needs after the loss of a node.
const (
	proposeInterval = "paxos_propose_interval"
	lease           = "mon_lease"
	electionTimeout = "mon_election_timeout"
	heartbeatGrace  = "osd_heartbeat_grace"
	minReporters    = "mon_osd_min_down_reporters"
	reporterLevel   = "mon_osd_reporter_subtree_level"
	reportTimeout   = "mon_osd_report_timeout"
)

// defaults are those of Ceph 16.
var defaults = map[string]float64{
	proposeInterval: 1, lease: 5, electionTimeout: 5, heartbeatGrace: 20, minReporters: 2, reportTimeout: 900,
}

// Setting is a recommended setting for a Ceph whose monitors or OSDs run on keepone's nodes.
type Setting struct {
	Section  string
	Name     string
	Value    float64 // the highest one that is fine
	Seconds  bool    // it is a time
	TwoHosts bool    // only recommended if OSDs are on two hosts
	Benefit  string
	Risk     string
}

// settings are all recommended settings.
var settings = []Setting{
	{
		Section: "mon", Name: proposeInterval, Value: 0.25, Seconds: true,
		Benefit: "Ceph's maps can change four times a second. A failover needs several changes, one after the other.",
		Risk:    "While many OSDs start or fail, the monitors write more maps. Their disks should be SSDs.",
	},
	{
		Section: "mon", Name: electionTimeout, Value: 2, Seconds: true,
		Benefit: "Without the monitor of a lost node, the others elect a leader in 2 s. " +
			"This matters if keepone can't prove that the node is off, for example because its BMC lost power too.",
		Risk: "If messages between monitors take longer than 2 s, elections are repeated.",
	},
	{
		Section: "mon", Name: lease, Value: 2, Seconds: true,
		Benefit: "Monitors notice a lost monitor after 4 s instead of 10 s. This matters in the same case.",
		Risk: "A monitor that pauses for more than 4 s, for example because its disk is slow, causes an election. " +
			"Ceph's maps can't change meanwhile.",
	},
	{
		Section: "global", Name: heartbeatGrace, Value: 10, Seconds: true,
		Benefit: "Ceph notices lost OSDs after 10 s instead of 20 s. This matters in the same case.",
		Risk:    "An OSD that pauses for more than 10 s, for example under heavy load, is marked down and has to recover.",
	},
	{
		Section: "mon", Name: minReporters, Value: 1, TwoHosts: true,
		Benefit: "The OSDs of one host are enough to report those of the other as down. With two hosts Ceph otherwise waits for 900 s.",
		Risk:    "A host with a broken network can have the healthy OSDs of the other one marked down.",
	},
}

// Text returns a value of the setting, with its unit.
func (s Setting) Text(value float64) string {
	text := strconv.FormatFloat(value, 'f', -1, 64)
	if s.Seconds {
		text += " s"
	}
	return text
}

// Command returns the command that makes the setting.
func (s Setting) Command() string {
	return fmt.Sprintf("ceph config set %s %s %s", s.Section, s.Name, strconv.FormatFloat(s.Value, 'f', -1, 64))
}

// Default returns Ceph's default.
func (s Setting) Default() float64 { return defaults[s.Name] }

// AppliedSettings returns the recommended settings that have exactly the recommended value.
func (l Layout) AppliedSettings() []Setting {
	var applied []Setting
	for _, setting := range settings {
		if l.value(setting.Name) == setting.Value {
			applied = append(applied, setting)
		}
	}
	return applied
}

// value returns a setting, or Ceph's default.
func (l Layout) value(name string) float64 {
	if v, err := strconv.ParseFloat(l.Settings[name], 64); err == nil {
		return v
	}
	return defaults[name]
}

func (l Layout) seconds(name string) time.Duration {
	return time.Duration(l.value(name) * float64(time.Second))
}
