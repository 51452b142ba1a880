package lab

import (
	"fmt"
	"strings"

	cephsetup "github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// CephTiming is how soon a Ceph that runs on the nodes notices that one of them is lost.
type CephTiming string

const (
	// CephFast is far below Ceph's defaults, so that cases do not wait for Ceph.
	CephFast CephTiming = ""
	// CephDefaults is what a cluster has if nobody has changed its settings.
	CephDefaults CephTiming = "defaults"
	// CephRecommended has the settings that `keepone ceph setup` recommends.
	CephRecommended CephTiming = "recommended"
)

// monTiming returns the settings of the monitors.
func (c *ceph) monTiming() string {
	var text string
	if !c.lab.opts.DefaultPaxos && c.lab.opts.CephTiming == CephFast {
		text = "paxos_propose_interval = 0.05\npaxos_min_wait = 0.02\n"
	}
	switch {
	case !c.spread:
	case c.lab.opts.CephTiming == CephFast:
		text += "mon_lease = 1\nmon_election_timeout = 1\nmon_tick_interval = 1\n" +
			"mon_osd_min_down_reporters = 1\nmon_osd_adjust_heartbeat_grace = false\nosd_heartbeat_grace = 4\n"
	case c.lab.opts.CephTiming == CephRecommended:
		for _, s := range cephsetup.DefaultSettings() {
			text += fmt.Sprintf("%s = %g\n", s.Name, s.Value)
		}
	}
	return text
}

// osdTiming returns the settings of the OSDs. Each one on a node is in a host of its own: by
// default Ceph believes that an OSD is down when two hosts say so.
func (c *ceph) osdTiming() string {
	if !c.spread {
		// After a pause that is longer than its read lease, 16 s by default, an OSD may never
		// answer again. Without replicas the lease has no use.
		return "osd_pool_default_read_lease_ratio = 60\n"
	}
	var text strings.Builder
	switch c.lab.opts.CephTiming {
	case CephFast:
		text.WriteString("osd_heartbeat_interval = 1\nosd_heartbeat_grace = 4\nosd_mon_report_interval = 1\n")
	case CephRecommended:
		for _, s := range cephsetup.DefaultSettings() {
			if s.Section == "global" {
				fmt.Fprintf(&text, "%s = %g\n", s.Name, s.Value)
			}
		}
	case CephDefaults:
	}
	for i := range c.count() {
		fmt.Fprintf(&text, "[osd.%d]\ncrush_location = root=default host=%s\n", i, c.nodeOf(i).Name)
	}
	return text.String()
}

// clientTiming is for all clients and daemons. By default they keep a session with a mon without
// power for 30 s, which would dominate each measured failover.
func (c *ceph) clientTiming() string {
	if !c.spread || c.lab.opts.CephTiming != CephFast {
		return ""
	}
	return "mon_client_ping_interval = 1\nmon_client_ping_timeout = 3\n"
}

// CephSettings describes the settings of mons and OSDs for a reader of measurements.
func (l *Lab) CephSettings() string {
	if l.ceph == nil {
		return "no Ceph"
	}
	store := "memstore"
	if l.opts.CephOnDisk {
		store = "BlueStore"
	}
	words := "one mon and one OSD (" + store + ", size 1)"
	if l.opts.CephSpread {
		words = "a mon and an OSD in each of three nodes (" + store + ", size 3, min_size 2"
		switch l.opts.CephTiming {
		case CephDefaults:
			return words + "), all timing as Ceph's defaults"
		case CephRecommended:
			return words + ") with the settings of keepone ceph setup"
		case CephFast:
			words += "; mon_lease 1 s, " +
				"mon_election_timeout 1 s, mon_tick_interval 1 s, osd_heartbeat_interval 1 s, osd_heartbeat_grace 4 s, " +
				"osd_mon_report_interval 1 s, one reporter marks an OSD down; for clients too mon_client_ping_interval 1 s, " +
				"mon_client_ping_timeout 3 s)"
		}
	}
	if l.opts.DefaultPaxos {
		return words + ", default paxos timing"
	}
	return words + ", paxos_propose_interval 0.05 s, paxos_min_wait 0.02 s"
}
