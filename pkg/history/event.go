// Package history decodes the events of the history and describes them, for the command line, the progress of
// requests, the web page and notifications.
//
// Decode turns an event into a Record with typed facts, and programs
// decide by these facts. The sentences for people are made from a Record, and may be reworded.
package history

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Line returns an event as one self-contained line, with its epoch and proof.
func Line(e core.Event) string { return Text(e, string(e.Service)) + details(e) }

// Text returns what happened and why. service is how the text refers to the event's service.
func Text(e core.Event, service string) string { return Decode(e).Text(service) }

// Text returns what happened and why. service is how the text refers to the event's service.
func (r Record) Text(service string) string {
	switch r.Kind {
	case core.EventFailover, core.EventSwitchover, core.EventOutage:
		return r.headline(service) + ": " + r.why()
	case core.EventGrant:
		return fmt.Sprintf("%s is assigned to %s: %s%s", service, r.To, r.Reason, lastHolder(r.Event))
	case core.EventStarted:
		return fmt.Sprintf("%s responds on %s%s%s", service, cmp.Or(r.To, r.Node), took(r.Event, " after "), lastHolder(r.Event))
	case core.EventFailed:
		if r.What == StoppedForShutdown {
			return fmt.Sprintf("%s was stopped because %s is shutting down", service, r.Node)
		}
		return fmt.Sprintf("%s failed on %s: %s", service, r.Node, r.Reason)
	case core.EventRelease:
		if r.RequestKind == core.RequestStop { // the request's own event names its author
			return fmt.Sprintf("%s is being stopped on %s, as requested", service, r.Node)
		}
		return fmt.Sprintf("%s is being stopped on %s: %s", service, r.Node, r.Reason)
	case core.EventVacated:
		return fmt.Sprintf("%s has stopped on %s: its volume is released", service, r.Node)
	case core.EventContained:
		return fmt.Sprintf("%s has stopped on %s, but its volume is not released: %s", service, r.Node, r.Reason)
	case core.EventBlocked:
		return fmt.Sprintf("%s can't be started: %s", service, r.Reason)
	case core.EventVMs, core.EventCrash, core.EventBlackout, core.EventRoll, core.EventPower, core.EventStorageFence:
		return r.Reason
	}
	switch r.What {
	case NodeBooted:
		return Booted(r.Node)
	case NodeHeard:
		return fmt.Sprintf("%s is online: its heartbeats arrive", r.Node)
	case NodeChanged:
		return fmt.Sprintf("%s is %s: %s", r.Node, r.State, r.Detail)
	case NodeFenced:
		return fmt.Sprintf("%s is fenced, proof %s", r.Node, r.Detail)
	case MemberJoined:
		return fmt.Sprintf("%s joined", r.Node)
	case MemberRemoved:
		return fmt.Sprintf("%s was removed", r.Node)
	case ProofAdded:
		return fmt.Sprintf("proof %s for %s%s", r.Proof, about(r.Event, service), r.Detail)
	case FenceRequested:
		return fmt.Sprintf("fence of %s requested: %s", r.Node, r.Detail)
	case FenceFailed:
		return fmt.Sprintf("fence of %s failed in attempt %d: %s", r.Node, r.Attempt, r.Detail)
	case FenceClosed:
		return fmt.Sprintf("fence of %s closed: %s", r.Node, r.Detail)
	case RequestMade:
		if r.Plan != NoPlan {
			return fmt.Sprintf("%s%s requested by %s", about(r.Event, service), r.RequestKind, r.Author())
		}
	case StorageUnusable:
		if r.Node == "" {
			return fmt.Sprintf("no node can use the storage of %s: %s", service, r.Detail)
		}
		return fmt.Sprintf("%s can't take over %s: %s", r.Node, service, r.Detail)
	case StorageUsable:
		if r.Node == "" {
			return fmt.Sprintf("the storage of %s can be used again", service)
		}
		return fmt.Sprintf("%s can take over %s again", r.Node, service)
	case MaintenanceOn:
		return fmt.Sprintf("maintenance mode is on for %s, by %s", phrase.DurationSetting(r.Duration), r.Author())
	case MaintenanceOff:
		return "maintenance mode is off"
	}
	return about(r.Event, service) + r.Reason + took(r.Event, " in ")
}

// Author returns who made a request. For planned work it omits the node, because that is only the leader of the moment.
func (r Record) Author() string {
	if r.Plan != NoPlan {
		return Person(r.By)
	}
	return r.By
}

// Subject returns a service as the subject of a sentence. The only service of a cluster is called the front-end.
func Subject(spec core.Spec, service core.ServiceName) string {
	if isOnlyService(spec, service) {
		return "Front-end"
	}
	return "Service " + string(service)
}

// Object returns a service as the object of a sentence.
func Object(spec core.Spec, service core.ServiceName) string {
	if isOnlyService(spec, service) {
		return "the front-end"
	}
	return "service " + string(service)
}

func isOnlyService(spec core.Spec, service core.ServiceName) bool {
	return len(spec.Services) == 1 && spec.Services[0].Name == service
}

// about returns the service and the node as a prefix for a reason.
func about(e core.Event, service string) string {
	switch {
	case e.Service != "" && e.Node != "":
		return fmt.Sprintf("%s on %s: ", service, e.Node)
	case e.Service != "":
		return service + ": "
	case e.Node != "":
		return string(e.Node) + ": "
	}
	return ""
}

func lastHolder(e core.Event) string {
	if e.From == "" || e.From == e.To {
		return ""
	}
	return "; it was on " + string(e.From)
}

// details returns the epoch and the proof. The text about a node or a fence already names the proof.
func details(e core.Event) string {
	var facts []string
	if e.Epoch != 0 && e.Kind != core.EventConfig {
		facts = append(facts, fmt.Sprintf("epoch %d", e.Epoch))
	}
	if e.Proof != "" && e.Kind != core.EventNode && e.Kind != core.EventFence {
		facts = append(facts, "proof "+string(e.Proof))
	}
	if len(facts) == 0 {
		return ""
	}
	return " (" + strings.Join(facts, ", ") + ")"
}

// Booted returns the sentence that a node has booted.
func Booted(node core.NodeName) string { return string(node) + " has booted" }

// Tone says whether a kind of event is good or bad news. It selects the colour of a line.
type Tone int

// The tones.
const (
	Neutral Tone = iota
	Good
	Notable
	Bad
)

// ToneOf returns the tone of a kind of event.
func ToneOf(kind core.EventKind) Tone {
	switch kind {
	case core.EventFailover, core.EventFailed, core.EventBlocked, core.EventFence, core.EventProblem, core.EventOutage, core.EventBlackout,
		core.EventDriverFailed, core.EventUnmonitored, core.EventUnprotected, core.EventAlert:
		return Bad
	case core.EventStarted, core.EventPromoted, core.EventSwitchover, core.EventResolved, core.EventDriverWorks, core.EventMonitored, core.EventProtected, core.EventAlertOver:
		return Good
	case core.EventNode, core.EventContained, core.EventMaintenance, core.EventVMs, core.EventCrash, core.EventPower:
		return Notable
	}
	return Neutral
}
