package status

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// Kind declares one kind of problem. The status, `keepone doctor`, the web page, the metrics, the history and the
// notifications all follow from it, and from the findings that name it.
type Kind struct {
	// ID is one word for the cause, such as "bmc". Problems with the same kind and subject share a card, whose ID begins
	// with it. Operators mute cards by their IDs, so it never changes.
	ID    string
	Title string // of its notifications
	Rank  Rank   // unless a finding has its own
	// Help says what to do in general, for docs/reference/problems.md. It is Markdown. Each finding has the steps for its case.
	Help string
	// Prompt is the sentence of the Summary while a pressing card of this kind comes first, and is not critical.
	Prompt string

	Notified Notified
	// After is how long a finding, or its absence, must last until the leader adds an event. The default is defaultAfter.
	After time.Duration

	// NeedsQuorum means that a missing quorum explains the problem.
	NeedsQuorum bool
	// FollowsAbsence means that a node causes the problem by shutting down, being off and booting.
	FollowsAbsence bool
	// ExcludesNode means that the problem of a node explains why a service has no candidate.
	ExcludesNode bool

	// AllowsPlannedWork means that work such as a roll does not cause the problem, and is no more dangerous with it, or
	// that the work has its own check for it.
	AllowsPlannedWork bool
}

// Notified says how operators are notified of a kind of problem.
type Notified int

// The ways of notification.
const (
	// WhenLasting means that the leader adds an event when a warning or a critical problem has lasted, and when it is over.
	WhenLasting Notified = iota
	// ByEvents means that the code that detects the problem adds events at once, such as those of a failover.
	ByEvents
	// Never is for a problem that a notification can't help with.
	Never
)

// defaultAfter outlasts the reboot of a node or a switch, and Ceph's usual recovery from it.
const defaultAfter = 10 * time.Minute

// declared contains each kind of this program by its ID. It is complete when main begins.
var declared = map[string]*Kind{}

// Declare returns the kind for a variable at the level of a package. It panics if the declaration is incomplete, or if
// its ID is taken.
func Declare(k Kind) *Kind {
	isComplete := k.ID != "" && k.Title != "" && k.Rank != 0
	if !isComplete || declared[k.ID] != nil {
		panic("declare the kind of problem " + k.ID + ": it needs a title, a rank and an ID of its own")
	}
	k.After = cmp.Or(k.After, defaultAfter)
	declared[k.ID] = &k
	return &k
}

// Kinds returns the kinds of this program, sorted by their IDs.
func Kinds() []*Kind {
	return slices.SortedFunc(maps.Values(declared), func(a, b *Kind) int { return cmp.Compare(a.ID, b.ID) })
}

// Severity returns the severity of a finding that has no rank of its own.
func (k *Kind) Severity() core.Severity { return k.Rank.severity() }

// KindOf returns the kind of a card's ID. The kind of a newer version has only its ID.
func KindOf(cardID string) *Kind {
	id, _, _ := strings.Cut(cardID, "/")
	if kind, isKnown := declared[id]; isKnown {
		return kind
	}
	return &Kind{ID: id, Notified: Never}
}

// CardID returns the ID of the card for a kind of problem of a node, a host or a service.
func CardID[Name ~string](kind *Kind, name Name) string {
	return strings.TrimSuffix(kind.ID+"/"+string(name), "/")
}

// Raised returns the facts of the event with which the problem begins or changes.
func (k *Kind) Raised(severity core.Severity, steps ...string) *core.EventFacts {
	facts := k.Over(severity)
	facts.What = core.What(history.AlertRaised)
	facts.Detail = builder{}.sentence(Sentences(steps...))
	return facts
}

// Over returns the facts of the event with which a problem of that severity ends.
func (k *Kind) Over(severity core.Severity) *core.EventFacts {
	return &core.EventFacts{What: core.What(history.AlertOver), Alert: k.ID, Severity: severity, Summary: k.Title}
}

// Rank is the severity of a problem. The status lists the lowest rank first.
type Rank int

// The ranks.
const (
	RankNoQuorum    Rank = iota + 1 // nothing can be started or moved
	RankServiceDown                 // a service is down, or this problem keeps it down
	RankNodeLost                    // a node is lost
	RankAtRisk                      // the next failure would take a service down, or keep it down
	RankMinor                       // the services are not affected
	RankNotice                      // not a problem yet
)

func (r Rank) severity() core.Severity {
	switch r {
	case RankNoQuorum, RankServiceDown:
		return core.SeverityCritical
	case RankNotice:
		return core.SeverityInfo
	case RankNodeLost, RankAtRisk, RankMinor:
	}
	return core.SeverityWarning
}
