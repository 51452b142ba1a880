package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Headline describes a failover, a switchover, an outage or a restart of virtual machines, without the
// reason. It returns "" for other events.
func Headline(e core.Event, service string) string { return Decode(e).headline(service) }

func (r Record) headline(service string) string {
	switch r.Kind {
	case core.EventFailover:
		return fmt.Sprintf("%s failed over from %s to %s%s", service, r.From, r.To, took(r.Event, " in "))
	case core.EventSwitchover:
		return Moved(service, r.From, r.To) + took(r.Event, " in ")
	case core.EventOutage:
		if r.What == PauseEnded {
			return Paused(service, took(r.Event, ""))
		}
		return WithoutQuorum(service, took(r.Event, ""))
	case core.EventVMs:
		return r.Summary
	}
	return ""
}

// Paused returns the sentence that a service was paused for the given time.
func Paused(service, took string) string {
	return fmt.Sprintf("%s was paused for %s because its node reached no quorum", service, took)
}

// Moved returns the sentence that a service has moved, or was restarted on the same node.
func Moved(service string, from, to core.NodeName) string {
	if from == "" || from == to {
		return fmt.Sprintf("%s was restarted on %s", service, to)
	}
	return fmt.Sprintf("%s moved from %s to %s", service, from, to)
}

// WithoutQuorum returns the sentence that a service was down for lack of a quorum.
func WithoutQuorum(service, lasted string) string {
	return fmt.Sprintf("%s was down for %s because the cluster had no quorum", service, lasted)
}

// Why returns the part of an event's Line that follows its Headline.
func Why(e core.Event) string { return Decode(e).why() + details(e) }

func (r Record) why() string {
	answers := fmt.Sprintf("%s responds on %s", r.Service, cmp.Or(r.To, r.Node))
	switch r.What {
	case FailoverAfterFence:
		return fmt.Sprintf("%s was fenced; %s", r.From, answers)
	case FailoverAfterReboot:
		return fmt.Sprintf("%s has rebooted; %s", r.From, answers)
	case FailoverAfterLease:
		return fmt.Sprintf("%s stopped it when its lease expired; %s", r.From, answers)
	case SwitchedOver:
		return fmt.Sprintf("%s; %s", r.Cause, answers)
	case QuorumRestored:
		return fmt.Sprintf("%s; %s", r.Detail, answers)
	case PauseEnded:
		return fmt.Sprintf("%s; %s continues on %s", r.Detail, r.Service, r.Node)
	case VMsStillDown:
		return fmt.Sprintf("%s was lost. %s", r.Node, r.Detail)
	}
	if r.Kind == core.EventVMs {
		return fmt.Sprintf("%s was lost", r.Node)
	}
	return r.Reason
}

// took returns the preposition and the total time of the phases, or "" if the event has no phases.
func took(e core.Event, preposition string) string {
	if e.Phases == nil || e.Phases.Total() <= 0 {
		return ""
	}
	if total := e.Phases.Total(); total < time.Minute {
		return fmt.Sprintf("%s%.2f s", preposition, total.Seconds())
	}
	seconds := int(e.Phases.Total().Round(time.Second).Seconds())
	return fmt.Sprintf("%s%d min %d s", preposition, seconds/60, seconds%60)
}

// Proof returns a sentence about the proof of an event, or "" if it has none.
func Proof(e core.Event) string {
	if e.Proof == "" {
		return ""
	}
	return fmt.Sprintf("Proof that %s could no longer write: %s (%s).", cmp.Or(e.From, e.Node), e.Proof, ProofMeaning(e.Proof))
}

// ProofMeaning returns what a kind of proof shows.
func ProofMeaning(kind core.ProofKind) string {
	return map[core.ProofKind]string{
		core.ProofBMCOff:   "its BMC reported twice that it is off",
		core.ProofRebooted: "it has booted since, and runs no service",
		core.ProofWatchdog: "its armed watchdog has certainly stopped the service",
		core.ProofStorage:  "its storage client was cut off after its lease had expired",
		core.ProofHuman:    "an operator confirmed that it is off",
	}[kind]
}

// Phase is one phase of a start, failover, switchover or outage.
type Phase struct {
	Name  string
	Took  time.Duration
	About string // what happens in it
}

// Phases returns the phases of an event that took time, in their order.
func Phases(e core.Event) []Phase {
	ph := e.Phases
	if ph == nil {
		return nil
	}
	short := func(phase Phase) bool { return phase.Took < time.Millisecond }
	if e.Kind == core.EventVMs {
		fence := "until it was proven off"
		if e.Proof == core.ProofStorage {
			fence = "checks for signs of life, until it was cut off from Ceph"
		}
		return slices.DeleteFunc([]Phase{
			{"detect", ph.Detect, "from the last heartbeat until the host was considered lost"},
			{"fence", ph.Fence, fence},
			{"probe", ph.Probe, "until OpenNebula responded, and keepone was allowed to act"},
			{"storage", ph.Storage, "host disabled, its clients cut off from the disks"},
			{"start", ph.Start, "until the last virtual machine ran"},
		}, short)
	}
	detect := "from the last heartbeat until the node was suspected"
	if e.Kind == core.EventOutage || e.Kind == core.EventBlackout {
		detect = "no leader had a quorum"
	}
	if e.Kind == core.EventPower {
		detect = "from the shutdown request until everything ran again"
	}
	return slices.DeleteFunc([]Phase{
		{"detect", ph.Detect, detect},
		{"fence", ph.Fence, "from the fence request to an accepted proof"},
		{"stop", ph.Stop, "until the last holder had released the volume"},
		{"decide", ph.Decide, "until the new holder was committed"},
		{"storage", ph.Storage, "old clients cut off, image locked, mapped, checked, mounted"},
		{"start", ph.Start, "until the container ran"},
		{"probe", ph.Probe, "until the service responded"},
	}, short)
}
