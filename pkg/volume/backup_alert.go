package volume

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

func addBackupProblems(snapshot api.Snapshot, s status.Status, list *status.Problems) {
	for _, svc := range s.Services {
		list.Add(backupProblems(&snapshot.State, svc.Name, BackupOf.Of(svc.Extra))...)
	}
}

// doctorBackups returns the lines of `keepone doctor` about backups. They fail if the status has a problem.
func (s *Server) doctorBackups(ctx context.Context) []api.Check {
	snapshot := api.Snapshot{State: s.Cluster.State(), Facts: api.Facts{At: clock.Now(ctx)}}
	results := backupTable.All(&snapshot.State)
	var checks []api.Check
	for _, spec := range snapshot.State.Spec.Services {
		name := string(spec.Name)
		newest := newestBackup(snapshot, spec.Name, results[name].Value)
		check := api.Check{What: "backup of " + name}
		findings := backupProblems(&snapshot.State, name, newest)
		if damage, has := damageOf(&snapshot.State, spec.Name); has && damage.isUrgent() {
			findings = append(findings, damage.finding(name))
		}
		switch {
		case len(findings) > 0:
			check = findings[0].Check(check.What)
			if !hasRun(snapshot.State.Services[spec.Name]) {
				check.Needs = api.NeedsImage
			}
		case newest != nil && newest.Time != "":
			check.OK = true
			check.Text = fmt.Sprintf("the newest one is %s old, in %s", terminal.Duration(newest.Age), newest.To)
		default:
			continue
		}
		checks = append(checks, check)
	}
	for _, f := range unsavedKeys(&snapshot.State) {
		checks = append(checks, f.Check("key of backups"))
	}
	return checks
}

// backupNotices returns what is worth knowing about a service's backups, although the newest one can be restored.
func backupNotices(state *core.State, service string) []status.Finding {
	var findings []status.Finding
	if damage, has := damageOf(state, core.ServiceName(service)); has && !damage.isUrgent() {
		findings = append(findings, damage.finding(service))
	}
	newest, _ := backupTable.Get(state, service)
	canEncrypt := state.Level >= core.LevelSafeDefaults
	if newest.Value.Plain && canEncrypt {
		findings = append(findings, status.Finding{
			Kind: kindBackup, Subject: status.AboutService(service), Variant: "plain",
			Title:  status.Its("backups in %s are not encrypted", newest.Value.To),
			Effect: "Whoever has access to them can read the secrets of the front-end, and can replace them",
			Steps:  []string{"run `keepone volume backup encrypt --to " + newest.Value.To + "`"},
		})
	}
	return findings
}

// hasRun reports whether a service has ever passed its probes. Before that it may have no volume.
func hasRun(svc core.Service) bool { return svc.LastHolder != "" }

// backupProblems returns the problems of a service's backups. newest is nil if there is neither a backup nor a schedule.
func backupProblems(state *core.State, service string, newest *NewestBackup) []status.Finding {
	spec := state.Spec.Service(core.ServiceName(service))
	switch {
	case spec == nil || spec.Backup.Declined:
		return nil
	case newest != nil && newest.Late:
		return []status.Finding{lateBackup(service, newest)}
	case newest != nil && newest.Time != "":
		return nil
	case state.Level < core.LevelSafeDefaults: // the document can't decline backups yet
		return nil
	}
	return []status.Finding{missingBackup(*spec)}
}

// lateBackup describes a schedule whose backups are missing.
func lateBackup(service string, b *NewestBackup) status.Finding {
	f := status.Finding{
		Kind: kindBackup, Subject: status.AboutService(service), Variant: "late",
		Title: status.It("has no backup"),
		Steps: []string{"fix the cause, then `keepone volume backup " + service + "`. Without that the schedule tries again within 15 minutes"},
	}
	switch {
	case b.Time != "" && b.Age == 0:
		f.Title = status.Its("newest backup is dated in the future, %s", b.Time)
		f.Cause = "the clock of a node is wrong, or was wrong"
	case b.Time != "":
		f.Title = status.Its("newest backup is %s old", terminal.Duration(b.Age))
	}
	if b.Failure != "" {
		f.Effect = "The last attempt failed: " + b.Failure
	}
	return f
}

// missingBackup describes a service that has never been backed up.
func missingBackup(spec core.ServiceSpec) status.Finding {
	f := status.Finding{
		Kind: kindBackup, Subject: status.AboutService(spec.Name), Variant: "missing",
		Title:  status.It("has no backup"),
		Effect: "If its volume is lost, the service can't be restored",
	}
	const decline = "to do without backups, set `to = \"none\"` in [service.backup] with `keepone config edit`"
	first := fmt.Sprintf("`keepone volume backup %s --to DIRECTORY --init`", spec.Name)
	switch {
	case spec.Backup.Every > 0:
		f.Wait = true
		f.Steps = []string{"wait: keepone makes the first backup when the service has started"}
	case spec.Volume.HasSnapshots():
		f.Steps = []string{"run " + first + ", and schedule backups in [service.backup]", decline}
	default:
		f.Steps = []string{"stop the service, and run " + first, decline}
	}
	return f
}

// backupFacts returns the facts of the event about the first failed backup, or about the first good one after it.
func backupFacts(hasFailed bool) *core.EventFacts {
	if hasFailed {
		facts := kindBackup.Raised(core.SeverityWarning, "keepone tries again every 15 minutes", "`keepone status` shows the age of the newest backup")
		facts.What = core.What(history.BackupFailed)
		return facts
	}
	facts := kindBackup.Over(core.SeverityWarning)
	facts.What = core.What(history.BackupWorks)
	return facts
}
