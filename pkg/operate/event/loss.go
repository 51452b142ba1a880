package event

import (
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Loss is what is known about a node that has stopped to answer.
type Loss struct {
	Node       core.NodeName
	Proof      core.ProofKind // empty: there is none yet
	PoweredOff bool           // by keepone
	Rebooted   bool
	OrderedBy  string // the person that had it fenced; empty: keepone decided that
	ShutDown   bool   // it had announced an orderly shutdown
}

// String returns the cause as a sentence without its full stop: "n1 lost power".
func (l Loss) String() string {
	switch {
	case l.OrderedBy != "":
		return fmt.Sprintf("%s was fenced, as ordered by %s", l.Node, Person(l.OrderedBy))
	case l.Rebooted || l.Proof == core.ProofRebooted:
		return fmt.Sprintf("%s rebooted", l.Node)
	case l.PoweredOff:
		return fmt.Sprintf("%s did not answer, and keepone powered it off", l.Node)
	case l.ShutDown && l.Proof != core.ProofWatchdog:
		return fmt.Sprintf("%s was shut down", l.Node)
	case l.Proof == core.ProofBMCOff:
		return fmt.Sprintf("%s lost power", l.Node)
	case l.Proof == core.ProofWatchdog:
		return fmt.Sprintf("%s hung, and its watchdog reset it", l.Node)
	}
	return fmt.Sprintf("%s stopped answering", l.Node)
}

// OrdersPowerOff reports whether the event is keepone's order to a BMC.
func OrdersPowerOff(e core.Event) bool {
	return e.Kind == core.EventFence && strings.HasPrefix(e.Reason, "power-off ordered")
}

// Requested returns what the first event of a request asks for, and who asks. ok is false for other events.
func Requested(e core.Event) (kind core.RequestKind, by string, ok bool) {
	what, by, ok := strings.Cut(e.Reason, " requested by ")
	if e.Kind != core.EventRequest || !ok || strings.Contains(what, " ") {
		return "", "", false
	}
	return core.RequestKind(what), strings.TrimSuffix(by, core.DrillSuffix), true
}

// Person returns the name in "anna (web page) on n2".
func Person(by string) string {
	name, _, _ := strings.Cut(strings.TrimSuffix(by, core.DrillSuffix), " on ")
	return strings.TrimSuffix(name, " (web page)")
}

// IsPerson reports whether a request is not one that Pacemaker made for a lost node.
func IsPerson(by string) bool { return by != "" && by != core.FenceAgent }

// Subject returns a service as the subject of a sentence. Most clusters have one service.
func Subject(spec core.Spec, service core.ServiceName) string {
	if len(spec.Services) == 1 && spec.Services[0].Name == service {
		return "Front-end"
	}
	return "Service " + string(service)
}

// Answers reports whether a service answers after the event.
func Answers(e core.Event) bool {
	return e.Kind == core.EventStarted || e.Kind == core.EventFailover || e.Kind == core.EventSwitchover
}

// Interrupts reports whether a service does not answer after the event.
func Interrupts(e core.Event) bool {
	switch e.Kind {
	case core.EventGrant, core.EventFailed, core.EventRestart, core.EventRelease, core.EventVacated, core.EventContained, core.EventBlocked:
		return true
	}
	return false
}
