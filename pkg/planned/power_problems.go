package planned

import (
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

// addPowerProblems adds what the UPSes report now, and what keepone does about it.
func addPowerProblems(snapshot op.Snapshot, list *report.Problems) {
	power := CurrentPower(&snapshot.State)
	status := NewPowerReport(snapshot).Power
	if start := localStart(snapshot); start != nil {
		// The missing quorum follows from this problem. A status that is cut shows the steps of the first one only.
		others := list[report.RankNoQuorum]
		list[report.RankNoQuorum] = nil
		list.Add(report.RankNoQuorum, localStartProblem(snapshot.Facts.Self, start))
		list.Add(report.RankNoQuorum, others...)
	} else if power.Order != nil {
		list.Add(report.RankServiceDown, orderProblem(power.Order))
	}
	for _, u := range status.UPSes {
		if u.Problem != "" {
			list.Add(report.RankAtRisk, report.NewProblem("ups", "cluster", fmt.Sprintf("the UPS %s can't be read: %s", u.Name, u.Problem),
				"check upsd and its driver: `upsc "+u.Name+"`. Until then keepone does not notice a power cut"))
		}
	}
	if status.Step != "" { // the problem of the shutdown says the rest
		return
	}
	for _, u := range status.UPSes {
		if u.Ignored && u.Problem == "" {
			list.Add(report.RankAtRisk, ignoredProblem(u))
		}
	}
	at := slices.IndexFunc(status.UPSes, func(u UPS) bool { return u.LacksMains() && !u.Ignored })
	if at >= 0 {
		list.Add(report.RankAtRisk, onBatteryProblem(status.UPSes[at], status.Asleep))
	} else if len(power.Asleep) > 0 {
		list.Add(report.RankNotice, report.NewProblem(KindPower, "cluster", "nodes have slept to save the battery: "+power.Asleep[0].Doing(), ""))
	}
}

func ignoredProblem(u UPS) report.Problem {
	return report.NewProblem("ups", "cluster",
		fmt.Sprintf("the UPS %s is ignored: it has reported the state %q since the cluster started. keepone acts on it again when that changes", u.Name, u.State),
		"check the mains, the UPS and its driver: `upsc "+u.Name+"`. If the battery really empties: `keepone power off`")
}

func onBatteryProblem(u UPS, asleep []string) report.Problem {
	text := fmt.Sprintf("%s: %s has no mains", core.OnBattery, u.Name)
	if len(asleep) > 0 {
		text += ". Asleep: " + terminal.Names(asleep, "and")
	}
	return report.NewProblem(KindPower, "cluster", text,
		"check the mains. keepone stops the cluster in order when the battery is low. `keepone power status` shows the charge")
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
