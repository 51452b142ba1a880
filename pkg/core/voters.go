package core

import "slices"

// LargestGroup returns the most voters that any one of them reaches, itself included. That many could follow one leader. It
// is less than all of them if two have lost different links, and meet only through a node that is not among the voters.
func (v View) LargestGroup(voters []NodeName) int {
	largest := 0
	for _, leader := range voters {
		group := 0
		for _, voter := range voters {
			if v.hears(leader, voter) && v.hears(voter, leader) {
				group++
			}
		}
		largest = max(largest, group)
	}
	return largest
}

// hears reports whether a node receives the heartbeats of another one, as far as the leader knows. The leader's own
// connections are known better than any report.
func (v View) hears(node, other NodeName) bool {
	report := v.Nodes[node].Report
	isUnknown := report == nil || len(report.HeartbeatsFrom) == 0
	involvesLeader := node == v.Self || other == v.Self
	if node == other || involvesLeader || isUnknown {
		return true
	}
	return slices.Contains(report.HeartbeatsFrom, other)
}

// KeepsQuorumWithout reports whether a majority of the voters could vote, and could follow one leader, without some nodes.
func (v View) KeepsQuorumWithout(away ...NodeName) bool {
	return v.votesWithout(away...) > len(v.Voters)/2
}

// votesWithout returns the most votes that a leader could get without some nodes.
func (v View) votesWithout(away ...NodeName) int {
	isMissing := func(name NodeName) bool { return slices.Contains(away, name) || !v.CanVote(name) }
	return v.LargestGroup(slices.DeleteFunc(slices.Clone(v.Voters), isMissing))
}
