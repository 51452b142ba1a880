package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/planned"
)

// This file lists the known limits of the product: situations in which a check of the simulator fails because of
// keepone, and not because of the model. A check excuses exactly these, and each use is counted. TestKnownLimits
// has a script for each one. When the product is fixed that test fails, and the limit is to be removed here.

// symptom is the check that a known limit excuses.
type symptom int

const (
	staysDark   symptom = iota // the mains are on, and the front-end does not come back
	killsGuests                // keepone shuts a node down under its VMs
	costsQuorum                // keepone shuts a node down that the quorum needs
)

// knownLimit is one such situation.
type knownLimit struct {
	name    string
	symptom symptom
	applies func(w *World) bool
}

var knownLimits = []knownLimit{
	{
		// A roll keeps its node drained, even if no other node is left for the front-end after an orderly stop.
		"roll-has-drained-the-last-candidate", staysDark, func(w *World) bool {
			state := w.raft.newest()
			roll := planned.CurrentRoll(state)
			isCandidate := func(n *node) bool { return n.name != roll.Node && !n.witness && n.alive() }
			return roll.Active() && state.Nodes[roll.Node].Standby && !slices.ContainsFunc(w.nodes, isCandidate)
		},
	},
	{
		// A roll or a sleep skips the migration of VMs if the front-end does not run.
		"node-leaves-without-front-end", killsGuests, func(w *World) bool { return w.order() == nil && w.plant.leftBlind },
	},
	{
		// A roll or a sleep migrates only the VMs that OpenNebula lists as active. After a rollback others may run.
		"node-leaves-with-unlisted-vms", killsGuests, func(w *World) bool { return w.order() == nil && w.plant.leftUnlisted },
	},
	{
		// A node that shuts down still sends heartbeats, so a new roll takes it for available.
		"second-roll-while-a-node-leaves", costsQuorum, func(w *World) bool {
			return slices.ContainsFunc(w.nodes, func(n *node) bool { return n.leaving })
		},
	},
}

// excuses reports whether a known limit explains a symptom, and counts that.
func (w *World) excuses(s symptom) bool {
	for _, limit := range knownLimits {
		if limit.symptom == s && limit.applies(w) {
			w.note(eventLimit, "%s", limit.name)
			w.limitsUsed[limit.name]++
			return true
		}
	}
	return false
}

// describeLimits returns how often each known limit was used, as words such as "name=2".
func describeLimits(used map[string]int) string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(used)) {
		words = append(words, fmt.Sprintf("%s=%d", name, used[name]))
	}
	if len(words) == 0 {
		return "none"
	}
	return strings.Join(words, " ")
}
