package opennebula

import (
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// What the holder of a front-end reports about it, in api.Own.
const (
	// OwnRepairs is what is left to repair.
	OwnRepairs api.Field[map[core.ServiceName]RepairsLeft] = "Repairs"
	// OwnDrivers contains a sentence for each driver that can't start.
	OwnDrivers api.Field[map[core.ServiceName][]string] = "Drivers"
	// OwnFailedUnits contains the units that have failed in the container of a front-end that is starting, or awaits a repair.
	OwnFailedUnits api.Field[map[core.ServiceName][]string] = "FailedUnits"
	// OwnUnconnected lists the front-ends whose containers were started by a version without a host socket. They can't
	// request host fencing.
	OwnUnconnected api.Field[[]core.ServiceName] = "Unconnected"
)

// Status is this feature's part of a status.
var Status = status.Feature{
	Fields: []status.Member{VMs, LostHosts, GuardedHosts, CutOffHosts}, WhatIfFields: []status.Member{Forecasts},
	Describe: describe, Problems: problems, Headline: headlineOfVMs, Print: printLosses, Metrics: []status.Metric{vmsByCondition, vmsDown},
}

func problems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	lossProblems(snapshot, s, list)
	stoppedProblems(snapshot, list)
	autoSetupProblems(snapshot, list)
	for _, svc := range s.Services {
		own := snapshot.Facts.Own[core.NodeName(svc.Holder)].Extra
		name := core.ServiceName(svc.Name)
		if left := OwnRepairs.Of(own)[name]; left.Count > 0 {
			list.Add(status.Finding{
				Kind: KindRepair, Subject: status.AboutService(name),
				Title: status.Fact("a failure has left something to repair in OpenNebula"),
				Cause: andMore(left.First, left.Count),
				Steps: left.steps(svc.Name),
			})
		}
		awaitsRepair := snapshot.State.Services[name].Grant.AwaitsRepair()
		if units := OwnFailedUnits.Of(own)[name]; len(units) > 0 && (svc.State == status.StateStarting || awaitsRepair) {
			problem := failedUnitProblem(svc, units)
			if awaitsRepair {
				problem.Effect = "" // the service's own problem says what follows
			}
			list.Add(problem)
		}
		if slices.Contains(OwnUnconnected.Of(own), name) {
			list.Add(status.Finding{
				Kind: kindRestart, Subject: status.AboutService(name),
				Title: status.Fact("OpenNebula can't ask keepone to fence a lost host, because an older version of keepone has started the container"),
				Steps: []string{"when a short outage is acceptable: `keepone service restart " + svc.Name + "`"},
			})
		}
	}
	driverProblems(snapshot, s, list)
	downUnitProblems(snapshot, s, list)
	monitoringProblems(snapshot, s, list)
	crashProblems(snapshot, list)
}

func failedUnitProblem(svc status.Service, units []string) status.Finding {
	return status.Finding{
		Kind: kindFailedUnit, Subject: status.AboutService(svc.Name),
		Title:  status.It("does not start, because %s %s failed in its container", terminal.Names(units, "and"), phrase.Plural(len(units), "has", "have")),
		Effect: "When the start times out, keepone tries again",
		Steps:  []string{fmt.Sprintf("in the container on %s, `journalctl -u %s` and /var/log/one/oned.log show the cause", svc.Holder, units[0])},
	}
}

// andMore returns the first of count texts, and how many others there are.
func andMore(first string, count int) string {
	if count < 2 {
		return first
	}
	return fmt.Sprintf("%s (and %d more)", first, count-1)
}
