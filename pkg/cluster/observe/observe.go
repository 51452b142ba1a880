// Package observe turns heartbeats, readings and reports into the View that core.Decide uses: how
// long each node has been silent, which boots are suspect or down, and which leases are certainly
// over. Every node keeps these facts, so a new leader knows at once who is silent. Only the leader
// counts leases, and each term counts them from its own barrier.
package observe

import (
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// maxEarlierBoots limits how many earlier boots of a node are remembered. The oldest is forgotten first.
const maxEarlierBoots = 32

// Observer collects facts. It may be used by many goroutines. Time is always an argument.
type Observer struct {
	mu           sync.Mutex
	self         core.NodeName
	since        boottime.Time // this node has been listening since then: earlier silence says nothing
	anyHeard     boottime.Time // newest heartbeat of any other node
	unheardUntil boottime.Time // end of the last time without any heartbeat; 0: there was none
	nodes        map[core.NodeName]*nodeRecord
	hosts        map[core.NodeName]hostRecord
	gaps         gapLog
	leases       *guard.LeaderLeases // nil while this node does not lead
	term         uint64              // of leases
	termBegan    boottime.Time
	settledEarly bool   // all reports were there before settleAfter
	changed      func() // called without the lock when a decision may change
}

// nodeRecord has what was seen of one node.
type nodeRecord struct {
	heard              boottime.Time // newest heartbeat, over any link
	wasDown            bool          // it was already down when this node stopped hearing all others
	overdue            bool          // its next heartbeat is overdue, and changed was called for that
	heardByPredecessor boottime.Time // the last leader heard it until then
	daemonHeard        boottime.Time // newest heartbeat that called its daemon healthy
	maintenanceSent    boottime.Time // arrival of the last heartbeat that was acknowledged with maintenance mode
	links              map[int]boottime.Time
	last               guard.Heartbeat
	earlierBoots       []core.BootID // oldest first
	containedSince     map[core.ServiceName]boottime.Time
	offProof           *core.Proof
	signs              core.SignsOfLife // since its newest heartbeat
	report             *core.Report
	reported           boottime.Time
}

// New returns an observer that listens since now. It calls changed when a fact may change a
// decision.
func New(self core.NodeName, now boottime.Time, changed func()) *Observer {
	return &Observer{
		self:     self,
		since:    now,
		anyHeard: now,
		nodes:    map[core.NodeName]*nodeRecord{},
		hosts:    map[core.NodeName]hostRecord{},
		changed:  changed,
	}
}

func (o *Observer) record(name core.NodeName) *nodeRecord {
	s, ok := o.nodes[name]
	if !ok {
		s = &nodeRecord{links: map[int]boottime.Time{}}
		o.nodes[name] = s
	}
	return s
}

// Heard records a verified heartbeat. It voids an earlier reading that the node is off. A heartbeat
// of an earlier boot is late or replayed, and is ignored.
func (o *Observer) Heard(a guard.Arrival, t core.Timing) {
	o.mu.Lock()
	s := o.record(a.Heartbeat.Node)
	if !s.accepts(a.Heartbeat.BootID) {
		o.mu.Unlock()
		return
	}
	o.noteSilence(a, t)
	s.wasDown, s.overdue = false, false
	mayChangeDecision := s.last.BootID != a.Heartbeat.BootID || s.last.Flags != a.Heartbeat.Flags ||
		s.last.Watchdog != a.Heartbeat.Watchdog || a.At.Sub(s.heard) > time.Second
	if s.last.BootID != a.Heartbeat.BootID || s.last.Seq < a.Heartbeat.Seq { // the other link may be slower
		s.last = a.Heartbeat
	}
	s.noteContained(a)
	if a.Heartbeat.Flags&guard.DaemonHealthy != 0 {
		s.daemonHeard = max(s.daemonHeard, a.At)
	}
	s.heard = max(s.heard, a.At)
	s.links[a.Link] = max(s.links[a.Link], a.At)
	s.offProof = nil // I3: the node runs, whatever its BMC reported
	s.signs = core.SignsOfLife{}
	mayChangeDecision = o.noteOverdue(a.At, t) || mayChangeDecision
	o.mu.Unlock()
	if mayChangeDecision {
		o.changed()
	}
}

// noteContained remembers since when the node's guard has reported each service as contained.
func (s *nodeRecord) noteContained(a guard.Arrival) {
	was := s.containedSince
	s.containedSince = nil
	for _, held := range a.Heartbeat.Services {
		if held.State != guard.ServiceContained {
			continue
		}
		if s.containedSince == nil {
			s.containedSince = map[core.ServiceName]boottime.Time{}
		}
		since, before := was[held.Service]
		if !before || s.last.BootID != a.Heartbeat.BootID {
			since = a.At
		}
		s.containedSince[held.Service] = since
	}
}

// noteSilence restarts the count of silence if no other node at all was heard for Timing.Suspect before this heartbeat.
// The cause was then this node, a switch, or a power supply that all nodes share, so that time must not count against
// a node that is heard a little later. A node that was already down stays down.
func (o *Observer) noteSilence(a guard.Arrival, t core.Timing) {
	if a.Heartbeat.Node == o.self {
		return
	}
	o.gaps.heard(a)
	if a.At.Sub(o.anyHeard) > t.Suspect {
		for _, s := range o.nodes {
			if s.heard != 0 && o.anyHeard.Sub(max(s.heard, o.since)) >= t.Down {
				s.wasDown = true
			}
		}
		o.since, o.unheardUntil = a.At, a.At
	}
	o.anyHeard = max(o.anyHeard, a.At)
}

// noteOverdue reports whether some node's heartbeat has become overdue since the last call. It is called with each
// heartbeat of any node, so the leader notices a late node in time without a timer.
func (o *Observer) noteOverdue(now boottime.Time, t core.Timing) bool {
	found := false
	for _, s := range o.nodes {
		if !s.overdue && s.heard != 0 && now.Sub(s.heard) > overdueAfter(t) {
			s.overdue, found = true, true
		}
	}
	return found
}

// Up returns for how long this node has been up and has heard another one.
func (o *Observer) Up(boot, now boottime.Time) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return max(now.Sub(max(boot, o.unheardUntil)), 1) // version 0.5.0 takes 0 for a long time
}

