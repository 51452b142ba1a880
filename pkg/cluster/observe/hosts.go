package observe

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// hostRecord has the newest heartbeat of a host that runs only keepone-guard.
type hostRecord struct {
	heard        boottime.Time
	boot         core.BootID
	earlierBoots []core.BootID // oldest first
	returning    returningBoot
	seq          uint64      // the highest one of the boot
	flags        guard.Flags // of that heartbeat
	impact       *core.Impact
	impactAt     core.Time
}

// returningBoot counts the heartbeats of an earlier boot that have arrived since the last one of the present boot.
type returningBoot struct {
	boot  core.BootID
	seq   uint64 // the highest one
	count int
}

// heartbeatsToReturn is how many heartbeats with rising numbers make an earlier boot the present one again. Boot IDs
// have no order. So one replayed heartbeat of a boot that this daemon does not know looks like a reboot, and must not
// silence a host that runs.
const heartbeatsToReturn = 3

// HeardHost records a verified heartbeat of a standalone host. The heartbeat gets no acknowledgement,
// because such a host has no lease. A heartbeat of an earlier boot is late or replayed, and is ignored.
func (o *Observer) HeardHost(a guard.Arrival) {
	o.mu.Lock()
	defer o.mu.Unlock()
	r := o.hosts[a.Heartbeat.Node]
	if r.accepts(a.Heartbeat) {
		r.noteFlags(a.Heartbeat)
		r.heard, r.boot = max(r.heard, a.At), a.Heartbeat.BootID
		r.returning = returningBoot{}
		o.gaps.heard(a)
	}
	o.hosts[a.Heartbeat.Node] = r
}

// noteFlags records what the host has announced. Only the newest heartbeat counts, because a slow link
// may deliver an older one after it.
func (r *hostRecord) noteFlags(h guard.Heartbeat) {
	if h.BootID == r.boot && h.Seq <= r.seq {
		return
	}
	r.seq = h.Seq
	r.flags = h.Flags
}

// accepts reports whether a heartbeat counts, and remembers the boot that it replaces.
func (r *hostRecord) accepts(h guard.Heartbeat) bool {
	if r.boot == "" || r.boot == h.BootID {
		return true
	}
	if slices.Contains(r.earlierBoots, h.BootID) {
		switch {
		case r.returning.boot != h.BootID:
			r.returning = returningBoot{boot: h.BootID, seq: h.Seq, count: 1}
		case h.Seq > r.returning.seq:
			r.returning.seq = h.Seq
			r.returning.count++
		}
		if r.returning.count < heartbeatsToReturn {
			return false
		}
	}
	r.earlierBoots = append(r.earlierBoots, r.boot)
	r.earlierBoots = r.earlierBoots[max(0, len(r.earlierBoots)-maxEarlierBoots):]
	return true
}

// AddHostImpact records Ceph's response about a silent standalone host.
func (o *Observer) AddHostImpact(name core.NodeName, impact core.Impact, at core.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	r := o.hosts[name]
	r.impact = &impact
	r.impactAt = at
	o.hosts[name] = r
}

// LastHeard returns when the newest heartbeat of a node or host arrived, or 0 if none did.
func (o *Observer) LastHeard(name core.NodeName) boottime.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	heard := o.hosts[name].heard
	if node, known := o.nodes[name]; known {
		heard = max(heard, node.heard)
	}
	return heard
}

// heartbeatAge returns the value of LastHeard in a view: 0 only if no heartbeat has arrived.
func heartbeatAge(heard, now boottime.Time) time.Duration {
	if heard == 0 {
		return 0
	}
	return max(now.Sub(heard), 1)
}

// hostViews returns the view of each host in the cluster document. As for nodes, a time in which this
// node heard no other node does not count as silence.
func (o *Observer) hostViews(spec core.Spec, now boottime.Time) map[core.NodeName]core.HostView {
	if len(spec.Hosts) == 0 {
		return nil
	}
	all, timing := make(map[core.NodeName]core.HostView, len(spec.Hosts)), spec.Timing.OfHosts()
	for _, host := range spec.Hosts {
		r := o.hosts[host.Name]
		silent := now.Sub(max(r.heard, o.since))
		heard := r.heard != 0 && r.heard >= o.since
		all[host.Name] = core.HostView{
			Live: livenessOf(heard, silent, timing), Silent: silent, BootID: r.boot,
			NeverHeard: !heard, LastHeard: heartbeatAge(r.heard, now),
			ShuttingDown: r.flags&guard.HostShuttingDown != 0, HasCrash: r.flags&guard.HostHasCrash != 0,
			Impact: r.impact, ImpactAt: r.impactAt,
		}
	}
	return all
}
