package page

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/status"
)

// urgency says how soon an operator has to act. It is also a class of the style sheet.
type urgency string

const (
	urgencyNone urgency = "good"
	urgencyWait urgency = "wait" // keepone acts
	urgencySoon urgency = "soon"
	urgencyNow  urgency = "now"
)

// urgencies lists the urgencies, the worst first.
var urgencies = []urgency{urgencyNow, urgencySoon, urgencyWait, urgencyNone}

func (u urgency) isWorseThan(other urgency) bool {
	return slices.Index(urgencies, u) < slices.Index(urgencies, other)
}

// statement answers the first questions of an operator: does it run, where, and what do I have to do?
type statement struct {
	Urgency urgency
	Text    string
	ToDo    string
}

var urgencyOf = map[status.Urgency]urgency{
	status.UrgencyNone: urgencyNone, status.UrgencyWait: urgencyWait, status.UrgencySoon: urgencySoon, status.UrgencyNow: urgencyNow,
}

// Statement returns the summary of the status. Only the page also knows Ceph's own verdict.
func (v View) Statement() statement {
	summary := v.Status.Summary
	if concern := v.cephConcern(); concern != "" && summary.Urgency == status.UrgencyNone {
		return statement{urgencySoon, summary.Headline, "keepone has found no problem, but " + concern + "."}
	}
	return statement{urgencyOf[summary.Urgency], summary.Headline, summary.ToDo}
}

// cephConcern returns a clause about Ceph's own verdict, or "" unless that is current and bad.
func (v View) cephConcern() string {
	switch v.cephGlance().Value {
	case healthLabels["HEALTH_WARN"]:
		return "Ceph reports a warning"
	case healthLabels["HEALTH_ERR"]:
		return "Ceph reports an error"
	}
	return ""
}

// silence returns the time since the last heartbeat of a node that sends none.
func (v View) silence(node string) (silent time.Duration, lost bool) {
	for _, n := range v.Status.Nodes {
		if n.Name == node && !n.Heard {
			return time.Duration(n.Silent * float64(time.Second)), true
		}
	}
	return 0, false
}

// parseTime parses a time in a report. known is false if the time is empty.
func parseTime(text string) (at time.Time, known bool) {
	at, err := time.Parse(time.RFC3339, text)
	return at, err == nil
}
