package planned

import (
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

var (
	// RollOf is the roll that has not ended. Missing if there is none.
	RollOf op.Field[*RollStatus] = "roll"
	// PowerOf has the batteries. Missing without [power], unless an orderly stop runs.
	PowerOf op.Field[*PowerStatus] = "power"
)

// Status is this feature's part of a status.
var Status = report.Feature{
	Fields: []report.Member{RollOf, PowerOf}, Describe: describe, Problems: problems,
	Metrics: []report.Metric{
		{Name: "ups_on_battery", Help: "1 if the UPS runs on its battery.", Labels: []string{"ups"}, Collect: ofUPSes(func(u UPS) float64 { return report.Number(u.LacksMains()) })},
		{Name: "ups_charge_percent", Help: "Charge of the UPS. Missing if the UPS does not report it.", Labels: []string{"ups"}, Collect: ofUPSes(func(u UPS) float64 { return float64(u.Charge) })},
	},
}

func ofUPSes(value func(UPS) float64) func(op.Snapshot, report.Status, report.Gauge) {
	return func(snapshot op.Snapshot, _ report.Status, gauge report.Gauge) {
		for _, u := range NewPowerReport(snapshot).Power.UPSes {
			if value(u) >= 0 {
				gauge(value(u), u.Name)
			}
		}
	}
}

func describe(snapshot op.Snapshot, s *report.Status) {
	if r := CurrentRoll(&snapshot.State); r.Active() {
		RollOf.Set(&s.Extra, newRollStatus(r))
	}
	if p := NewPowerReport(snapshot).Power; snapshot.State.Spec.Power != nil || p.Step != "" {
		PowerOf.Set(&s.Extra, &p)
	}
}

// The kinds of this feature's problems.
const (
	KindRoll  = "roll"
	KindPower = "power"
)

func problems(snapshot op.Snapshot, _ report.Status, list *report.Problems) {
	addRollProblem(CurrentRoll(&snapshot.State), list)
	addUPSFindings(snapshot, list)
	addPowerProblems(snapshot, list)
}
