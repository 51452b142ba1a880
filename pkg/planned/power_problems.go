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
		// The missing quorum follows from this problem. A shortened status shows only the steps of the first problem.
		others := list[report.RankNoQuorum]
		list[report.RankNoQuorum] = nil
		list.Report(report.RankNoQuorum, localStartProblem(snapshot.Facts.Self, start))
		list.Add(report.RankNoQuorum, others...)
	} else if power.Order != nil {
		list.Report(report.RankServiceDown, shutdownProblem(power.Order))
	}
	for _, u := range status.UPSes {
		if u.Problem != "" {
			list.Report(report.RankAtRisk, report.Finding{
				Kind: "ups", Subject: report.AboutCluster(),
				Title: report.Fact("the UPS %s can't be read", u.Name),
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
			list.Report(report.RankAtRisk, ignoredProblem(u))
		}
	}
	at := slices.IndexFunc(status.UPSes, func(u UPS) bool { return u.LacksMains() && !u.Ignored })
	if at >= 0 {
		list.Report(report.RankAtRisk, onBatteryProblem(status.UPSes[at], status.Asleep))
	} else if len(power.Asleep) > 0 {
		list.Report(report.RankNotice, report.Finding{
			Kind: KindPower, Subject: report.AboutCluster(),
			Title: report.Fact("nodes were powered off to save the battery"),
			Cause: power.Asleep[0].Doing(),
		})
	}
}

func ignoredProblem(u UPS) report.Finding {
	return report.Finding{
		Kind: "ups", Subject: report.AboutCluster(),
		Title: report.Fact("the UPS %s is ignored", u.Name),
		Cause: fmt.Sprintf("it has reported the state %q since the cluster started. keepone acts on it again when that changes", u.State),
		Steps: []string{"check the mains power, the UPS and its driver: `upsc " + u.Name + "`", "If the battery really is running out: `keepone power off`"},
	}
}

func onBatteryProblem(u UPS, asleep []string) report.Finding {
	f := report.Finding{
		Kind: KindPower, Subject: report.AboutCluster(),
		Title: report.Fact(core.OnBattery),
		Cause: u.Name + " has no mains power",
		Steps: []string{"check the mains power. keepone shuts the cluster down when the battery is low. `keepone power status` shows the charge"},
	}
	if len(asleep) > 0 {
		f.Effect = "Powered off to save the battery: " + terminal.Names(asleep, "and")
	}
	return f
}

// localStartProblem explains why a node without a leader has not started the cluster yet.
func localStartProblem(node core.NodeName, start *Shutdown) report.Finding {
	f := report.Finding{Kind: KindPower, Subject: report.AboutCluster(), Cause: start.Waits}
	if start.Step == StepCharge {
		f.Title = report.Fact("the start waits for the battery")
		f.Effect = string(node) + " then powers on the other nodes"
		f.Steps = []string{"to start without waiting: `keepone power on`"}
		return f
	}
	f.Title = report.Fact("the other nodes are being powered on by %s", node)
	f.Wait = true
	f.Steps = []string{"wait until they have booted", "If a node that has only an outlet stays off: `keepone power on`"}
	return f
}

// shutdownProblem reports a shutdown of the cluster, or the start after it.
func shutdownProblem(s *Shutdown) report.Finding {
	f := report.Finding{
		Kind: KindPower, Subject: report.AboutCluster(),
		Title: report.Fact("the cluster is starting after a shutdown"),
		Cause: s.Doing(),
		Wait:  true,
		Steps: []string{"wait: `keepone power status` shows each step"},
	}
	switch {
	case s.Stops() && s.By == "":
		f.Title = report.Fact("%s, so the cluster is shutting down", core.BatteryIsLow)
	case s.Stops():
		f.Title = report.Fact("the cluster is shutting down, as requested by %s", s.By)
	case s.Step == StepCharge:
		f.Steps = []string{"wait for the charge", "To start without it: `keepone power on`"}
	}
	return f
}
