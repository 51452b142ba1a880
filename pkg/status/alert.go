package status

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// Alert declares a kind of problem that operators are notified of. The status, the web page, the metrics, the history and
// the notifications all follow from it.
type Alert struct {
	Kind  string // of its findings
	Title string // of its notifications
	// Check reports the findings, whose rank gives the severity. It returns false if it can't tell now whether there are
	// others, so that a missing report does not count as a recovery.
	Check func(api.Snapshot, Status, *Problems) (isComplete bool)
	// After is how long a finding, or its absence, must last until the leader adds an event. It is 0 if the feature adds
	// the events itself, with Raised and Over.
	After time.Duration
}

// Raised returns the facts of the event with which the problem begins or changes.
func (a Alert) Raised(severity core.Severity, steps ...string) *core.EventFacts {
	facts := a.Over(severity)
	facts.What = core.What(history.AlertRaised)
	facts.Detail = builder{}.sentence(Sentences(steps...))
	return facts
}

// Over returns the facts of the event with which a problem of that severity ends.
func (a Alert) Over(severity core.Severity) *core.EventFacts {
	return &core.EventFacts{What: core.What(history.AlertOver), Alert: a.Kind, Severity: severity, Summary: a.Title}
}

// Alerts returns the alerts that apply to a status.
func (s Status) Alerts() []Alert {
	all := []Alert{toleranceAlert}
	for _, f := range s.Features {
		all = append(all, f.Alerts...)
	}
	return all
}
