package power

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// The timeouts of the steps. Those of the shutdown race the battery.
const (
	holdTimeout = 20 * time.Second
	flagTimeout = 15 * time.Second
	offTimeout  = 5 * time.Minute // for nodes that fail to power off
	// slowestPowerOff races JobTimeoutSec of poweroff.target, the 30 minutes after which systemd forces a power-off.
	slowestPowerOff = 31 * time.Minute
	// wakeTimeout and lostOSDsTimeout together are the delay that one dead node causes: less than two minutes (I9).
	wakeTimeout  = 70 * time.Second
	cephTimeout  = 150 * time.Second
	startTimeout = 10 * time.Minute
)

// shutdownStep is one step of the shutdown, or of the start after it.
type shutdownStep struct {
	name    plan.Step
	timeout func(*core.State) time.Duration
	// run is polled until it is done. It must be idempotent, because another leader may continue at any moment.
	run func(*Controller, context.Context, poll) step.Result
}

// shutdownSteps lists the steps in their order. When a step times out, the report says so and the next one begins.
//
// There are four other transitions. A drill goes from noout to ceph. The return of mains power or `keepone power on`
// leads from the steps of the shutdown to charge. A low battery leads from the steps of the start to hold. On mains power
// a VM that does not shut down leads from stop-guests to start-services.
var shutdownSteps = []shutdownStep{
	{plan.StepHold, fixed(holdTimeout), (*Controller).hold},
	{plan.StepStopVMs, stopVMsTimeout, (*Controller).stopVMs},
	{plan.StepStopServices, stopServicesTimeout, (*Controller).stopServices},
	{plan.StepFlag, fixed(flagTimeout), (*Controller).setNoOut},
	{plan.StepOff, fixed(offTimeout), (*Controller).awaitNodesOff},

	{plan.StepCharge, fixed(clock.Ever), (*Controller).awaitBatteries}, // charge.go bounds this wait
	{plan.StepWake, fixed(wakeTimeout), (*Controller).wakeNodes},
	{plan.StepCeph, fixed(cephTimeout), (*Controller).awaitCeph},
	{plan.StepServices, fixed(startTimeout), (*Controller).startServices},
	{plan.StepStartVMs, fixed(startTimeout), (*Controller).finishStart},
}

func fixed(timeout time.Duration) func(*core.State) time.Duration {
	return func(*core.State) time.Duration { return timeout }
}

// pausedSlack is how much of its timeout a paused step may use up. Restarting the timeout is a commit.
const pausedSlack = time.Minute

// advanceShutdown polls the current step, and begins the next one if it is done or has timed out.
func (s *Controller) advanceShutdown(ctx context.Context, p poll) core.Event {
	o := p.shutdown
	at := slices.IndexFunc(shutdownSteps, func(known shutdownStep) bool { return known.name == o.Step })
	if at < 0 { // a roll may upgrade keepone, and rows need no level
		o.Waits = "this leader runs an older version, which does not know that step"
		return core.Event{}
	}
	if o.Stops() && s.keepMaintenance(ctx, p).Outcome == step.Recorded {
		return core.Event{}
	}
	if isStarting(o) {
		s.wakeHosts(ctx, p)
	}
	p.elapsed = p.now.Sub(o.Since)
	timeout := shutdownSteps[at].timeout(p.state)
	result := shutdownSteps[at].run(s, ctx, p)
	switch result.Outcome {
	case step.Recorded:
		return core.Event{}
	case step.Paused:
		if timeout != clock.Ever && p.elapsed > min(pausedSlack, timeout/2) {
			o.Since = p.now
		}
		o.Waits = result.Reason
		return core.Event{}
	case step.Waiting:
		if p.elapsed < timeout || awaitsSlowQuorum(p) || awaitsLateNode(p) {
			o.Waits = result.Reason
			return core.Event{}
		}
		o.Notes = append(o.Notes, fmt.Sprintf("The step %s %s: %s", o.Step, plan.Late, result.Reason))
	case step.Finished:
	}
	if at == len(shutdownSteps)-1 {
		return finishShutdown(p, clock.Now(ctx))
	}
	s.leaveStep(p, shutdownSteps[at+1].name)
	return core.Event{}
}

// leaveStep begins the next step. What it changes is committed together with that transition.
func (s *Controller) leaveStep(p poll, next plan.Step) {
	o := p.shutdown
	if o.Stops() && !o.Drill && o.Step != plan.StepOff {
		listHosts(p)
	}
	switch {
	case next == plan.StepOff && o.Drill:
		next = plan.StepCeph
	case next == plan.StepOff:
		listBoots(p, s.Node)
	case next == plan.StepCharge && o.By == "":
		ignoreReadings(p.row, p.state.Spec.Power, false)
	case next == plan.StepCharge:
		forgetReadings(p.row)
	}
	beginStep(o, next, s.Cluster.Now())
}

func beginStep(o *plan.Shutdown, name plan.Step, now core.Time) {
	o.Step = name
	o.Since = now
	o.Waits = ""
}

// finishShutdown replaces the shutdown by its report.
func finishShutdown(p poll, wall time.Time) core.Event {
	o := p.shutdown
	if len(o.NoOut) > 0 {
		o.Notes = append(o.Notes, "Run `ceph osd unset-group noout osd."+strings.Join(o.NoOut, " osd.")+"`, because keepone could not")
	}
	o.Notes = append(o.Notes, hostNotes(o)...)
	p.row.Order = nil
	e := report(o, step.NotRunning(p.state), wall)
	p.row.Last = e.Reason
	p.row.LastFailed = len(o.Notes) > 0
	if o.By == "" {
		e.Phases = &core.Phases{Detect: max(time.Second, wall.Sub(o.Began))}
	}
	return e
}

// report returns the event about a shutdown that has finished. down names a service that does not run, or is empty.
func report(o *plan.Shutdown, down string, wall time.Time) core.Event {
	headline, stopped := "the cluster is running again", "it was stopped"
	switch {
	case o.Cancelled:
		headline, stopped = "the shutdown is cancelled", "it has lasted"
	case down != "":
		headline, stopped = "the cluster has started only in part", down+". It has been stopped"
	case o.Drill:
		headline, stopped = "the drill of the orderly stop is complete", "the cluster was stopped"
	}
	duration := terminal.Duration(wall.Sub(o.Began).Seconds())
	sentences := []string{fmt.Sprintf("%s for %s, from %s", stopped, duration, o.Began.Local().Format("2 Jan 15:04 MST"))}
	vms := 0
	for _, ids := range o.Guests {
		vms += len(ids)
	}
	if vms > 0 {
		sentences = append(sentences, fmt.Sprintf("Virtual machines that keepone had stopped: %d", vms))
	}
	e := history.New(history.ShutdownFinished, headline, strings.Join(append(sentences, o.Notes...), ". "))
	e.Facts.Incomplete = down != ""
	return e
}
