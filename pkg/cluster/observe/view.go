package observe

import (
	"cmp"
	"maps"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

const (
	// reportValid is how long a report counts: several report intervals, and less than a lease.
	reportValid = 2500 * time.Millisecond
	// settleAfter is when a new leader has all reports that it will get. Each daemon sends one
	// within ReportEvery, and may lose one to the change of leaders.
	settleAfter = 2 * time.Second
	// settleEarlyAfter is how long a node must have heard the others, so that it can be settled sooner as a leader.
	settleEarlyAfter = 10 * time.Second
	// stopTimeout is how long a stop may take after its container has ended. Until then it writes
	// back, unmounts and unmaps, and its storage client must not be cut off.
	stopTimeout = 35 * time.Second
)

// View returns what the leader sees now.
func (o *Observer) View(state core.State, now boottime.Time, voters []core.NodeName) core.View {
	o.mu.Lock()
	defer o.mu.Unlock()
	v := core.View{Self: o.self, Voters: voters, Nodes: map[core.NodeName]core.NodeView{}, LeaseOver: map[core.ServiceName]core.Epoch{}}
	v.Hosts = o.hostViews(state.Spec, now)
	v.Gaps = o.gaps.recent(now)
	for name := range state.Nodes {
		v.Nodes[name] = o.node(name, now, state.Spec.Timing)
	}
	v.Settled = o.isSettled(&state, v, now)
	for name, svc := range state.Services {
		// I5: as long as State lets the lease be renewed, an acknowledgement may be under way that
		// is not recorded here yet. After that it is recorded before it is sent, and not sent if
		// State has changed.
		if svc.Grant == nil || o.leases == nil || state.LeaseRenewable(name) {
			continue
		}
		if o.leases.Expired(guard.GrantID{Service: name, Epoch: svc.Grant.Epoch}, now) {
			v.LeaseOver[name] = svc.Grant.Epoch
		}
	}
	return v
}

// isSettled reports whether this node leads, and has all reports that it will get.
func (o *Observer) isSettled(state *core.State, v core.View, now boottime.Time) bool {
	if o.leases == nil {
		return false
	}
	if now.Sub(o.termBegan) >= settleAfter || o.settledEarly {
		return true
	}
	// After a common boot the first reports arrive before the nodes have checked what they can run.
	if now.Sub(o.since) < settleEarlyAfter || !hasAllReportsAfterLoss(state, v) {
		return false
	}
	o.settledEarly = true
	return true
}

// hasAllReportsAfterLoss reports whether a node is proven off, and every other one is online and has reported. The VMs of
// that node wait for a settled leader. Without a loss nothing does.
func hasAllReportsAfterLoss(state *core.State, v core.View) bool {
	off := map[core.NodeName]bool{}
	for _, node := range state.OffNodes() {
		off[node.Name] = true
	}
	for name, seen := range v.Nodes {
		isOnline := seen.Live == core.LiveOnline
		hasReported := isOnline && seen.Report != nil && seen.Report.BootID == seen.BootID
		// I3: the missing report might show that the lost node is still heard.
		if !hasReported && (isOnline || !off[name]) {
			return false
		}
	}
	return len(off) > 0
}

// node returns the view of one node.
func (o *Observer) node(name core.NodeName, now boottime.Time, t core.Timing) core.NodeView {
	s, ok := o.nodes[name]
	if !ok {
		s = &nodeRecord{}
	}
	live, silent, heard := o.liveness(s, now, t)
	v := core.NodeView{
		Silent: silent, BootID: s.last.BootID, Live: live, NeverHeard: !heard, LastHeard: heartbeatAge(s.heard, now),
		Daemon:      s.last.Flags&guard.DaemonHealthy != 0,
		Maintenance: s.last.Flags&guard.MaintenanceAccepted != 0, Watchdog: s.last.Watchdog,
		// A guard ignores an acknowledgement that is older than a lease. Those of earlier leaders
		// are older than the barrier.
		MaintenanceSent: o.leases != nil && s.heard < o.leases.AckExpiry(s.maintenanceSent),
	}
	if !v.Daemon {
		v.DaemonSilent = now.Sub(max(s.daemonHeard, o.since))
	}
	if silent := now.Sub(max(s.reported, o.termBegan)); o.leases != nil && silent >= reportValid {
		v.DaemonSilent = max(v.DaemonSilent, silent)
	}
	if v.Live != core.LiveOnline {
		v.SignsOfLife = s.signs
	}
	for _, held := range s.last.Services {
		if held.State == guard.ServiceStuck {
			v.Stuck = append(v.Stuck, held.Service)
		}
		if since, contained := s.containedSince[held.Service]; contained && now.Sub(since) > stopTimeout {
			v.Contained = append(v.Contained, held.Service)
		}
	}
	if s.offProof != nil && v.Live != core.LiveOnline {
		off := *s.offProof
		v.OffProof = &off
	}
	if s.report != nil && now.Sub(s.reported) < reportValid {
		r := *s.report
		r.Ready = maps.Clone(r.Ready)
		v.Report = &r
		// Half of Timing.Suspect leaves time to save the node's lease: see core.BetterConnectedLeader.
		reportsOutlastHeartbeats := s.reported.Sub(max(s.heard, o.since)) > t.Suspect/2
		v.OnlyReports = v.Live != core.LiveOnline && reportsOutlastHeartbeats
	}
	return v
}

// liveness returns the state of a node, for how long it has been silent, and whether it was heard.
func (o *Observer) liveness(s *nodeRecord, now boottime.Time, t core.Timing) (live core.Liveness, silent time.Duration, heard bool) {
	silent = now.Sub(max(s.heard, o.since, s.heardByPredecessor))
	heard = s.heard != 0 && s.heard >= o.since
	if s.wasDown {
		silent, heard = now.Sub(s.heard), true
	}
	live = livenessOf(heard, silent, t)
	// I3: no heartbeat has arrived since the reading of off began. It proves the same as it does
	// after Timing.Suspect.
	if live == core.LiveOnline && s.offProof != nil && silent >= t.Late() {
		live = core.LiveSuspect
	}
	return live, silent, heard
}

// livenessOf returns the state of a node that has been silent for that long. A node that was never
// heard is unknown until Timing.Down, and down after that.
func livenessOf(heard bool, silent time.Duration, t core.Timing) core.Liveness {
	switch {
	case silent >= t.Down:
		return core.LiveDown
	case !heard:
		return core.LiveUnknown
	case silent >= t.Suspect:
		return core.LiveSuspect
	}
	return core.LiveOnline
}

// Late returns the online nodes whose BMCs should be read, with their boot. It includes only nodes whose BMC this node
// has identified while the node was up. The BMC of another machine could otherwise end a healthy node's grant after
// the first lost packets.
func (o *Observer) Late(state core.State, now boottime.Time) map[core.NodeName]core.BootID {
	o.mu.Lock()
	defer o.mu.Unlock()
	self, t := o.nodes[o.self], state.Spec.Timing
	if self == nil || self.report == nil {
		return nil
	}
	var found map[core.NodeName]core.BootID
	for name := range state.Nodes {
		s := o.nodes[name]
		if s == nil || name == o.self || !self.report.BMCIdentities[name].Verified {
			continue
		}
		if live, silent, _ := o.liveness(s, now, t); live == core.LiveOnline && silent >= readAfter(t) {
			if found == nil {
				found = map[core.NodeName]core.BootID{}
			}
			found[name] = s.last.BootID
		}
	}
	return found
}

// Suspects returns the nodes that have been silent for Timing.Suspect, with their committed boot. A node
// that loses its power just after a boot has a newer one, which is never committed.
func (o *Observer) Suspects(state core.State, now boottime.Time) map[core.NodeName]core.BootID {
	o.mu.Lock()
	defer o.mu.Unlock()
	found := map[core.NodeName]core.BootID{}
	for name, node := range state.Nodes {
		s := o.nodes[name]
		if s == nil {
			s = &nodeRecord{}
		}
		live, _, _ := o.liveness(s, now, state.Spec.Timing)
		if name != o.self && (live == core.LiveSuspect || live == core.LiveDown) {
			found[name] = cmp.Or(node.BootID, s.last.BootID)
		}
	}
	return found
}
