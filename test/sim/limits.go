package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file lists the known limits of the product: situations in which a check of the simulator fails because of
// keepone, and not because of the model. A check excuses exactly these, and each use is counted. TestKnownLimits
// has a script for each one. When the product is fixed that test fails, and the limit is to be removed here.

// symptom is the check that a known limit excuses.
type symptom int

// staysDark: the mains are on, and the front-end does not come back.
const staysDark symptom = iota

// knownLimit is one such situation.
type knownLimit struct {
	name    string
	symptom symptom
	applies func(w *World) bool
}

var knownLimits []knownLimit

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
