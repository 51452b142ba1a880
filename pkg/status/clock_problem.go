package status

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

var kindClock = Declare(Kind{
	ID: "clock", Title: "A clock is behind", Rank: RankAtRisk, AllowsPlannedWork: true,
	Help: "Set the time with `timedatectl`, and check the node's NTP servers and its clock battery",
})

const (
	// clockTolerance is more than the clocks of a healthy cluster differ.
	clockTolerance = 10 * time.Minute
	// clockEvidence is for how long an event counts. Its own time may have been the wrong one.
	clockEvidence = 24 * time.Hour
)

// clockProblems returns a finding if a node's clock shows a time before the history, as after a blackout with an empty clock
// battery.
func (b builder) clockProblems(node core.NodeName) []Finding {
	ahead, isKnown := b.facts.Clocks[node]
	synced := b.facts.Own[node].ClockSynced
	isSynced := synced != nil && *synced
	if !isKnown || b.facts.At.IsZero() || isSynced {
		return nil
	}
	var latest time.Time
	for i, e := range b.state.History {
		// The last event before that period counts too, because a quiet cluster has none within it.
		isEvidence := i+1 == len(b.state.History) || b.facts.Now.Sub(b.state.History[i+1].At) < clockEvidence
		if isEvidence && e.Wall.After(latest) {
			latest = e.Wall
		}
	}
	shown := b.facts.At.Add(ahead)
	if latest.Sub(shown) < clockTolerance {
		return nil
	}
	return []Finding{{
		Kind: kindClock, Subject: AboutNode(string(node)), Mutable: true,
		Title:  Its("clock is behind"),
		Cause:  fmt.Sprintf("it shows a time before %s UTC, which the history has already reached", latest.UTC().Format("2006-01-02 15:04")),
		Effect: "Ceph may refuse the node, and a front-end there records wrong times",
		Steps:  []string{fmt.Sprintf("on %s, set the time with `timedatectl`, and check its NTP servers and its clock battery", node)},
	}}
}
