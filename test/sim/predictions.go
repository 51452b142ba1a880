package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// This file compares what keepone says before the loss of a machine with what then happens.

const (
	// predictionSlack is how much longer than predicted a failover may take: a second election, and a slow start.
	predictionSlack = 10 * time.Second
	// managedFailover applies under Pacemaker, for which no time is predicted. It includes the recovery of Ceph.
	managedFailover = 45 * time.Second
	// warningTime is how long a service or VM that was predicted to stay down is watched.
	warningTime = 25 * time.Second
	// noticeTime is longer than keepone needs to notice a lasting fault, except that of a fence device.
	noticeTime = 45 * time.Second
	// deviceNoticeTime lets the check of every node time out, after its longest pause, and be reported.
	deviceNoticeTime = deviceCheckEvery*3/2 + fence.CallTimeout + 5*time.Second
)

// Predictions counts the verdicts about services and VMs that were compared with the outcome.
type Predictions struct {
	Made          int
	Wrong         int // promises that were not kept
	FalseWarnings int // it ran although it was predicted to stay down
}

func (p *Predictions) add(other Predictions) {
	p.Made += other.Made
	p.Wrong += other.Wrong
	p.FalseWarnings += other.FalseWarnings
}

var predictionCommands = []command{
	{name: "predicted-power-cut", begin: predicted(false), bound: loneBound},
	{name: "predicted-pull-plug", begin: predicted(true)},
}

// verdict is what one command says about one service or VM.
type verdict struct {
	source, subject string
	survives        bool
	within          time.Duration
	runs            func() bool
}

// predicted returns a command that asks for the verdicts, and then cuts the power of a machine.
func predicted(isUnplugged bool) func(*World, *node, Act) func() {
	return func(w *World, n *node, _ Act) func() {
		if !n.power {
			return w.noEffect()
		}
		lose := func(vms opennebula.ProtectionReport) {
			verdicts := w.verdicts(n, isUnplugged, vms)
			n.cut()
			n.isPlugPulled = isUnplugged
			for _, v := range verdicts {
				w.watchVerdict(v, n)
			}
		}
		if w.cloud == nil || !w.isPredictable() || w.where("holder").daemon == nil {
			lose(opennebula.ProtectionReport{})
			return nil
		}
		holder := w.where("holder").daemon
		w.openPredictions++
		holder.run(func(p *process) {
			defer func() { w.openPredictions-- }()
			vms := holder.readProtection(p.ctx(p.within(0)))
			w.at(0, func() { lose(vms) })
		})
		return nil
	}
}

// isPredictable reports whether the commands give verdicts.
func (w *World) isPredictable() bool { return !w.shape.Scripted && w.hasLeader() && w.allServed() }

// verdicts returns what `what-if`, the status, `doctor` and `vm list` say about the loss of a machine.
func (w *World) verdicts(lost *node, isUnplugged bool, vms opennebula.ProtectionReport) []verdict {
	if !w.isPredictable() {
		return nil
	}
	snapshot := w.snapshot()
	holder := w.where("holder").name
	own := snapshot.Facts.Own[holder]
	opennebula.OwnProtection.Set(&own.Extra, map[core.ServiceName]opennebula.ProtectionReading{service(0): vms.Reading()})
	snapshot.Facts.Own[holder] = own
	loss := whatif.Loss{Node: lost.name, Unplugged: isUnplugged, Ceph: w.surveyCeph().Survey.Recovery(core.NodeSpec{Name: lost.name})}
	whatIf, err := report.NewWhatIf(snapshot, statusFeatures, loss)
	if err != nil { // the machine is not an online member
		return nil
	}
	var all []verdict
	for i := range w.ceph.images {
		at := slices.IndexFunc(whatIf.Services, func(s report.WhatIfService) bool { return s.Name == string(service(i)) })
		if at < 0 || !w.serves(i) {
			continue
		}
		svc := whatIf.Services[at]
		v := verdict{"what-if", svc.Name, svc.Missing == "", predictionSlack, func() bool { return w.serves(i) && w.ceph.answers() }}
		if svc.Phases != nil {
			v.within += time.Duration(svc.Phases.Total * float64(time.Second))
		}
		if w.managed() {
			v.within = managedFailover + w.waitOf(whatIf, isUnplugged)
		}
		all = append(all, v)
	}
	all = append(all, w.verdictsOnVMs(lost, isUnplugged, vms, whatIf)...)
	s := status.NewStatus(snapshot, statusFeatures)
	w.checks.checkProtectionIn(s, vms)
	return append(all, summaries(s, isUnplugged, all)...)
}

