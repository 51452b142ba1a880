package history

import (
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// This file reads the author of a request, which is an identifier with a stored format: see core.Request.By.

// Plan identifies the planned work that has made a request.
type Plan int

// The plans.
const (
	NoPlan    Plan = iota // a person or Pacemaker has made the request
	PlanRoll              // a roll
	PlanPower             // the reaction to a power outage, `keepone power off`, or its drill
)

// The names under which planned work makes its requests. The history stores them, so they must not change.
const (
	PowerActor      = "keepone's power plan"
	rollActorPrefix = "the roll of "
)

// RollActor returns the name under which a roll makes its requests. startedBy is the author of the roll.
func RollActor(startedBy string) string { return rollActorPrefix + Person(startedBy) }

// PlanOf returns the planned work that is the author of a request.
func PlanOf(by string) Plan {
	switch {
	case strings.HasPrefix(by, PowerActor):
		return PlanPower
	case strings.HasPrefix(by, rollActorPrefix):
		return PlanRoll
	}
	return NoPlan
}

// Person returns the name in "anna (web page) on n2".
func Person(by string) string {
	name, _, _ := strings.Cut(strings.TrimSuffix(by, core.DrillSuffix), " on ")
	return strings.TrimSuffix(name, " (web page)")
}

// IsPerson reports whether a person made a request. Pacemaker's requests are by "fence_keepone (root on n2)".
func IsPerson(by string) bool {
	program, _, _ := strings.Cut(by, " (")
	return by != "" && program != core.FenceAgent
}

// IsDrill reports whether a request was made as a drill.
func IsDrill(by string) bool { return strings.HasSuffix(by, core.DrillSuffix) }
