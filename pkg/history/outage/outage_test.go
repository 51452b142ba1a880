package outage

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

func ofService(kind core.EventKind, reason string) core.Event {
	return core.Event{Kind: kind, Service: "one", Node: "n1", Reason: reason}
}

func ofNode(kind core.EventKind, reason string) core.Event {
	return core.Event{Kind: kind, Node: "n1", Reason: reason}
}

func ofRequest(service core.ServiceName, node core.NodeName, reason string) core.Event {
	return core.Event{Kind: core.EventRequest, Service: service, Node: node, Request: 1, Reason: reason}
}

func grant(cause core.Cause, to core.NodeName) core.Event {
	return core.Event{Kind: core.EventGrant, Service: "one", From: "n1", To: to, Reason: string(cause)}
}

func answer(kind core.EventKind, to core.NodeName, proof core.ProofKind) core.Event {
	return core.Event{Kind: kind, Service: "one", From: "n1", To: to, Proof: proof}
}

var (
	suspect     = ofNode(core.EventNode, "online → suspect: silent for 1.0 s on every link")
	heard       = ofNode(core.EventNode, "suspect → online: heard")
	failed      = ofService(core.EventFailed, "the container ended")
	shutDown    = ofService(core.EventFailed, "stopped: this node shuts down")
	vacated     = ofService(core.EventVacated, "vacated n1")
	blocked     = ofService(core.EventBlocked, "n1: standby")
	started     = ofService(core.EventStarted, "answers on n1")
	failedOver  = answer(core.EventFailover, "n2", core.ProofBMCOff)
	movedOver   = answer(core.EventSwitchover, "n2", "")
	networkLost = ofService(core.EventProblem, "its network is lost there: no carrier")
	networkBack = ofService(core.EventResolved, "its network is back there")
	unrelated   = core.Event{Kind: core.EventConfig, Reason: "cluster document version 2"}
)

// derive returns the outages of a history whose events are 10 s apart. The service "one" has run on n1 for so long
// that its grant is not in the history.
func derive(manager core.Manager, events ...core.Event) History {
	s := core.State{Spec: core.Spec{Manager: manager}, Services: map[core.ServiceName]core.Service{"one": {Grant: &core.Grant{Node: "n1"}}}}
	for i, e := range events {
		e.ID = uint64(i + 1)
		e.At = core.Time(0).Add(time.Duration(e.ID) * 10 * time.Second)
		e.Wall = time.Unix(int64(e.ID)*10, 0)
		s.History = append(s.History, e)
	}
	return Derive(&s, history.DecodeAll(s.History))
}

// describe returns the periods of "one" in seconds, and the cause of its last interruption.
func describe(h History) string {
	var parts []string
	for _, p := range h.Periods("one") {
		text := fmt.Sprintf("down %d-", p.From.Unix())
		if p.Planned {
			text = fmt.Sprintf("planned %d-", p.From.Unix())
		}
		if p.EndEvent != 0 {
			text += fmt.Sprint(p.To.Unix())
		}
		parts = append(parts, text)
	}
	cause := ""
	for _, o := range h.Outages {
		if o.Kind == Interruption {
			cause = o.Cause(false).Clause()
		}
	}
	return strings.Join(parts, " ") + cause
}

