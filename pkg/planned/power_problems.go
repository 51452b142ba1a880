package planned

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/internal/operate/diagnosis"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// addPowerProblems adds what the UPSes report now, and what keepone does about it.
func addPowerProblems(snapshot api.Snapshot, list *diagnosis.Problems) {
	power := CurrentPower(&snapshot.State)
	status := NewPowerReport(snapshot).Power
	if start := localStart(snapshot); start != nil {
		// The missing quorum follows from this problem, so this one comes first.
		others := list[diagnosis.RankNoQuorum]
		list[diagnosis.RankNoQuorum] = nil
		list.Report(diagnosis.RankNoQuorum, localStartProblem(snapshot.Facts.Self, start))
		list.Add(diagnosis.RankNoQuorum, others...)
	} else if power.Order != nil {
		list.Report(diagnosis.RankServiceDown, shutdownProblem(power.Order, snapshot.Facts.Quorum))
	}
	for _, u := range status.UPSes {
		if u.Problem != "" {
			list.Report(diagnosis.RankAtRisk, diagnosis.Finding{
				Kind: "ups", Subject: diagnosis.AboutCluster(),
				Title: diagnosis.Fact("the UPS %s can't be read", u.Name),
				Cause: u.Problem,
				Steps: []string{"check upsd and its driver: `upsc " + u.Name + "`. Until then keepone does not notice a power cut"},
			})
		}
	}
	if status.Step != "" { // the problem of the shutdown says the rest
		return
	}
	for _, u := range status.UPSes {
		if u.Ignored && u.Problem == "" {
			list.Report(diagnosis.RankAtRisk, ignoredProblem(u))
		}
	}
	if draining := onBattery(status.UPSes, power); len(draining) > 0 {
		list.Report(diagnosis.RankAtRisk, onBatteryProblem(draining, snapshot.State.Spec.Power, status.Asleep))
	} else if len(power.Asleep) > 0 {
		list.Report(diagnosis.RankNotice, diagnosis.Finding{
			Kind: diagnosis.KindPower, Subject: diagnosis.AboutCluster(),
			Title:   diagnosis.Fact("nodes were powered off to save the battery"),
			Cause:   power.Asleep[0].Doing(),
			Expects: diagnosis.Expected{Absent: status.Asleep},
		})
	}
}

// onBattery returns the UPSes that run on their batteries, the one with the least time left first. Until a new leader has
// read the UPSes, they come from the row.
func onBattery(readings []UPS, power Power) []UPS {
	all := slices.DeleteFunc(slices.Clone(readings), func(u UPS) bool { return !u.LacksMains() || u.Ignored })
	if len(readings) == 0 {
		for _, name := range slices.Sorted(maps.Keys(power.UPSes)) {
			all = append(all, UPS{Name: name, State: power.UPSes[name].State, Charge: -1, Runtime: -1})
		}
	}
	slices.SortStableFunc(all, func(a, b UPS) int {
		if a.Runtime >= 0 && b.Runtime >= 0 {
			return cmp.Compare(a.Runtime, b.Runtime)
		}
		return cmp.Compare(uint(a.Charge), uint(b.Charge)) // an unknown charge comes last
	})
	return all
}

func ignoredProblem(u UPS) diagnosis.Finding {
	return diagnosis.Finding{
		Kind: "ups", Subject: diagnosis.AboutCluster(),
		Title: diagnosis.Fact("the UPS %s is ignored", u.Name),
		Cause: fmt.Sprintf("it has reported the state %q since the cluster started. keepone acts on it again when that changes", u.State),
		Steps: []string{"check the mains power, the UPS and its driver: `upsc " + u.Name + "`", "If the battery really is running out: `keepone power off`"},
	}
}

