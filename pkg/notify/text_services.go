package notify

import (
	"cmp"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/outage"
	"github.com/keepone-ha/keepone/pkg/status"
)

// cause returns why a service was interrupted.
func (w *writer) cause(o *outage.Outage) history.Cause {
	return o.Cause(status.WasShutDown(&w.State, o.Loss.Node, o.First.At))
}

// runsAgain reports that a service runs again, or for the first time. first is the event with which users lost
// the service. knowsFirst is set if the target has received that event. blackout is the one in which the holder was lost, or nil.
func (w *writer) runsAgain(o *outage.Outage, first history.Record, knowsFirst bool, blackout *outage.Outage) note {
	answer := o.End
	name := w.name(o.Service)
	holder := cmp.Or(answer.To, answer.Node)
	cause := w.cause(o)
	took := answer.At.Sub(first.At)
	if answer.Phases != nil {
		took = max(took, answer.Phases.Total())
	}
	if o.ManagerStop.ID != 0 {
		took = max(took, answer.At.Sub(o.ManagerStop.At))
	}
	isFirstRun := isFirstRun(o)
	isStart := o.Started && answer.Kind == core.EventStarted // From is where it ran before its stop
	hasMoved := answer.From != "" && answer.From != holder && !isStart

	n := note{service: o.Service, severity: core.SeverityWarning, ends: knowsFirst && !isFirstRun}
	if n.ends {
		n.severity = core.SeverityInfo
	}
	switch {
	case blackout != nil: // the events of the service cover only the time since the boot
		took = max(took, answer.Wall.Sub(blackout.Began()))
		n.title = name + " is running again"
		n.what = fmt.Sprintf("%s is running again on %s. It was down for up to %s.", name, holder, phrase.Spelled.Format(took))
	case n.ends:
		n.title = name + " is running again"
		n.what = fmt.Sprintf("%s is running again on %s. It was down for %s from %s%s.", name, holder, phrase.Spelled.Format(took), w.clock(first.Wall), cause.Clause())
	case hasMoved:
		n.title = fmt.Sprintf("%s moved to %s", name, holder)
		n.what = fmt.Sprintf("%s in %s%s.", history.Moved(name, answer.From, holder), phrase.Spelled.Format(took), cause.Clause())
	case isFirstRun || (o.Started && o.GoesAsOrdered()):
		n.title = fmt.Sprintf("%s started on %s", name, holder)
		n.what = fmt.Sprintf("%s was started on %s.", name, holder)
	default:
		n.title = fmt.Sprintf("%s restarted on %s", name, holder)
		n.what = fmt.Sprintf("%s in %s%s.", history.Moved(name, holder, holder), phrase.Spelled.Format(took), cause.Clause())
	}
	if !isFirstRun {
		n.what += w.ownStart(answer)
	}

	wasFencedOnRequest := o.Loss.OrderedBy != ""
	isHarmlessFence := wasFencedOnRequest && w.Nodes[o.Loss.Node].State == core.NodeOnline
	switch {
	case isFirstRun || o.GoesAsOrdered() || isHarmlessFence:
		n.severity = core.SeverityInfo
	case wasFencedOnRequest:
		n.advice = []string{fmt.Sprintf("%s is off.", o.Loss.Node), w.status().Risk()}
	default:
		n.advice = w.outlook(o.Loss.Node)
	}

	n.audience = n.severity
	wouldHaveBeenReported := took >= maxWait && n.severity != core.SeverityInfo
	if n.ends || wouldHaveBeenReported {
		n.audience = core.SeverityCritical
	}
	n.group = group{groupKey{topic: topicServiceRuns, cause: cause}, string(o.Service), func(count int, names string) (string, string) {
		return fmt.Sprintf("%d services are running again", count), fmt.Sprintf("%s are running again, after %s%s.", names, phrase.Spelled.Format(took), cause.Clause())
	}}
	if o.Drill {
		n.markAsDrill()
	}
	return n
}

// isFirstRun reports whether an outage has ended with the first start of its service.
func isFirstRun(o *outage.Outage) bool { return o.End.To != "" && o.End.From == "" }

// ownStart returns a sentence about the part of an outage in which the container ran but the service did not
// respond yet. It returns "" for less than a second.
func (w *writer) ownStart(r history.Record) string {
	if r.Phases == nil || r.Phases.Probe < time.Second {
		return ""
	}
	return fmt.Sprintf(" The start of %s itself took %s of that time.", w.Spec.Software(r.Service), phrase.Spelled.Format(r.Phases.Probe))
}

// down reports a service that is down now. The note waits, because most outages end before it is sent.
func (w *writer) down(o *outage.Outage) note {
	wait := maxWait
	if o.GoesAsOrdered() {
		wait = maxPlannedWait
	}
	n := w.describeDown(o, w.name(o.Service)+" is down")
	n.event = o.First.ID
	n.at = o.First.At
	n.ready = o.First.At.Add(wait)
	n.mayEndSoon = true
	return n
}

