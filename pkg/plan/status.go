package plan

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/status"
)

var (
	// RollOf is the roll that has not ended. Missing if there is none.
	RollOf api.Field[*RollStatus] = "roll"
	// PowerOf has the batteries. Missing without [power], unless an orderly stop runs.
	PowerOf api.Field[*PowerStatus] = "power"
)

// Status is this feature's part of a status.
var Status = status.Feature{
	Fields: []status.Member{RollOf, PowerOf}, Describe: describe, Problems: problems,
	Headline: headline, Metrics: metrics,
}

func describe(snapshot api.Snapshot, s *status.Status) {
	if r := CurrentRoll(&snapshot.State); r.Active() {
		RollOf.Set(&s.Extra, newRollStatus(r))
	}
	if p := NewPowerReport(snapshot).Power; snapshot.State.Spec.Power != nil || p.Step != "" {
		PowerOf.Set(&s.Extra, &p)
	}
	if order := CurrentPower(&snapshot.State).Order; order != nil {
		explainStops(order, s)
	}
}

// KindRoll is the kind of problem of a roll that runs or has halted.
var KindRoll = status.Declare(status.Kind{
	ID: "roll", Title: "A roll is unfinished", Rank: status.RankNotice,
	Notified: status.ByEvents, AllowsPlannedWork: true, Prompt: "The roll waits for you.",
	Help: "`keepone roll status` shows the step. See [When a roll halts](../how-to/rolls.md#when-a-roll-halts)",
})

// headline says how far a roll is.
func headline(s status.Status) status.Headline {
	roll := RollOf.Of(s.Extra)
	switch {
	case roll == nil:
		return status.Headline{}
	case roll.Halted != "":
		return status.Headline{Topic: status.TopicPlannedWork}
	}
	return status.Headline{Topic: status.TopicPlannedWork, Text: fmt.Sprintf("A roll is at node %d of %d: %s", roll.Done+1, roll.Done+1+roll.Left, roll.Node)}
}

func problems(snapshot api.Snapshot, _ status.Status, list *status.Problems) {
	addRollProblem(CurrentRoll(&snapshot.State), list)
	addUPSFindings(snapshot, list)
	addPowerProblems(snapshot, list)
}
