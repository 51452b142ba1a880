package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

// addPowerProblems adds what the UPSes report now, and what keepone does about it.
func addPowerProblems(snapshot api.Snapshot, list *status.Problems) {
	power := CurrentPower(&snapshot.State)
	st := NewPowerReport(snapshot).Power
	if start := localStart(snapshot); start != nil {
		// The missing quorum follows from this problem, so this one comes first.
		list.AddFirst(localStartProblem(snapshot.Facts.Self, start))
	} else if power.Order != nil {
		list.AddAs(status.RankServiceDown, shutdownProblem(power.Order, snapshot.Facts.Quorum))
	}
	for _, u := range st.UPSes {
		if u.Problem != "" {
			list.AddAs(status.RankAtRisk, status.Finding{
				Kind: UPSUnreadable.kind(), Subject: status.AboutCluster(),
				Title: status.Fact("the UPS %s can't be read", u.Name),
				Cause: u.Problem,
				Steps: []string{"check upsd and its driver: `upsc " + u.Name + "`. Until then keepone does not notice a power cut"},
			})
		}
	}
	if st.Step != "" { // the problem of the shutdown says the rest
		return
	}
	for _, u := range st.UPSes {
		if u.Ignored && u.Problem == "" {
			list.AddAs(status.RankAtRisk, ignoredProblem(u))
		}
	}
	if draining := onBattery(st.UPSes, power); len(draining) > 0 {
		list.Add(onBatteryProblem(draining, snapshot.State.Spec.Power, st.Asleep))
	} else if len(power.Asleep) > 0 {
		list.AddAs(status.RankNotice, status.Finding{
			Kind: status.KindPower, Subject: status.AboutCluster(),
			Title:   status.Fact("nodes were powered off to save the battery"),
			Cause:   power.Asleep[0].Doing(),
			Expects: status.Expected{Absent: st.Asleep},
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

func ignoredProblem(u UPS) status.Finding {
	return status.Finding{
		Kind: UPSUnreadable.kind(), Subject: status.AboutCluster(),
		Title: status.Fact("the UPS %s is ignored", u.Name),
		Cause: fmt.Sprintf("it has reported the state %q since the cluster started. keepone acts on it again when that changes", u.State),
		Steps: []string{"check the mains power, the UPS and its driver: `upsc " + u.Name + "`", "If the battery really is running out: `keepone power off`"},
	}
}

// onBatteryProblem returns the finding for some UPSes without mains power. spec may be nil.
func onBatteryProblem(draining []UPS, spec *core.PowerSpec, asleep []string) status.Finding {
	var names []string
	for _, u := range draining {
		names = append(names, u.Name)
	}
	when := "when the battery is low"
	if spec != nil {
		when = lowCondition(spec)
	}
	f := status.Finding{
		Kind: status.KindPower, Subject: status.AboutCluster(), Pressing: true,
		Title:   status.Fact(core.OnBattery),
		Cause:   names[0] + " has no mains power",
		Steps:   []string{"check the mains power. keepone shuts the cluster down by itself " + when},
		Expects: status.Expected{Absent: asleep},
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
func localStartProblem(node core.NodeName, start *Shutdown) status.Finding {
	f := status.Finding{
		Kind: status.KindPower, Subject: status.AboutCluster(), Pressing: true, Wait: true,
		Title:   status.Fact("the other nodes are being powered on by %s", node),
		Cause:   start.Waits,
		Steps:   wakeSteps,
		Expects: status.Expected{Cluster: true},
	}
	if start.Step == StepCharge {
		f.Title = status.Fact(waitsForBattery)
		f.Effect = string(node) + " then powers on the other nodes"
		f.Steps = chargeSteps
	}
	return f
}

// shutdownProblem reports a shutdown of the cluster, or the start after it.
func shutdownProblem(s *Shutdown, hasQuorum bool) status.Finding {
	f := status.Finding{
		Kind: status.KindPower, Subject: status.AboutCluster(), Pressing: true, Wait: true, Planned: s.By != "",
		Title: status.Fact("the cluster is starting after a shutdown"),
		Cause: s.Doing(),
		Steps: []string{"wait: keepone starts the front-end and the VMs by itself"},
		// Only the last step loses the quorum on purpose. No other step continues without one.
		Expects: status.Expected{Cluster: hasQuorum || s.Step == StepOff},
	}
	switch {
	case s.Drill && s.Stops():
		f.Title = status.Fact("power drill: the cluster is stopping, as requested by %s", history.Person(s.By))
		f.Steps = []string{"wait: no node is powered off, and keepone then starts everything again"}
	case s.Drill:
		f.Title = status.Fact("power drill: the cluster is starting again")
	case s.Stops() && s.By == "":
		f.Title = status.Fact("%s, so the cluster is shutting down", core.BatteryIsLow)
		f.Steps = []string{"wait: the cluster starts by itself when the power is back"}
	case s.Stops():
		f.Title = status.Fact("the cluster is shutting down, as requested by %s", history.Person(s.By))
		f.Steps = []string{"wait until the nodes are off. To start the cluster again, power on any node"}
	case s.Step == StepCharge:
		f.Title = status.Fact(waitsForBattery)
		f.Cause = s.Waits
		f.Steps = chargeSteps
	}
	return f
}

// explainStops replaces the reason of each service that a shutdown has stopped.
func explainStops(order *Shutdown, s *status.Status) {
	reason := "stopped for the shutdown of the cluster"
	switch {
	case order.Drill:
		reason = "stopped for the power drill"
	case order.By == "":
		reason = "stopped because the battery was low"
	}
	for i := range s.Services {
		svc := &s.Services[i]
		isStopped := svc.State == status.StateStopped || svc.State == status.StateStopping
		if isStopped && slices.Contains(order.Services, core.ServiceName(svc.Name)) {
			svc.Reason = reason
		}
	}
}