// stillDown reports a new reason why a service can't be started, to a target that knows that the service is down.
func (w *writer) stillDown(o *outage.Outage) note {
	n := w.describeDown(o, w.name(o.Service)+" is still down")
	n.event = o.Blocked.ID
	n.at = o.Blocked.At
	n.ready = o.Blocked.At.Add(settleTime)
	return n
}

func (w *writer) describeDown(o *outage.Outage, title string) note {
	cause := w.cause(o)
	n := newNote(core.SeverityCritical, title)
	n.service = o.Service
	n.clock = w.clock(o.First.Wall)
	since := fmt.Sprintf("since %s%s.", n.clock, cause.Clause())
	n.what = "Down " + since
	n.needsTitle = true
	key := groupKey{topic: topicServiceDown, node: o.Loss.Node, failure: o.Failure.Reason}
	n.group = group{key, string(o.Service), func(count int, names string) (string, string) {
		return fmt.Sprintf("%d services are down", count), names + ": down " + since
	}}
	w.addAdvice(&n, o, cause)
	if o.Drill {
		n.markAsDrill()
	}
	return n
}

// addAdvice adds the advice from the card of a service that is down.
func (w *writer) addAdvice(n *note, o *outage.Outage, cause history.Cause) {
	card, hasCard := w.status().CardOf(o.Service)
	grant := w.Services[o.Service].Grant
	switch {
	case !hasCard && grant != nil && grant.Phase == core.PhaseStarting:
		n.advice = []string{fmt.Sprintf("It is being started on %s.", grant.Node), waitForNext}
	case !hasCard:
		n.advice = []string{"keepone tries to start it. `keepone status` shows what it waits for."}
	case card.Wait && len(card.Steps) == 0:
		n.advice = []string{card.Text, waitForNext}
	case card.Wait:
		n.advice = []string{"keepone keeps trying. `keepone history` shows every attempt."}
		if cause.Kind != history.CauseFailure { // otherwise the note names the failure already
			n.detail = o.Failure.Reason
		}
	case w.Maintenance.On:
		n.advice = append([]string{"It does not start during maintenance mode."}, card.Steps...)
	case len(card.Steps) == 1:
		n.advice = card.Steps
		n.detail = card.Text
	default:
		n.advice = []string{callToAct(card)}
		n.steps = card.Steps
		n.detail = card.Text
	}
}

// stopped reports that an operator has stopped a service.
func (w *writer) stopped(o *outage.Outage) note {
	name := w.name(o.Service)
	n := newNote(core.SeverityInfo, name+" was stopped")
	n.service = o.Service
	n.what = fmt.Sprintf("%s was stopped, as requested by %s.", name, o.StoppedBy)
	n.advice = []string{fmt.Sprintf("`keepone service start %s` starts it.", o.Service)}
	return n
}

// withoutQuorum reports an outage for lack of a quorum, after it has ended. away lists the nodes whose return ended it.
func (w *writer) withoutQuorum(r history.Record, away []string) note {
	name := w.name(r.Service)
	took := phrase.Spelled.Format(r.Phases.Total())
	n := note{
		service:  r.Service,
		severity: core.SeverityWarning,
		audience: core.SeverityCritical,
		title:    name + " is running again",
		what:     fmt.Sprintf("%s. It is running again on %s.%s", history.WithoutQuorum(name, took), r.Node, w.ownStart(r)),
		advice:   []string{"Find out why so many nodes were off or disconnected at the same time."},
	}
	if r.What == history.PauseEnded {
		n.what = fmt.Sprintf("%s. It continues on %s without a restart.", history.Paused(name, took), r.Node)
		n.advice = []string{"Check the network between the nodes, and whether keeponed was running on them."}
	}
	if len(away) > 0 {
		n.advice = []string{"Find out why " + terminal.Names(away, "and") + " had been unreachable."}
	}
	n.group = group{groupKey{topic: topicNoQuorum}, string(r.Service), func(count int, names string) (string, string) {
		return fmt.Sprintf("%d services are running again", count), fmt.Sprintf("%s were down for %s because the cluster had no quorum.", names, took)
	}}
	return n
}

// blackout reports that most nodes were off. back lists the nodes that have returned.
func (w *writer) blackout(r history.Record, back []string) note {
	n := note{
		severity: core.SeverityWarning,
		audience: core.SeverityCritical,
		title:    "The cluster was off",
		what:     terminal.Sentence(r.Reason),
		advice:   []string{w.running()},
	}
	if len(back) > 0 {
		n.advice = append(n.advice, "Back so far: "+terminal.Names(back, "and")+".")
	}
	return n
}
