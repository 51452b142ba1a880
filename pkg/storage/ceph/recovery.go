package ceph

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	// reportTime is how long Ceph needs beside osd_heartbeat_grace to mark a lost OSD down: up to 6 s
	// until the next heartbeat, and the reports of two other OSDs to monitors that may just elect a leader.
	reportTime = 10 * time.Second
	// electionTime is how long the monitors need for a leader if keepone has them elect one at once.
	electionTime = 600 * time.Millisecond
	// quickMapChange is how long one change of the maps takes while keepone has lowered paxos_propose_interval, which it
	// does after a proven loss. With electionTime it fits the benchmark converged.
	quickMapChange = 50 * time.Millisecond
	// mapChanges is how often Ceph changes its maps, one change after the other, until the other OSDs take
	// the writes of those that keepone marked down. It fits failovers with paxos_propose_interval 1 s and
	// 0.25 s on three nodes with one OSD each.
	mapChanges = 4
	// readLeasePercent of osd_heartbeat_grace is the read lease of an OSD, at the default osd_pool_default_read_lease_ratio.
	readLeasePercent = 80
)

// Recovery is how Ceph survives the loss of a node. The zero value stands for a node without monitors
// and OSDs: its loss does not interrupt Ceph.
type Recovery struct {
	Lost []string // the node's monitors and OSDs, such as mon.n1 and osd.0
	// Alone is the time after the loss until Ceph responds to all requests again, if keepone does not help.
	Alone time.Duration
	// Helped is the time after keepone has proven that the node is off. 0: keepone can't help.
	Helped time.Duration
	// Unproven is the time after keepone has declared the node down without a proof. 0: keepone can't help.
	// For a node that holds a volume, Helped applies instead.
	Unproven time.Duration
	// ReadLease is the time after the loss for which the volumes wait in that case, because the node's OSDs may still serve reads.
	ReadLease time.Duration
	// Never is why Ceph does not respond until the node returns, or until it has restored missing copies; empty: it does.
	Never string
}

// Recovery predicts how Ceph survives the loss of a node.
func (s Survey) Recovery(node core.NodeSpec) Recovery {
	l, lost := s.Layout, s.Layout.on(node).running()
	if lost.none() {
		return Recovery{}
	}
	r := Recovery{}
	var monitors, osds time.Duration // until the others do without them
	if len(lost.monitors) > 0 {
		monitors = 2*l.seconds(lease) + l.seconds(electionTimeout)
		r.Helped = electionTime
		r.Unproven = l.seconds(electionTimeout)
	}
	if len(lost.osds) > 0 {
		osds = l.seconds(heartbeatGrace) + reportTime
		if l.reporters(lost) < int(l.value(minReporters)) {
			osds = l.seconds(reportTimeout)
		}
		mapChange := l.seconds(proposeInterval)
		if l.hasMonitorsBesideOSDs() {
			mapChange = min(mapChange, quickMapChange)
		}
		r.Helped += mapChanges * mapChange
		r.Unproven += mapChanges * l.seconds(proposeInterval)
		r.ReadLease = s.readLease()
		if !s.Access.MarksDown {
			r.Helped = 0
			r.Unproven = 0
		}
	}
	r.Alone = max(monitors, osds)
	for _, m := range lost.monitors {
		r.Lost = append(r.Lost, "mon."+m.Name)
	}
	for _, o := range lost.osds {
		r.Lost = append(r.Lost, "osd."+strconv.Itoa(o.ID))
	}
	r.Never = s.blockedWithout(lost)
	return r
}

// readLease returns the longest read lease of the pools that keepone's volumes use.
func (s Survey) readLease() time.Duration {
	usual := s.Layout.seconds(heartbeatGrace) * readLeasePercent / 100
	var longest time.Duration
	for _, p := range s.pools() {
		longest = max(longest, cmp.Or(p.ReadLease, usual))
	}
	return cmp.Or(longest, usual)
}

// LongLeases returns the pools that keepone's volumes write to, and that have no read lease of their own.
func (s Survey) LongLeases() []string {
	var names []string
	for _, p := range s.pools() {
		isWritten := slices.ContainsFunc(s.Uses, func(u Use) bool { return u.Pool == p.Name && !u.ReadOnly })
		if isWritten && p.ReadLease == 0 {
			names = append(names, p.Name)
		}
	}
	return names
}

// hasMonitorsBesideOSDs reports whether each monitor runs on a machine with OSDs. keepone can change the settings only of
// monitors on its nodes.
func (l Layout) hasMonitorsBesideOSDs() bool {
	return !slices.ContainsFunc(l.Monitors, func(m Monitor) bool {
		return len(l.on(core.NodeSpec{Name: core.NodeFromHostName(m.Host), Links: m.At}).osds) == 0
	})
}

// reporters returns how many reports of a lost OSD Ceph can count: one for each other host.
func (l Layout) reporters(lost daemons) int {
	seen := map[string]bool{}
	for _, o := range l.OSDs {
		if !o.Up || slices.ContainsFunc(lost.osds, func(other OSD) bool { return other.ID == o.ID }) {
			continue
		}
		from := o.Host
		if l.Settings[reporterLevel] == "osd" {
			from = strconv.Itoa(o.ID)
		}
		seen[from] = true
	}
	return len(seen)
}

// blockedWithout returns why Ceph would not respond, or keep data read-only, without some daemons.
func (s Survey) blockedWithout(lost daemons) string {
	if !s.Layout.quorumWithout(lost) {
		return "its monitors would have no quorum"
	}
	for _, p := range s.pools() {
		if left := p.without(lost); left < p.MinSize {
			return fmt.Sprintf("pool %s would have %s of some data, and its min_size is %d", p.Name, copies(left), p.MinSize)
		}
		for _, o := range lost.osds {
			if left, isLower := p.LeftNow[o.Host]; isLower && left < p.MinSize {
				return fmt.Sprintf("pool %s is degraded or backfilling, and would have %s of some data; its min_size is %d", p.Name, copies(left), p.MinSize)
			}
		}
	}
	return ""
}

// quorumWithout reports whether the monitors have a quorum without those that are lost.
func (l Layout) quorumWithout(lost daemons) bool {
	left := 0
	for _, m := range l.Monitors {
		if m.InQuorum && !slices.ContainsFunc(lost.monitors, func(other Monitor) bool { return other.Name == m.Name }) {
			left++
		}
	}
	return left > len(l.Monitors)/2
}

// pools returns the pools that keepone's volumes use.
func (s Survey) pools() []Pool {
	var list []Pool
	for _, p := range s.Layout.Pools {
		if slices.ContainsFunc(s.Uses, func(u Use) bool { return u.Pool == p.Name }) {
			list = append(list, p)
		}
	}
	return list
}

// without returns the number of copies that some data has without the hosts of the lost OSDs.
func (p Pool) without(lost daemons) int {
	left, hosts := p.Copies, map[string]bool{}
	for _, o := range lost.osds {
		if !hosts[o.Host] {
			hosts[o.Host] = true
			left -= p.OnHost[o.Host]
		}
	}
	return max(0, left)
}

func copies(n int) string {
	switch n {
	case 0:
		return "no copy"
	case 1:
		return "1 copy"
	}
	return fmt.Sprintf("%d copies", n)
}
