package core

import (
	"cmp"
	"slices"
	"strings"
)

// placeService grants a service without a grant to the best candidate. If there is none, it records
// why.
func (d *decider) placeService(name ServiceName) {
	svc := d.s.Services[name]
	if d.s.managed() {
		if !d.s.Maintenance.On {
			d.placeForManager(svc)
		}
		return
	}
	if svc.Stopped {
		d.setBlocked(name, "")
		return
	}
	if d.s.Maintenance.On || d.now < svc.NotBefore {
		return
	}
	d.raiseEpoch(svc)
	svc = d.s.Services[name]
	found, why := d.candidates(svc, "")
	if len(found) == 0 {
		d.setBlocked(name, why)
		return
	}
	to := d.chooseDestination(svc, found)
	if !d.v.Settled && (!svc.Move.allows(to) || to != d.announcedOr(svc, to)) {
		return // the intended node may not have reported to this leader yet
	}
	d.grantTo(svc, to, StageRunning)
}

// grantTo grants the service to the node.
func (d *decider) grantTo(svc Service, to NodeName, stage Stage) {
	d.propose(GrantService{
		Service: svc.Name, Node: to, BootID: d.s.Nodes[to].BootID, Expect: svc.Epoch, Cause: nextCause(svc), Stage: stage,
	})
}

// nextCause returns the cause of the next grant: that of the last grant's end. A holder that is
// fenced at an operator's request vacates the service by itself when its lease expires. The next grant
// completes the failover then.
func nextCause(svc Service) Cause {
	if svc.FailoverRequested() {
		return CauseFailover
	}
	return cmp.Or(svc.LastGrant.Cause, CauseStart)
}

// FailoverRequested reports whether an operator has requested a failover from the service's newest
// grant.
func (svc Service) FailoverRequested() bool {
	return svc.Move != nil && svc.Move.FenceHolder && svc.Move.Epoch == svc.Epoch
}

// allows reports whether the requested move may end on the node.
func (m *Move) allows(name NodeName) bool {
	if m == nil || name == m.To {
		return true
	}
	return m.To == "" && name != m.From
}

// raiseEpoch raises the epoch to the highest one that a node has seen in the image (I2).
//
// After `keepone recover` or a restore, that may be the epoch of a grant that State does not have.
// It may also be the epoch that a fence wrote when it cut off the last holder, which is one above
// the holder's. Both look the same. The next grant is above it in either case, so an epoch may be
// skipped.
func (d *decider) raiseEpoch(svc Service) {
	var highest Epoch
	for _, name := range d.s.NodeNames() {
		if r := d.v.Nodes[name].Report; r != nil {
			highest = max(highest, r.Ready[svc.Name].ImageEpoch)
		}
	}
	if highest > svc.Epoch {
		d.propose(RaiseEpoch{Service: svc.Name, Epoch: highest})
	}
}

// candidates returns the nodes that could take the service now, best first, without the named one.
// If there is none, why has the reason for each node.
func (d *decider) candidates(svc Service, without NodeName) (found []NodeName, why string) {
	whys := map[string][]string{}
	for _, node := range d.s.Spec.Nodes {
		if node.Witness || node.Name == without {
			continue
		}
		if reason := d.vetoReason(svc, without, node.Name); reason != "" {
			whys[reason] = append(whys[reason], string(node.Name))
			continue
		}
		found = append(found, node.Name)
	}
	ranks := d.rank(svc, found)
	slices.SortStableFunc(found, func(a, b NodeName) int {
		ra, rb := ranks[a], ranks[b]
		return cmp.Or(slices.Compare(ra[:], rb[:]), cmp.Compare(a, b))
	})
	if len(found) == 0 && len(whys) == 0 {
		return nil, "the cluster has no other node"
	}
	return found, joinReasons(whys)
}

// joinReasons returns each reason once, with the nodes that it applies to.
func joinReasons(whys map[string][]string) string {
	var list []string
	for reason, names := range whys {
		slices.Sort(names)
		list = append(list, strings.Join(names, ", ")+": "+reason)
	}
	slices.Sort(list)
	return strings.Join(list, "; ")
}

// vetoReason returns why the service must not move from one node to another now, or "". from may be empty.
func (d *decider) vetoReason(svc Service, from, to NodeName) string {
	if reason := d.ineligibleReason(svc, to); reason != "" {
		return reason
	}
	return d.v.UnreachableAfterMove(svc.Name, from, to)
}

// ineligibleReason returns why the node can't take the service now, or "".
func (d *decider) ineligibleReason(svc Service, name NodeName) string {
	node, member := d.s.Nodes[name]
	v := d.v.Nodes[name]
	ready, checked := Ready{}, false
	if v.Report != nil {
		ready, checked = v.Report.Ready[svc.Name]
	}
	switch {
	case !d.s.Spec.MayHold(name, svc.Name):
		return "not eligible according to the cluster document"
	case !member:
		return "has not joined"
	case node.State == NodeFenced:
		return "fenced; it has to reboot first"
	case v.Live != LiveOnline || !node.State.isOnlineOrNew():
		return "no heartbeats" + stateSuffix(node.State)
	case node.State != NodeOnline || v.BootID != node.BootID:
		return "it has rebooted and not reported yet"
	case node.Standby:
		return "standby"
	case !v.Daemon || v.Report == nil || v.Report.BootID != node.BootID:
		return "its daemon does not respond"
	case d.s.openFence(node.BootID) != nil:
		return "being fenced"
	case checked && !ready.OK:
		return ready.Reason
	case !d.s.UsesDocument(v.Report, d.now):
		return "it still uses an older cluster document"
	case v.Report.holds(svc.Name):
		return "an earlier start has not been cleaned up" + prefixed(": ", v.Report.Leftovers[svc.Name])
	case !checked:
		return "it has not checked the image yet"
	}
	if d.s.Spec.PolicyOf(svc.Name).FenceableOnly {
		if p := Fenceable(d.s, d.v, name, svc.Name); !p.OK {
			// the next failover would need an operator
			return "could not be fenced if it were lost: " + p.Problem
		}
	}
	return ""
}

