package history

import "github.com/keepone-ha/keepone/pkg/core"

// Values for the events of a status.Kind.
const (
	AlertRaised What = "alert-raised" // the problem has begun, or has changed
	AlertOver   What = "alert-over"
)

// Alert is all that a notification needs to know about the beginning or the end of a problem.
type Alert struct {
	Kind     string // as in the ID of its card
	Severity core.Severity
	Title    string
	Advice   string
	IsOver   bool
}

// Alert returns false unless the event begins, changes or ends an alert.
func (r Record) Alert() (Alert, bool) {
	if r.Facts == nil || r.Facts.Alert == "" {
		return r.alertOfKind()
	}
	isOver := r.What == AlertOver || r.What == BackupWorks
	return Alert{Kind: r.Facts.Alert, Severity: r.Facts.Severity, Title: r.Summary, Advice: r.Detail, IsOver: isOver}, true
}