// accepts returns whether a heartbeat of this boot counts, and remembers the boot that it replaces.
func (s *nodeRecord) accepts(boot core.BootID) bool {
	was := s.last.BootID
	if was == boot {
		return true
	}
	if slices.Contains(s.earlierBoots, boot) {
		return false
	}
	if was != "" {
		s.earlierBoots = append(s.earlierBoots, was)
		s.earlierBoots = s.earlierBoots[max(0, len(s.earlierBoots)-maxEarlierBoots):]
	}
	return true
}

// ReadOff records a proof that a node is off, read from its BMC since began. It does not count if the
// node was heard after began. The reading proves the end of every boot that is known by then, so the
// proof may be of an earlier boot than the newest one that was heard.
func (o *Observer) ReadOff(name core.NodeName, began boottime.Time, p core.Proof) {
	o.mu.Lock()
	s := o.record(name)
	valid := s.heard < began
	if valid {
		s.offProof = &p
	}
	o.mu.Unlock()
	if valid {
		o.changed()
	}
}

// ReadOn records a reading that a node is on, which voids an earlier reading that the node is off.
func (o *Observer) ReadOn(name core.NodeName) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.record(name).offProof = nil
}

// AddSigns adds other signs of a silent node, read since began. They do not count if it was heard
// after that.
func (o *Observer) AddSigns(name core.NodeName, began boottime.Time, add func(*core.SignsOfLife)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s := o.record(name); s.heard < began {
		add(&s.signs)
	}
}

// Hears returns the members whose heartbeats arrive here now, including this node's own guard.
// Single lost heartbeats do not matter.
func (o *Observer) Hears(state core.State, now boottime.Time) []core.NodeName {
	o.mu.Lock()
	defer o.mu.Unlock()
	var heard []core.NodeName
	for _, name := range state.NodeNames() {
		s, ok := o.nodes[name]
		if ok && s.heard != 0 && now.Sub(s.heard) < state.Spec.Timing.HeardWithin() {
			heard = append(heard, name)
		}
	}
	return heard
}

// Reported records a node's report about itself.
func (o *Observer) Reported(name core.NodeName, now boottime.Time, r core.Report) {
	o.mu.Lock()
	s := o.record(name)
	// A new leader grants nothing before it has heard what each node has.
	mayChangeDecision := s.report == nil || s.reported < o.termBegan || now.Sub(s.reported) >= reportValid || !sameReport(*s.report, r)
	s.report, s.reported = &r, now
	o.mu.Unlock()
	if mayChangeDecision {
		o.changed()
	}
}

// sameReport reports whether two reports of a node say the same. Its uptimes, and the times of its
// connections, always grow.
func sameReport(a, b core.Report) bool {
	if !maps.EqualFunc(a.Uplinks, b.Uplinks, core.Uplink.Same) {
		return false
	}
	a.Uptime = b.Uptime
	a.ManagerUptime = b.ManagerUptime
	a.Uplinks = b.Uplinks
	return reflect.DeepEqual(a, b)
}

