package event

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Headline returns a failover, a switchover, an outage or a restart of virtual machines without its
// reason, and "" for other events.
func Headline(e core.Event, service string) string {
	switch e.Kind {
	case core.EventFailover:
		return fmt.Sprintf("%s failed over from %s to %s%s", service, e.From, e.To, took(e, " in "))
	case core.EventSwitchover:
		return Moved(service, e.From, e.To) + took(e, " in ")
	case core.EventOutage:
		return WithoutQuorum(service, took(e, ""))
	case core.EventGuests:
		headline, _, _ := strings.Cut(e.Reason, ". ")
		return headline
	}
	return ""
}

// Moved says that a service has a new holder, or the same one again.
func Moved(service string, from, to core.NodeName) string {
	if from == "" || from == to {
		return fmt.Sprintf("%s was restarted on %s", service, to)
	}
	return fmt.Sprintf("%s moved from %s to %s", service, from, to)
}

// WithoutQuorum says how long a service was down in an outage.
func WithoutQuorum(service, lasted string) string {
	return fmt.Sprintf("%s was down for %s because the cluster had no quorum", service, lasted)
}

// Why returns the rest of the Line of an event that has a Headline.
func Why(e core.Event) string { return why(e) + details(e) }

func why(e core.Event) string {
	reason := e.Reason
	if e.Kind == core.EventGuests {
		_, rest, _ := strings.Cut(reason, ". ")
		return strings.TrimSuffix(fmt.Sprintf("%s was lost. %s", e.Node, rest), ". ")
	}
	if strings.HasPrefix(reason, "users waited ") { // the headline has the time
		_, reason, _ = strings.Cut(reason, ": ")
	}
	answers := fmt.Sprintf("; %s answers on ", e.Service)
	return strings.NewReplacer("; answers on ", answers, ": answers on ", answers).Replace(reason)
}

// took returns the time of all phases after a preposition, or "" if the event has none.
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
	return fmt.Sprintf("Proof that %s could do no more harm: %s (%s).", cmp.Or(e.From, e.Node), e.Proof, ProofMeaning(e.Proof))
}

// ProofMeaning returns what a kind of proof shows.
func ProofMeaning(kind core.ProofKind) string {
	return map[core.ProofKind]string{
		core.ProofBMCOff:   "its BMC reported twice that it is off",
		core.ProofRebooted: "it has booted since, and runs no service",
		core.ProofWatchdog: "its armed watchdog has certainly ended the service",
		core.ProofStorage:  "its storage client was cut off after the end of its lease",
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
	if e.Kind == core.EventGuests {
		fence := "until it was proven off"
		if e.Proof == core.ProofStorage {
			fence = "checks for signs of life, until it was cut off from Ceph"
		}
		return slices.DeleteFunc([]Phase{
			{"detect", ph.Detect, "from the last heartbeat until the host was taken for lost"},
			{"fence", ph.Fence, fence},
			{"probe", ph.Probe, "until OpenNebula answered, and keepone was allowed to act"},
			{"storage", ph.Storage, "host disabled, its clients cut off from the disks"},
			{"start", ph.Start, "until the last virtual machine ran"},
		}, short)
	}
	detect := "from the last heartbeat until the node was suspected"
	if e.Kind == core.EventOutage || e.Kind == core.EventBlackout {
		detect = "no leader had a quorum"
	}
	if e.Kind == core.EventPower {
		detect = "from the order to stop until everything ran again"
	}
	return slices.DeleteFunc([]Phase{
		{"detect", ph.Detect, detect},
		{"fence", ph.Fence, "from the order to an accepted proof"},
		{"stop", ph.Stop, "until the last holder had released the volume"},
		{"decide", ph.Decide, "until the new grant was committed"},
		{"storage", ph.Storage, "old clients cut off, image locked, mapped, checked, mounted"},
		{"start", ph.Start, "until the container ran"},
		{"probe", ph.Probe, "until the service answered"},
	}, short)
}