// onBatteryProblem returns the finding for some UPSes without mains power. spec may be nil.
func onBatteryProblem(draining []UPS, spec *core.PowerSpec, asleep []string) diagnosis.Finding {
	var names []string
	for _, u := range draining {
		names = append(names, u.Name)
	}
	when := "when the battery is low"
	if spec != nil {
		when = lowCondition(spec)
	}
	f := diagnosis.Finding{
		Kind: diagnosis.KindPower, Subject: diagnosis.AboutCluster(), Pressing: true,
		Title:   diagnosis.Fact(core.OnBattery),
		Cause:   names[0] + " has no mains power",
		Steps:   []string{"check the mains power. keepone shuts the cluster down by itself " + when},
		Expects: diagnosis.Expected{Absent: asleep},
	}
	if len(names) > 1 {
		f.Cause = terminal.Names(names, "and") + " have no mains power"
	}
	if reserve := draining[0].Reserve(); reserve != "" {
		f.Title = f.Title.With(reserve)
	}
	if len(asleep) > 0 {
		f.Effect = "Powered off to save the battery: " + terminal.Names(asleep, "and")
	}
	return f
}

const waitsForBattery = "the start waits for the battery"

var (
	chargeSteps = []string{"wait: the cluster starts by itself when the UPS has mains power and enough charge", "To start without waiting: `keepone power on`"}
	wakeSteps   = []string{"wait until the nodes have booted", "If a node stays off, run `keepone power on`, or power it on by hand"}
)

// localStartProblem explains why a node without a leader has not started the cluster yet.
func localStartProblem(node core.NodeName, start *Shutdown) diagnosis.Finding {
	f := diagnosis.Finding{
		Kind: diagnosis.KindPower, Subject: diagnosis.AboutCluster(), Pressing: true, Wait: true,
		Title:   diagnosis.Fact("the other nodes are being powered on by %s", node),
		Cause:   start.Waits,
		Steps:   wakeSteps,
		Expects: diagnosis.Expected{Cluster: true},
	}
	if start.Step == StepCharge {
		f.Title = diagnosis.Fact(waitsForBattery)
		f.Effect = string(node) + " then powers on the other nodes"
		f.Steps = chargeSteps
	}
	return f
}

// shutdownProblem reports a shutdown of the cluster, or the start after it.
func shutdownProblem(s *Shutdown, hasQuorum bool) diagnosis.Finding {
	f := diagnosis.Finding{
		Kind: diagnosis.KindPower, Subject: diagnosis.AboutCluster(), Pressing: true, Wait: true, Planned: s.By != "",
		Title: diagnosis.Fact("the cluster is starting after a shutdown"),
		Cause: s.Doing(),
		Steps: []string{"wait: keepone starts the front-end and the VMs by itself"},
		// Only the last step loses the quorum on purpose. No other step continues without one.
		Expects: diagnosis.Expected{Cluster: hasQuorum || s.Step == StepOff},
	}
	switch {
	case s.Drill && s.Stops():
		f.Title = diagnosis.Fact("power drill: the cluster is stopping, as requested by %s", history.Person(s.By))
		f.Steps = []string{"wait: no node is powered off, and keepone then starts everything again"}
	case s.Drill:
		f.Title = diagnosis.Fact("power drill: the cluster is starting again")
	case s.Stops() && s.By == "":
		f.Title = diagnosis.Fact("%s, so the cluster is shutting down", core.BatteryIsLow)
		f.Steps = []string{"wait: the cluster starts by itself when the power is back"}
	case s.Stops():
		f.Title = diagnosis.Fact("the cluster is shutting down, as requested by %s", history.Person(s.By))
		f.Steps = []string{"wait until the nodes are off. To start the cluster again, power on any node"}
	case s.Step == StepCharge:
		f.Title = diagnosis.Fact(waitsForBattery)
		f.Cause = s.Waits
		f.Steps = chargeSteps
	}
	return f
}

// explainStops replaces the reason of each service that a shutdown has stopped.
func explainStops(order *Shutdown, s *diagnosis.Status) {
	reason := "stopped for the shutdown of the cluster"
	switch {
	case order.Drill:
		reason = "stopped for the power drill"
	case order.By == "":
		reason = "stopped because the battery was low"
	}
	for i := range s.Services {
		svc := &s.Services[i]
		isStopped := svc.State == diagnosis.StateStopped || svc.State == diagnosis.StateStopping
		if isStopped && slices.Contains(order.Services, core.ServiceName(svc.Name)) {
			svc.Reason = reason
		}
	}
}
