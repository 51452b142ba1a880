// Package event words the events of the history, for the command line, the progress of requests,
// the web page and notifications. The reason of an event is stored, and programs read it. The words
// around it are made here, and may change.
package event

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Line returns an event as one line that is understood without the others, with epoch and proof.
func Line(e core.Event) string { return Text(e, string(e.Service)) + details(e) }

// Text returns what happened and why. service is how the text calls the event's service.
func Text(e core.Event, service string) string {
	switch e.Kind {
	case core.EventFailover, core.EventSwitchover, core.EventOutage:
		return Headline(e, service) + ": " + why(e)
	case core.EventGrant:
		return fmt.Sprintf("%s is granted to %s: %s%s", service, e.To, e.Reason, lastHolder(e))
	case core.EventStarted:
		return fmt.Sprintf("%s answers on %s%s%s", service, cmp.Or(e.To, e.Node), took(e, " after "), lastHolder(e))
	case core.EventFailed:
		return fmt.Sprintf("%s failed on %s: %s", service, e.Node, e.Reason)
	case core.EventRelease:
		return fmt.Sprintf("%s is being stopped on %s: %s", service, e.Node, e.Reason)
	case core.EventVacated:
		return fmt.Sprintf("%s has vacated %s: its volume is released", service, e.Node)
	case core.EventContained:
		return fmt.Sprintf("%s has ended on %s, but its volume is not released: %s", service, e.Node, e.Reason)
	case core.EventBlocked:
		return fmt.Sprintf("%s can't be started: %s", service, e.Reason)
	case core.EventNode:
		return nodeText(e)
	case core.EventFence:
		return fenceText(e, service)
	case core.EventGuests, core.EventBlackout, core.EventRoll, core.EventPower, core.EventStorageFence:
		return e.Reason
	case core.EventMaintenance:
		return "maintenance mode is " + shortTimes.Replace(e.Reason)
	case core.EventMember:
		return fmt.Sprintf("%s %s", e.Node, strings.Replace(e.Reason, "removed", "was removed", 1))
	}
	return about(e, service) + e.Reason + took(e, " in ")
}

// shortTimes writes durations in reasons as people do: 1h, not 1h0m0s.
var shortTimes = strings.NewReplacer("h0m0s,", "h,", "m0s,", "m,")

// about names the service and the node before a reason that is complete in itself.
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

// details returns the epoch and the proof. The text about a node or a fence has its proof already.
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

func nodeText(e core.Event) string {
	state := e.NodeState()
	_, reason, _ := strings.Cut(e.Reason, ": ")
	switch {
	case state == "":
		return about(e, "") + e.Reason
	case state == core.NodeFenced:
		return fmt.Sprintf("%s is fenced, proof %s", e.Node, reason)
	case state == core.NodeOnline && reason == core.ReasonBooted:
		return Booted(e.Node)
	case state == core.NodeOnline && reason == "heard":
		reason = "its heartbeats arrive"
	}
	return fmt.Sprintf("%s is %s: %s", e.Node, state, reason)
}

// Booted says that a node has a new boot.
func Booted(node core.NodeName) string { return string(node) + " has booted" }

func fenceText(e core.Event, service string) string {
	if reading, is := strings.CutPrefix(e.Reason, string(e.Proof)+": "); is {
		return fmt.Sprintf("proof %s for %s%s", e.Proof, about(e, service), reading)
	}
	if step, is := strings.CutPrefix(e.Reason, "fence "); is {
		return fmt.Sprintf("fence of %s %s", e.Node, step)
	}
	return about(e, service) + e.Reason
}

// Tone says whether a kind of event is good or bad news. It gives a line its colour.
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
		core.EventDriverFailed, core.EventUnmonitored, core.EventUnprotected:
		return Bad
	case core.EventStarted, core.EventPromoted, core.EventSwitchover, core.EventResolved, core.EventDriverWorks, core.EventMonitored, core.EventProtected:
		return Good
	case core.EventNode, core.EventContained, core.EventMaintenance, core.EventGuests, core.EventPower:
		return Notable
	}
	return Neutral
}
