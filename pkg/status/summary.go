package status

import (
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Summary answers the first questions of an operator: does it run, and what do I have to do? It contains no times, because a
// screen reader announces each change.
type Summary struct {
	// "none", "wait" (keepone is working, the disturbance may pass, or a verdict is not known), "soon" or "now"
	Urgency  Urgency `json:"urgency"`
	Headline string  `json:"headline"` // what matters most
	ToDo     string  `json:"toDo"`     // whether an operator has to act
}

// Urgency says how soon an operator has to act.
type Urgency string

// The urgencies.
const (
	UrgencyNone Urgency = "none"
	UrgencyWait Urgency = "wait"
	UrgencySoon Urgency = "soon"
	UrgencyNow  Urgency = "now"
)

// Headline is what a feature would say first.
type Headline struct {
	Topic Topic
	Text  string // may be empty for TopicPlannedWork
}

// Topic is the subject of a Headline.
type Topic int

// The topics. The zero value means that a feature has nothing to say.
const (
	TopicDown        Topic = iota + 1 // something besides the services is down, or may be
	TopicPlannedWork                  // it is in progress
	TopicRunning                      // what runs while nothing is down
)

const (
	toDoPlanned = "This is planned work. You don't have to do anything."
	toDoWait    = "Wait: keepone is working on it."
	toDoLater   = "You don't have to do anything now. "
)

// summary returns the summary of a status whose other fields are set.
func (s Status) summary() Summary {
	if s.Cluster == "" {
		return Summary{UrgencyWait, s.Seen.By + " does not know the cluster's state yet", "Wait: keeponed has just started, or waits for the other nodes."}
	}
	topics := map[Topic]string{}
	for _, f := range s.Features {
		if f.Headline != nil {
			headline := f.Headline(s)
			topics[headline.Topic] = headline.Text
		}
	}
	shown := slices.DeleteFunc(slices.Clone(s.Cards), func(c Card) bool { return c.Muted != nil })
	out := Summary{Headline: s.headline(shown, topics)}
	var isDisturbed bool
	out.Urgency, out.ToDo, isDisturbed = s.toDoInFailure(shown, topics)
	if !isDisturbed {
		out.Urgency, out.ToDo = s.toDoAtRest(shown, topics)
	}
	return out
}

func (s Status) headline(shown []Card, topics map[Topic]string) string {
	if at := slices.IndexFunc(s.Cards, func(c Card) bool { return c.StopsCluster }); at >= 0 { // everything else follows from that
		return s.Cards[at].Title
	}
	pressing := slices.IndexFunc(shown, func(c Card) bool { return c.Pressing })
	work, hasWork := topics[TopicPlannedWork]
	allRun := !slices.ContainsFunc(s.Services, func(svc Service) bool { return svc.Condition != ConditionRunning })
	switch {
	case slices.ContainsFunc(s.Services, Service.IsMissed):
	case topics[TopicDown] != "":
		return topics[TopicDown]
	case pressing >= 0:
		return shown[pressing].Title
	case work != "":
		return work
	case !hasWork && allRun && topics[TopicRunning] != "":
		return topics[TopicRunning]
	}
	return s.servicesText()
}

// servicesText returns a sentence about which services are running.
func (s Status) servicesText() string {
	with := func(conditions ...Condition) []Service {
		return slices.DeleteFunc(slices.Clone(s.Services), func(svc Service) bool { return !slices.Contains(conditions, svc.Condition) })
	}
	down := with(ConditionDown, ConditionPaused)
	uncertain := with(ConditionMayBeDown, ConditionNotKnown)
	running := with(ConditionRunning)
	switch {
	case len(s.Services) == 0:
		return "There is no service yet"
	case len(s.Services) == 1:
		return s.serviceText(s.Services[0])
	case len(down) == 1:
		return s.serviceText(down[0])
	case len(down) > 0:
		var names []string
		for _, svc := range down {
			names = append(names, svc.Name)
		}
		slices.SortFunc(names, terminal.CompareNames)
		return fmt.Sprintf("%d of %d services are %s: %s", len(down), len(s.Services), downOrPaused(down), terminal.Names(names, "and"))
	case len(uncertain) > 0:
		return fmt.Sprintf("%s can't tell whether %s", s.Seen.By, phrase.CountWith(len(uncertain), "service runs", "services run"))
	case len(running) < len(s.Services):
		return fmt.Sprintf("%d services are running, %d are stopped", len(running), len(s.Services)-len(running))
	}
	return fmt.Sprintf("All %d services are running", len(running))
}

func downOrPaused(services []Service) Condition {
	if slices.ContainsFunc(services, func(svc Service) bool { return svc.Condition != ConditionPaused }) {
		return ConditionDown
	}
	return ConditionPaused
}

// serviceText returns a sentence about whether a service runs, and where. The cards explain why.
func (s Status) serviceText(svc Service) string {
	switch {
	case svc.Condition == ConditionPaused:
		return svc.Subject + " is paused on " + svc.Holder
	case !svc.Condition.IsCertain():
		return svc.Subject + " may be down"
	case svc.Condition == ConditionRunning:
		return svc.Subject + " runs on " + svc.Holder
	case svc.State == StateStarting, svc.State == StateStopping:
		return svc.Subject + " is " + svc.State + " on " + svc.Holder
	case svc.Condition == ConditionStopped:
		return svc.Subject + " is stopped"
	case !s.Seen.FromLeader: // another node may have taken over
		return svc.Subject + " is down on " + svc.Holder
	}
	return svc.Subject + " is down"
}

// toDoInFailure returns what to do while something is down, or may be. It returns false if nothing is.
func (s Status) toDoInFailure(shown []Card, topics map[Topic]string) (Urgency, string, bool) {
	isCritical := len(shown) > 0 && shown[0].Severity == core.SeverityCritical
	var waiting Card
	if at := slices.IndexFunc(shown, func(c Card) bool { return c.Wait && c.Severity != core.SeverityInfo }); at >= 0 {
		waiting = shown[at]
	}
	isDown := func(svc Service) bool { return svc.IsMissed() && svc.State != StateRunning }
	switch {
	case isCritical && shown[0].NeedsAction():
		return UrgencyNow, "You have to act.", true
	case slices.ContainsFunc(shown, func(c Card) bool { return c.StopsCluster && c.Severity == core.SeverityInfo }):
		return UrgencyWait, toDoPlanned, true
	case waiting.StopsCluster:
		return UrgencyWait, toDoWait, true
	case slices.ContainsFunc(shown, func(c Card) bool { return c.MayPass && c.Severity == core.SeverityCritical }):
		return UrgencyWait, "This may pass by itself in a few minutes, as after the reboot of a switch. Otherwise follow the steps below.", true
	case waiting.Wait && !waiting.ServiceDown && len(waiting.Steps) == 0:
		return UrgencyWait, waiting.Title + ". Wait.", true
	case !s.Seen.FromLeader:
		return UrgencyWait, "Wait a minute: the nodes elect a leader. Or open the page of another node.", true
	case isCritical || slices.ContainsFunc(s.Services, isDown):
		return UrgencyWait, toDoWait, true
	case slices.ContainsFunc(s.Services, Service.IsMissed):
		return UrgencyWait, "Checking whether a node has failed. Wait.", true
	}
	_, isMissing := topics[TopicDown]
	isAccepted := s.Maintenance != nil || slices.ContainsFunc(s.Cards, func(c Card) bool { return c.Muted != nil && c.Severity == core.SeverityCritical })
	if isMissing && !isAccepted {
		return UrgencyWait, toDoWait, true
	}
	return "", "", false
}

// toDoAtRest returns what to do while everything runs, or an operator has accepted that it does not.
func (s Status) toDoAtRest(shown []Card, topics map[Topic]string) (Urgency, string) {
	warnings := len(slices.DeleteFunc(slices.Clone(shown), func(c Card) bool { return c.Severity != core.SeverityWarning }))
	_, hasWork := topics[TopicPlannedWork]
	_, isDown := topics[TopicDown]
	isRunning := func(svc Service) bool { return svc.Condition == ConditionRunning }
	switch {
	case len(shown) > 0 && shown[0].Pressing && KindOf(shown[0].ID).Prompt != "":
		return UrgencySoon, KindOf(shown[0].ID).Prompt
	case s.Maintenance != nil:
		return UrgencySoon, "Failover is suspended: maintenance mode is on."
	case isDown:
		return UrgencySoon, "Check the problems below, also the muted ones."
	case warnings > 0:
		return UrgencySoon, "Nothing is urgent. " + phrase.CountWith(warnings, "problem needs", "problems need") + " attention soon."
	case hasWork:
		return UrgencyWait, toDoPlanned
	case len(s.Cards) == 0 && s.Tolerance.Answer == ToleranceNo:
		return UrgencySoon, terminal.Sentence(s.Tolerance.Text())
	case s.Tolerance.LacksVMs && slices.ContainsFunc(s.Services, isRunning): // a warning may only be missing
		return UrgencyWait, toDoLater + "The protection of the VMs is not known at the moment."
	case len(shown) == 1:
		return UrgencyNone, toDoLater + shown[0].Title + "."
	case len(shown) > 0:
		return UrgencyNone, toDoLater + "There are " + phrase.CountWith(len(shown), "notice", "notices") + " below."
	case len(s.Cards) > 0:
		return UrgencyNone, toDoLater + phrase.CountWith(len(s.Cards), "known problem is", "known problems are") + " muted."
	}
	if s.Tolerance.Answer == ToleranceUnknown {
		return UrgencyNone, toDoLater + terminal.Sentence(s.Tolerance.Text())
	}
	return UrgencyNone, "Nothing is wrong. You don't have to do anything. " + terminal.Sentence(s.Tolerance.Text())
}
