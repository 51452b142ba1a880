package power

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file decides when the batteries allow a start. I9: a start waits only for a UPS that shows progress.

// patience is how long a start waits for a UPS that shows no progress.
type patience struct {
	silent    time.Duration
	unchanged time.Duration
}

var (
	// withMains applies if there is a sign of mains power, such as the boot of this node. The machine that runs upsd
	// may boot slowly, and a large battery gains one percent in about ten minutes.
	withMains = patience{silent: 5 * time.Minute, unchanged: 20 * time.Minute}
	// withoutMains applies to a node that has stayed on. It races the remaining charge of a low battery.
	withoutMains = patience{silent: 30 * time.Minute, unchanged: 30 * time.Minute}
)

// doubts returns the UPSes for which a node has waited long enough, given how long it has been waiting.
func (p patience) doubts(readings []reading, waited time.Duration) map[string]plan.Doubt {
	var doubts map[string]plan.Doubt
	for _, r := range readings {
		switch {
		case min(r.silent, waited) >= p.silent:
			doubts = with(doubts, r.name(), plan.DoubtSilent)
		case min(r.unchanged, waited) >= p.unchanged:
			doubts = with(doubts, r.name(), plan.DoubtStuck)
		}
	}
	return doubts
}

// awaitCharge is done when each of the nodes may start: one of its UPSes has mains power and enough charge, or the wait
// for all of them has timed out. spec may be nil.
func awaitCharge(spec *core.PowerSpec, readings []reading, givenUp map[string]plan.Doubt, nodes []core.NodeName) step.Result {
	if spec != nil && len(readings) < len(spec.UPSes) {
		return step.Pause("the UPSes are being read")
	}
	for _, node := range nodes {
		own := feeding(readings, node)
		if slices.ContainsFunc(own, func(r reading) bool { return r.lack(spec) == "" }) {
			continue
		}
		for _, r := range own {
			if !r.isGivenUp(givenUp) {
				return step.Pause("%s", r.lack(spec))
			}
		}
	}
	return step.Done()
}

// splitByMains returns the nodes for whose batteries a start waits, and the spare ones that it leaves off. Those are off and
// have no mains power, while the others have it and are a majority of all members.
func splitByMains(readings []reading, nodes []core.NodeName, members int, isOff func(core.NodeName) bool) (needed, spare []core.NodeName) {
	mayHaveMains := func(r reading) bool { return !r.responds() || r.state == plan.Mains }
	lacksMains := func(node core.NodeName) bool {
		own := feeding(readings, node)
		return len(own) > 0 && !slices.ContainsFunc(own, mayHaveMains)
	}
	for _, node := range nodes {
		if isOff(node) && lacksMains(node) {
			spare = append(spare, node)
		} else {
			needed = append(needed, node)
		}
	}
	if len(needed) <= members/2 || slices.ContainsFunc(needed, lacksMains) {
		return nodes, nil
	}
	return needed, spare
}

// feeding returns the readings of the UPSes that feed a node.
func feeding(readings []reading, node core.NodeName) []reading {
	return slices.DeleteFunc(slices.Clone(readings), func(r reading) bool { return !r.spec.Feeds(node) })
}

// isGivenUp reports whether a start no longer waits for this UPS. The node that gave up on a silent UPS may be the only
// one that can't reach it.
func (r reading) isGivenUp(givenUp map[string]plan.Doubt) bool {
	doubt := givenUp[r.name()]
	return doubt == plan.DoubtStuck || (doubt == plan.DoubtSilent && !r.responds())
}

// lack describes what the UPS lacks for a start. It returns "" if it lacks nothing.
func (r reading) lack(spec *core.PowerSpec) string {
	switch {
	case !r.responds():
		return r.name() + " does not respond"
	case r.state == plan.Off:
		return "the outlets of " + r.name() + " are off"
	case r.state != plan.Mains:
		return r.name() + " has no mains power"
	case r.values.Charge >= 0 && r.values.Charge < spec.StartAbove:
		return fmt.Sprintf("%s has %d%% of the %d%% that a start needs", r.name(), r.values.Charge, spec.StartAbove)
	}
	return ""
}

// givenUpNotes returns a sentence for each UPS that the start has stopped waiting for.
func givenUpNotes(spec *core.PowerSpec, readings []reading, givenUp map[string]plan.Doubt) []string {
	var notes []string
	for _, r := range readings {
		lack := r.lack(spec)
		if lack != "" && r.isGivenUp(givenUp) {
			notes = append(notes, "keepone has stopped waiting for a UPS: "+lack)
		}
	}
	return notes
}

// mergeDoubts merges the doubts in the row with those of this node.
func mergeDoubts(row, own map[string]plan.Doubt) (merged map[string]plan.Doubt, changed bool) {
	for name, doubt := range own {
		if row[name] != plan.DoubtStuck && row[name] != doubt {
			row = with(row, name, doubt)
			changed = true
		}
	}
	return row, changed
}