// BeginTerm counts leases from the leader's barrier on.
func (o *Observer) BeginTerm(term uint64, barrier boottime.Time, t core.Timing) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.leases = guard.NewLeaderLeases(barrier, t.Lease, t.LeaseMargin)
	o.term = term
	o.termBegan = barrier
	o.settledEarly = false
}

// ChangeTiming counts leases by another timing from now on, if this node still leads in the term.
// Leases of both lengths may have been acknowledged before (I5).
func (o *Observer) ChangeTiming(term uint64, now boottime.Time, t core.Timing) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.leases != nil && o.term == term {
		o.leases, o.termBegan = guard.NewLeaderLeases(now, t.Lease, t.LeaseMargin), now
	}
}

// TrustPredecessor assumes that the previous leader heard each node that is online in State until Timing.Suspect
// before the barrier. If this node does not hear such a node, there is then time to move
// leadership to one that does, before the node counts as down.
func (o *Observer) TrustPredecessor(state core.State, barrier boottime.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for name, node := range state.Nodes {
		if node.State == core.NodeOnline {
			o.record(name).heardByPredecessor = barrier.Add(-state.Spec.Timing.Suspect)
		}
	}
}

// EndTerm stops counting the leases of a term. It may be called late: those of a later term stay.
func (o *Observer) EndTerm(term uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.term == term {
		o.leases = nil
	}
}

// NoteAck records an acknowledgement before it is sent: the leases that it renews, and maintenance
// mode (I5). It returns false if the acknowledgement must not be sent, because this node does not
// lead or has not passed the barrier of that term. Then its State may lack what an earlier leader
// committed.
func (o *Observer) NoteAck(to core.NodeName, ack guard.Ack, arrived boottime.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.leases == nil || o.term != ack.Term {
		return false
	}
	for _, r := range ack.Grants {
		o.leases.Acked(r, arrived)
	}
	if ack.Maintenance > 0 {
		s := o.record(to)
		s.maintenanceSent = max(s.maintenanceSent, arrived)
	}
	return true
}

// Links returns for how long each link of a node has been silent, by the link's number.
func (o *Observer) Links(name core.NodeName, now boottime.Time) map[int]time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	silent := map[int]time.Duration{}
	if s, ok := o.nodes[name]; ok {
		for link, at := range s.links {
			silent[link] = now.Sub(at)
		}
	}
	return silent
}

// Beat returns the newest heartbeat of a node and when it arrived. It returns false if none has arrived.
func (o *Observer) Beat(name core.NodeName) (guard.Heartbeat, boottime.Time, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s, ok := o.nodes[name]
	if !ok || s.heard == 0 {
		return guard.Heartbeat{}, 0, false
	}
	return s.last, s.heard, true
}

// Ack returns the leader's response to a heartbeat, with the grants of the boot that sent it. It returns false if
// the heartbeat must not be acknowledged.
func Ack(state core.State, h guard.Heartbeat, term uint64, now core.Time) (guard.Ack, bool) {
	node, ok := state.Nodes[h.Node]
	if !ok || node.BootID != h.BootID {
		return guard.Ack{}, false // I4: only a committed boot can have a grant
	}
	if !node.MayRenewLease(h.Watchdog) {
		return guard.Ack{}, false // I5: the present state of its watchdog is committed first
	}
	ack := guard.Ack{BootID: h.BootID, Seq: h.Seq, Sent: h.Sent, Term: term, Lease: state.Spec.Timing.Lease}
	for _, t := range state.Leases(h.BootID) {
		ack.Grants = append(ack.Grants, guard.GrantID{Service: t.Service, Epoch: t.Epoch})
	}
	if m := state.Maintenance; m.On && m.Accepted[node.Name] == node.BootID {
		ack.Maintenance = max(0, m.End.Sub(now)) // I5: State has every holder that runs without a lease
	}
	return ack, true
}

// AckStands returns whether State, read after NoteAck, still renews the leases that the
// acknowledgement renews. I3: otherwise a fence was ordered meanwhile, and counts on the lease as
// it was. The next heartbeat is acknowledged without that lease.
func AckStands(state core.State, ack guard.Ack) bool {
	return slices.EqualFunc(state.Leases(ack.BootID), ack.Grants, func(t core.Target, r guard.GrantID) bool {
		return t.Service == r.Service && t.Epoch == r.Epoch
	})
}
