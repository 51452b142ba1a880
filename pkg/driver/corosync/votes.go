package corosync

import "slices"

// VotesWithout returns the votes that would be left after the loss of some nodes. Those of a quorum device count only if it
// votes for one of the other members.
func (q Quorum) VotesWithout(nodes ...string) int {
	ofMembers, ofSurvivors := 0, 0
	keepsDevice := false
	for _, m := range q.Members {
		ofMembers += m.Votes
		if !slices.Contains(nodes, m.Name) {
			ofSurvivors += m.Votes
			keepsDevice = keepsDevice || m.HasDeviceVote
		}
	}
	if !keepsDevice {
		return ofSurvivors
	}
	return ofSurvivors + max(0, q.Total-ofMembers)
}

// IsTie reports whether a tie breaker decides about the quorum of a partition with these votes.
func (q Quorum) IsTie(votes int) bool { return q.BreaksTies && 2*votes == q.Expected }
