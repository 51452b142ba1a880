package volume

import (
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

// backupAlert is raised by the node on which a scheduled backup fails. The status shows it once the backup is late.
var backupAlert = report.Alert{Kind: report.KindBackup, Title: "Backup failed", Check: checkBackups}

func checkBackups(_ op.Snapshot, s report.Status, list *report.Problems) bool {
	for _, svc := range s.Services {
		list.Report(report.RankMinor, backupProblems(svc)...)
	}
	return true
}

// backupProblems reports a schedule whose backups are missing.
func backupProblems(s report.Service) []report.Finding {
	b := BackupOf.Of(s.Extra)
	if b == nil || !b.Late {
		return nil
	}
	f := report.Finding{
		Kind: report.KindBackup, Subject: report.AboutService(s.Name), Variant: "late",
		Title: report.It("has no backup"),
		Steps: []string{"fix the cause, then `keepone volume backup " + s.Name + "`. Without that the schedule tries again within 15 minutes"},
	}
	if b.Time != "" {
		f.Title = report.Its("newest backup is %s old", terminal.Duration(b.Age))
	}
	if b.Failure != "" {
		f.Effect = "The last attempt failed: " + b.Failure
	}
	return []report.Finding{f}
}

// backupFacts returns the facts of the event about the first failed backup, or about the first good one after it.
func backupFacts(hasFailed bool) *core.EventFacts {
	if hasFailed {
		facts := backupAlert.Raised(core.SeverityWarning, "keepone tries again every 15 minutes", "`keepone status` shows the age of the newest backup")
		facts.What = core.What(event.BackupFailed)
		return facts
	}
	facts := backupAlert.Over(core.SeverityWarning)
	facts.What = core.What(event.BackupWorks)
	return facts
}