// waitOf returns the announced wait for a machine whose BMC can't show that it is off.
func (w *World) waitOf(whatIf report.WhatIf, isUnplugged bool) time.Duration {
	isSeenOff := !isUnplugged && whatIf.BMC == "" && !whatIf.ByOutlets
	if isSeenOff || whatIf.IfSilent == nil {
		return 0
	}
	return time.Duration(whatIf.IfSilent.Wait * float64(time.Second))
}

// verdictsOnVMs returns the verdicts of `vm list` on the VMs of a machine.
func (w *World) verdictsOnVMs(lost *node, isUnplugged bool, vms opennebula.ProtectionReport, whatIf report.WhatIf) []verdict {
	within := restartBound
	if whatIf.IfSilent != nil {
		within += time.Duration(whatIf.IfSilent.Wait * float64(time.Second))
	}
	var all []verdict
	for _, vm := range vms.VMs {
		g := w.cloud.vms[vm.ID]
		if !g.runsOn(lost) || vm.Protection == opennebula.ProtectionUnknown {
			continue
		}
		survives := vm.UnpluggedTarget != "" || (!isUnplugged && vm.Target != "")
		all = append(all, verdict{"vm list", g.Name(), survives, within, func() bool { return w.cloud.runsWell(g) }})
	}
	return all
}

// summaries returns the promises of the status and of `doctor`. Their warnings are about all machines, and so can't be
// disproved by the loss of one.
func summaries(s status.Status, isUnplugged bool, details []verdict) []verdict {
	if isUnplugged && s.Tolerance.NeedsBMC {
		return nil
	}
	isDoubtful := func(c api.Check) bool { return !c.OK || c.Note }
	var sources []string
	if s.Tolerance.Answer == status.ToleranceYes {
		sources = append(sources, "status")
	}
	if !slices.ContainsFunc(report.ToleranceChecks(s.Tolerance), isDoubtful) {
		sources = append(sources, "doctor")
	}
	var all []verdict
	for _, source := range sources {
		for _, v := range details {
			v.source, v.survives = source, true
			all = append(all, v)
		}
	}
	return all
}

// watchVerdict compares a verdict with the outcome. It waits for a lease first, because a service outlives its quorum.
func (w *World) watchVerdict(v verdict, lost *node) {
	w.predictions.Made++
	w.openPredictions++
	deadline := w.now + v.within
	if !v.survives {
		deadline = w.now + warningTime
	}
	var look func()
	look = func() {
		runs := v.runs()
		switch {
		case !runs && w.now < deadline:
			w.at(lookSettled, look)
			return
		case !runs && v.survives:
			w.predictions.Wrong++
			w.checks.breaks("%s has promised that %s survives the loss of %s, and it is down after %s", v.source, v.subject, lost.name, v.within)
		case runs && !v.survives:
			w.predictions.FalseWarnings++
			w.say("%s has warned that %s would not survive the loss of %s, and it runs", v.source, v.subject, lost.name)
		}
		w.openPredictions--
	}
	outlives := w.document.Timing.Lease + 2*time.Second
	if w.managed() {
		outlives *= 2 // a new DC may stop the service
	}
	w.at(outlives, look)
}
