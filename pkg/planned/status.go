package planned

import (
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

var (
	// RollOf is the roll that has not ended. Missing if there is none.
	RollOf op.Field[*RollStatus] = "roll"
	// PowerOf has the batteries. Missing without [power], unless an orderly stop runs.
	PowerOf op.Field[*PowerStatus] = "power"
)

// RollStatus is how far a roll is.
type RollStatus struct {
	By   string `json:"by"`
	Node string `json:"node"` // whose turn it is
	// "check", "noout", "guests", "drain", "command", "reboot", "wait" or "undrain"
	Step   string `json:"step"`
	Done   int    `json:"done"`   // number of nodes
	Left   int    `json:"left"`   // number of nodes after this one
	Halted string `json:"halted"` // why it waits for an operator, or empty
}

// Status is this feature's part of a status.
var Status = report.Feature{
	Fields: []report.Member{RollOf, PowerOf}, Describe: describe, Problems: problems,
	Metrics: []report.Metric{
		{Name: "ups_on_battery", Help: "1 if the UPS runs on its battery.", Labels: []string{"ups"}, Collect: ofUPSes(func(u UPS) float64 { return report.Number(u.LacksMains()) })},
		{Name: "ups_charge_percent", Help: "Charge of the UPS. Missing if it does not say.", Labels: []string{"ups"}, Collect: ofUPSes(func(u UPS) float64 { return float64(u.Charge) })},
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
		RollOf.Set(&s.Extra, &RollStatus{By: r.By, Node: string(r.Node), Step: string(r.Step), Done: len(r.Done), Left: len(r.Left), Halted: r.Halted})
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
	switch r := CurrentRoll(&snapshot.State); {
	case !r.Active():
	case r.Halted != "":
		list.Add(report.RankAtRisk, report.NewProblem(KindRoll, "cluster", r.Progress(),
			"fix the cause. Then: `keepone roll resume`. To end the roll instead: `keepone roll stop`"))
	default:
		list.Add(report.RankNotice, report.NewProblem(KindRoll, "cluster", fmt.Sprintf("a roll of %s is at %s", r.By, r.Progress()), ""))
	}
	addUPSFindings(snapshot, list)
	power := CurrentPower(&snapshot.State)
	if start := localStart(snapshot); start != nil {
		list.Add(report.RankNoQuorum, localStartProblem(snapshot.Facts.Self, start))
	} else if o := power.Order; o != nil {
		list.Add(report.RankServiceDown, orderProblem(o))
	}
	var asleep []string
	for _, a := range power.Asleep {
		asleep = append(asleep, string(a.Node))
	}
	upses := NewPowerReport(snapshot).Power.UPSes
	for _, u := range upses {
		if u.Problem != "" {
			list.Add(report.RankAtRisk, report.NewProblem("ups", "cluster", fmt.Sprintf("the UPS %s can't be read: %s", u.Name, u.Problem),
				"check upsd and its driver: `upsc "+u.Name+"`. Until then keepone does not notice a power cut"))
		} else if u.Ignored && power.Order == nil {
			list.Add(report.RankAtRisk, report.NewProblem("ups", "cluster",
				fmt.Sprintf("the UPS %s is ignored: it has reported the state %q since the cluster started. keepone acts on it again when that changes", u.Name, u.State),
				"check the mains, the UPS and its driver: `upsc "+u.Name+"`. If the battery really empties: `keepone power off`"))
		}
	}
	if at := slices.IndexFunc(upses, func(u UPS) bool { return u.LacksMains() && !u.Ignored }); at >= 0 && power.Order == nil {
		text := fmt.Sprintf("%s: %s has no mains", core.OnBattery, upses[at].Name)
		if len(asleep) > 0 {
			text += ". Asleep: " + terminal.Names(asleep, "and")
		}
		list.Add(report.RankAtRisk, report.NewProblem(KindPower, "cluster", text,
			"check the mains. keepone stops the cluster in order when the battery is low. `keepone power status` shows the charge"))
	} else if len(asleep) > 0 && power.Order == nil {
		list.Add(report.RankNotice, report.NewProblem(KindPower, "cluster", "nodes have slept to save the battery: "+power.Asleep[0].Doing(), ""))
	}
}

// localStartProblem explains why a node without a leader has not started the cluster yet.
func localStartProblem(node core.NodeName, start *Shutdown) report.Problem {
	if start.Step == StepCharge {
		return report.NewProblem(KindPower, "cluster", fmt.Sprintf("the start waits for the battery: %s. %s then switches the other nodes on", start.Waits, node),
			"to start without waiting: `keepone power on`")
	}
	return report.NewProblem(KindPower, "cluster", fmt.Sprintf("the other nodes are being switched on by %s: %s", node, start.Waits),
		"wait for their boot. If a node that has only an outlet stays off: `keepone power on`")
}

func orderProblem(o *Shutdown) report.Problem {
	text, next := "the cluster starts after an orderly stop: ", "wait: `keepone power status` shows each step"
	switch {
	case o.Stops() && o.By == "":
		text = core.BatteryIsLow + ", so the cluster stops: "
	case o.Stops():
		text = "the cluster stops, as ordered by " + o.By + ": "
	case o.Step == StepCharge:
		next = "wait for the charge. To start without it: `keepone power on`"
	}
	return report.NewProblem(KindPower, "cluster", text+o.Doing(), next)
}