// TestRules has a case for each rule on which notifications, availability and status must agree.
func TestRules(t *testing.T) {
	type events = []core.Event
	for name, c := range map[string]struct {
		manager core.Manager
		events  events
		want    string
	}{
		"a holder that is silent for a moment causes no outage": {
			events: events{suspect, heard},
			want:   "",
		},
		"a suspected outage has a cause, but does not count yet": {
			events: events{suspect},
			want:   " because n1 stopped responding",
		},
		"a confirmed outage begins when the holder fell silent": {
			events: events{suspect, failed, heard, started},
			want:   "down 10-40 because n1 stopped responding",
		},
		"a move is planned until its first fault": {
			events: events{ofService(core.EventRelease, "n1 is drained"), vacated, blocked, grant(core.CauseSwitchover, "n2"), movedOver},
			want:   "planned 10-30 down 30-50, because n1 is drained",
		},
		"the shutdown of the holder is a planned move": {
			events: events{shutDown, vacated, grant(core.CauseStart, "n2"), answer(core.EventStarted, "n2", "")},
			want:   "planned 10-40 because n1 was shut down",
		},
		"until it is clear that no node can take over": {
			events: events{shutDown, vacated, blocked, grant(core.CauseStart, "n1"), started},
			want:   "planned 10-30 down 30-50 because n1 was shut down",
		},
		"the shutdown of all nodes is not planned": {
			events: events{shutDown, vacated, {Kind: core.EventBlackout, Phases: &core.Phases{Detect: 5 * time.Second}}, started},
			want:   "down 10-40 down 25-30 because n1 was shut down",
		},
		"a shutdown does not excuse an earlier failure": {
			events: events{failed, shutDown, vacated, movedOver},
			want:   "down 10-40 because n1 was shut down",
		},
		"a release because of a problem is not planned": {
			events: events{ofService(core.EventRelease, "its storage clients were cut off"), vacated, movedOver},
			want:   "down 10-30 because its storage clients were cut off",
		},
		"not even during a request": {
			events: events{ofRequest("one", "", "switchover requested by root"), ofService(core.EventRelease, "the start on n1 failed"), movedOver},
			want:   "down 20-30 because the start on n1 failed",
		},
		"a release for an unknown reason is not planned": {
			events: events{ofService(core.EventRelease, "in the words of a later version"), movedOver},
			want:   "down 10-20 because in the words of a later version",
		},
		"a release for Pacemaker is planned": {
			manager: core.ManagerPacemaker,
			events:  events{ofService(core.EventRelease, "the cluster manager starts it on another node, and no container runs on n1"), movedOver},
			want:    "planned 10-20, as requested by Pacemaker",
		},
		"a brief block is part of Pacemaker's move": {
			manager: core.ManagerPacemaker,
			events:  events{vacated, blocked, grant(core.CauseStart, "n1"), started},
			want:    "planned 10-40, as requested by Pacemaker",
		},
		"a long block is not": {
			manager: core.ManagerPacemaker,
			events:  events{vacated, blocked, unrelated, unrelated, grant(core.CauseStart, "n1"), started},
			want:    "planned 10-20 down 20-60",
		},
		"a stop ends an outage, and is planned": {
			events: events{failed, ofRequest("one", "", "stop requested by root"), vacated},
			want:   "down 10-30 planned 30- because the container ended",
		},
		"also if the holder is lost, and never vacates": {
			events: events{suspect, ofRequest("one", "", "stop requested by root"), ofRequest("one", "", "stop done: one is stopped")},
			want:   "down 10-30 planned 30- because n1 stopped responding",
		},
		"a refused stop does not": {
			events: events{ofRequest("one", "", "stop requested by root"), ofRequest("one", "", "stop refused: no"), failed, vacated},
			want:   "down 30- because the container ended",
		},
		"a failed start is reported with its failure": {
			events: events{grant(core.CauseStart, "n1"), failed, started},
			want:   "planned 10-20 down 20-30 because the container ended",
		},
		"the node whose lease ended is named, and not the next holder": {
			events: events{ofService(core.EventFailed, "stopped: its lease has ended"), movedOver},
			want:   "down 10-20 because n1 could not reach the majority of the nodes",
		},
		"a drill that powers the holder off is planned": {
			events: events{
				ofRequest("", "n1", "fence requested by root on n2, as a drill"), ofNode(core.EventFence, "power-off ordered by n2"), suspect,
				ofRequest("", "n1", "fence done: n1 is off"), grant(core.CauseFailover, "n2"), failedOver,
			},
			want: "planned 30-60, as requested by root",
		},
		"a drill is down from the first failure on the next holder": {
			events: events{
				ofRequest("one", "", "failover requested by root, as a drill"), ofService(core.EventFailed, "stopped: its lease has ended"),
				grant(core.CauseFailover, "n2"), failed, failedOver,
			},
			want: "planned 20-40 down 40-50, as requested by root",
		},
		"a refused drill excuses no later failover": {
			events: events{
				ofRequest("one", "", "failover requested by root, as a drill"), ofRequest("one", "", "failover refused: no"),
				grant(core.CauseFailover, "n2"), failedOver,
			},
			want: "down 30-40 because n1 lost power",
		},
		"a drill elsewhere excuses no failover": {
			events: events{ofRequest("", "n3", "fence requested by root, as a drill"), grant(core.CauseFailover, "n2"), failedOver},
			want:   "down 20-30 because n1 lost power",
		},
		"a fence by Pacemaker was not ordered by a person": {
			events: events{
				ofRequest("", "n1", "fence requested by fence_keepone (root on n2)"), ofNode(core.EventFence, "power-off ordered by n2"), suspect, failedOver,
			},
			want: "down 30-40 because n1 did not respond, and keepone powered it off",
		},
		"a restart does not bring the network back": {
			events: events{networkLost, failed, started, networkBack},
			want:   "down 10-40 down 20-30 because the container ended",
		},
		"the network of another node does not either": {
			events: events{networkLost, {Kind: core.EventResolved, Service: "one", Node: "n2", Reason: networkBack.Reason}},
			want:   "down 10-",
		},
		"a move does": {
			events: events{networkLost, ofService(core.EventRelease, "its network is lost on n1: no carrier"), movedOver, networkBack},
			want:   "down 10-30 down 20-30 because its network is lost on n1: no carrier",
		},
		"a blackout does not count for a stopped service": {
			events: events{
				ofRequest("one", "", "stop requested by root"), ofService(core.EventRelease, "stopped by an operator"), vacated,
				{Kind: core.EventBlackout, Phases: &core.Phases{Detect: 5 * time.Second}},
			},
			want: "planned 20-30 planned 30-, as requested by root",
		},
	} {
		if got := describe(derive(c.manager, c.events...)); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
	}
}

// TestInterruptionWithoutAKnownOrder: without a sign of failure the time counts as planned. Notifications still
// warn, because nobody is known to have ordered it.
func TestInterruptionWithoutAKnownOrder(t *testing.T) {
	h := derive(core.ManagerKeepone, vacated)
	if got := describe(h); got != "planned 10-" || h.Interruption("one").GoesAsOrdered() {
		t.Errorf("%s: %+v", got, h.Interruption("one"))
	}
}

func TestAbsenceBeginsWithTheLastHeartbeat(t *testing.T) {
	h := derive(core.ManagerKeepone, suspect, unrelated, heard, unrelated)
	if len(h.Absences) != 1 {
		t.Fatalf("%d absences", len(h.Absences))
	}
	if _, wall := h.Absences[0].LastHeartbeat(); wall.Unix() != 9 {
		t.Errorf("the last heartbeat was at %d s", wall.Unix())
	}
	if !h.WasAbsent("n1", 2) || h.WasAbsent("n1", 4) || h.Absence("n1") != nil {
		t.Errorf("%+v", h.Absences[0])
	}
}