// prefixed returns text after the prefix, or "" if text is empty.
func prefixed(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

// rank returns a sort key for each candidate; the lowest is the best. It prefers, in this order:
//
//  1. a node on which clients can reach the service
//  2. a node on which the service has not failed, or else the one with the oldest failure
//  3. the order of the service's preferred nodes
//  4. the last holder
//  5. a node that is not the leader
//  6. the node with the fewest grants
func (d *decider) rank(svc Service, names []NodeName) map[NodeName][6]int {
	grants := map[NodeName]int{}
	for _, other := range d.s.Services {
		if other.Grant != nil {
			grants[other.Grant.Node]++
		}
	}
	ranks := make(map[NodeName][6]int, len(names))
	for _, name := range names {
		avoid := 0
		if until := svc.AvoidUntil[name]; until > d.now {
			avoid = int(until)
		}
		ranks[name] = [6]int{
			d.networkRank(svc, name),
			avoid,
			d.preference(svc, name),
			boolToInt(name != svc.LastHolder),
			boolToInt(name == d.v.Self),
			grants[name],
		}
	}
	return ranks
}

// preference returns the node's place in the service's list of preferred nodes. Nodes that are not
// in the list share the last place.
func (d *decider) preference(svc Service, name NodeName) int {
	prefer := d.s.Spec.Service(svc.Name).Prefer
	if i := slices.Index(prefer, name); i >= 0 {
		return i
	}
	return len(prefer)
}

// stateSuffix returns the state of a node that is not heard, for a message.
func stateSuffix(state NodeState) string {
	if state.isOnlineOrNew() {
		return ""
	}
	return ", " + string(state)
}

// isOnlineOrNew reports whether the node is neither suspect, down nor fenced.
func (s NodeState) isOnlineOrNew() bool { return s == NodeOnline || s == NodeNew }

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

func keepOnly(names []NodeName, name NodeName) []NodeName {
	if slices.Contains(names, name) {
		return []NodeName{name}
	}
	return nil
}

// PreferredLeader returns the voter that should lead instead of this node, or "".
//
// The leader should receive the heartbeats of all holders. It should not be a holder itself, so
// that one power cut does not cost an election too. A node that has to be fenced can't lead,
// because it can't order its own fence.
func PreferredLeader(s State, v View) NodeName {
	if by := s.BetterConnectedLeader(v); by != "" {
		return by
	}
	if !s.isBusy(v.Self) {
		return ""
	}
	var other NodeName
	for _, name := range v.Voters {
		n := v.Nodes[name]
		if name == v.Self || s.maySoonBeFenced(name) {
			continue
		}
		if n.Live != LiveOnline || !n.Daemon || !s.HearsAll(v, name) {
			continue
		}
		if !s.isBusy(name) {
			return name
		}
		other = cmp.Or(other, name)
	}
	if s.maySoonBeFenced(v.Self) {
		return other // one holder can order the fence of another
	}
	return ""
}

// isBusy reports whether the node has a grant or may soon be fenced.
func (s *State) isBusy(name NodeName) bool {
	for _, svc := range s.Services {
		if svc.isHeldBy(name) {
			return true
		}
	}
	return s.maySoonBeFenced(name)
}

// maySoonBeFenced reports whether a fence of the whole node was requested, an operator declared it
// lost, or it is releasing a service.
func (s *State) maySoonBeFenced(name NodeName) bool {
	for _, svc := range s.Services {
		if svc.failoverPending() && svc.Grant.Node == name {
			return true
		}
		if g := svc.Grant; g != nil && g.Node == name && g.Phase == PhaseReleasing {
			return true // if the release hangs, the node is fenced
		}
	}
	return s.hasOpenFenceRequest(name)
}

// hasOpenFenceRequest reports whether an operator or Pacemaker waits for a fence of the node.
func (s *State) hasOpenFenceRequest(name NodeName) bool {
	return slices.ContainsFunc(s.Requests, func(r Request) bool {
		return r.State == RequestOpen && r.Kind == RequestFence && r.Node == name
	})
}

// Candidates returns the nodes that Decide could grant the service to now, best first, without the
// named one. vetoes has the reason for each other node that is not a witness.
func Candidates(s State, v View, now Time, service ServiceName, without NodeName) (found []NodeName, vetoes map[NodeName]string) {
	d := &decider{s: s, v: v, now: max(now, s.Now)}
	svc := s.Services[service]
	found, _ = d.candidates(svc, without)
	vetoes = map[NodeName]string{}
	for _, node := range s.Spec.Nodes {
		if why := d.vetoReason(svc, without, node.Name); why != "" && !node.Witness && node.Name != without {
			vetoes[node.Name] = why
		}
	}
	return found, vetoes
}

// HoldsOrMayHold reports whether a node may run a service, or still runs it after the document has excluded the node. Such
// a node has to monitor what the service depends on.
func (s *State) HoldsOrMayHold(node NodeName, service ServiceName) bool {
	g := s.Services[service].Grant
	return s.Spec.MayHold(node, service) || (g != nil && g.Node == node)
}
