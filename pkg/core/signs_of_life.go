package core

import (
	"fmt"
	"slices"
	"strings"
)

// SignsOfLife are other observations of a node that fell silent. They are shown to operators, may
// prevent a power-off, and prove nothing.
type SignsOfLife struct {
	Power    string        // response of its BMC: on, off, or an error; empty: not read yet
	Watches  []ServiceName // services whose image still has a watcher on the node
	Corosync bool          // corosync counts the node as a member
	// Impact is Ceph's newest response about a node for which NeedsImpact is true, and ImpactAt its time.
	Impact   *Impact `json:",omitempty"`
	ImpactAt Time    `json:",omitempty"`
}

// PowerReadsOn is SignsOfLife.Power of a BMC that reports on.
const PowerReadsOn = "on"

// PowerPending is SignsOfLife.Power of a BMC that has not responded quickly. Its own timeout has not expired.
const PowerPending = "nothing yet"

// SignsOfLife returns what else is observed of a node that the leader does not hear, or "".
func (s *State) SignsOfLife(v View, name NodeName) string {
	signs := v.Nodes[name].SignsOfLife
	var words []string
	if by := s.heardBy(v, name); len(by) > 0 {
		words = append(words, fmt.Sprintf("its heartbeats reach %s", joinNames(by)))
	}
	if signs.Corosync {
		words = append(words, "corosync counts it as a member")
	}
	if signs.Power != "" {
		words = append(words, "its BMC reports "+signs.Power)
	}
	if len(signs.Watches) > 0 {
		words = append(words, "its storage client still uses "+joinNames(signs.Watches))
	}
	return strings.Join(words, ", ")
}

func joinNames[T ~string](names []T) string {
	words := make([]string, len(names))
	for i, name := range names {
		words[i] = string(name)
	}
	return strings.Join(words, ", ")
}

// heardBy returns the members that report heartbeats from the node, sorted.
func (s *State) heardBy(v View, name NodeName) []NodeName {
	var by []NodeName
	for _, other := range s.NodeNames() {
		n := v.Nodes[other]
		isUp := n.Live == LiveOnline || n.OnlyReports
		if other == name || !isUp || n.Report == nil {
			continue
		}
		if slices.Contains(n.Report.HeartbeatsFrom, name) {
			by = append(by, other)
		}
	}
	return by
}

// BetterConnectedLeader returns a voter that hears every node that the leader hears, and also a
// holder that only the leader does not hear. It also returns a voter whose reports show that it is
// up while its heartbeats do not arrive. It returns "" if there is none.
//
// If one link between two nodes is cut, the holder keeps its lease under such a leader. A leader
// that receives no heartbeats would let every lease end.
func (s *State) BetterConnectedLeader(v View) NodeName {
	heard := 0
	for _, n := range v.Nodes {
		if n.Live == LiveOnline {
			heard++
		}
	}
	for _, name := range s.NodeNames() {
		n := v.Nodes[name]
		isSilentHolder := (n.Live == LiveSuspect || n.Live == LiveDown) && s.holdsGrant(name)
		missesHeartbeats := isSilentHolder || n.OnlyReports
		if name == v.Self || !missesHeartbeats {
			continue
		}
		better := s.heardBy(v, name)
		if n.OnlyReports {
			better = append(better, name)
		}
		for _, by := range better {
			r := v.Nodes[by].Report
			// The voter must hear strictly more nodes, so that leadership does not rotate.
			hearsMore := r != nil && len(r.HeartbeatsFrom) > heard
			if hearsMore && s.HearsAll(v, by) && s.couldLead(v, by) {
				return by
			}
		}
	}
	return ""
}

// couldLead reports whether the node could lead instead of this one.
func (s *State) couldLead(v View, name NodeName) bool {
	n := v.Nodes[name]
	if name == v.Self || !slices.Contains(v.Voters, name) || s.maySoonBeFenced(name) {
		return false
	}
	return n.Daemon || (n.OnlyReports && s.silentToLeaderOnly(v, name))
}

// silentToLeaderOnly reports whether only the leader misses the node's heartbeats. Otherwise the
// node's own heartbeats are lost, and perhaps its acknowledgements too. If no other node can tell,
// a leader that has a grant stays leader.
func (s *State) silentToLeaderOnly(v View, name NodeName) bool {
	others := false
	for _, other := range s.NodeNames() {
		if other == name || other == v.Self {
			continue
		}
		r := v.Nodes[other].Report
		if r == nil || len(r.HeartbeatsFrom) == 0 {
			continue
		}
		if !slices.Contains(r.HeartbeatsFrom, name) {
			return false
		}
		others = true
	}
	return others || !s.holdsGrant(v.Self)
}

// HearsAll reports whether the member hears every node that the leader hears. It returns true if
// the member's version does not report that.
func (s *State) HearsAll(v View, by NodeName) bool {
	r := v.Nodes[by].Report
	if r == nil || len(r.HeartbeatsFrom) == 0 {
		return r != nil
	}
	return !slices.ContainsFunc(s.NodeNames(), func(name NodeName) bool {
		// a leader that steps down and has no grant may lose heartbeats in both directions
		matters := v.Nodes[name].Live == LiveOnline && (name != v.Self || s.holdsGrant(name))
		// also its own guard, which may hang
		return (matters || name == by) && !slices.Contains(r.HeartbeatsFrom, name)
	})
}

// holdsGrant reports whether the current boot of the node has a grant.
func (s *State) holdsGrant(name NodeName) bool {
	node, ok := s.Nodes[name]
	return ok && node.BootID != "" && s.hasGrant(node.BootID)
}
