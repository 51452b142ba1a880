package volume

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/core"
)

func backupResults(s core.State) map[string]backupResult {
	all := map[string]backupResult{}
	for name, row := range backupTable.All(&s) {
		all[name] = row.Value
	}
	return all
}

// TestBackupsSurviveUpgrade: the results that 092d305 has stored are known before and after the
// Finalize, so no backup is due.
func TestBackupsSurviveUpgrade(t *testing.T) {
	made := time.Date(1999, 12, 31, 23, 0, 2, 0, time.UTC)
	want := map[string]backupResult{
		"one": {Time: made, To: "/mnt"},
		"two": {Time: made.Add(time.Second), To: "restic:rest:https://keepone:***@nas/two", Failure: "n2: \"/nas\" is full\n\tC:\\ ä"},
	}
	cluster := requeststest.NewUpgrading(t)
	before := cluster.Has
	cluster.Finalize(t)
	for _, state := range []core.State{before, cluster.Has, requests.WithoutSecrets(before), requests.WithoutSecrets(cluster.Has)} {
		if got := backupResults(state); !maps.Equal(got, want) || state.Spec.Service("one").Backup.Due(got["one"].Time, made.Add(time.Hour)) {
			t.Errorf("level %d: %+v", state.Level, got)
		}
	}
}

// TestNoteBackup: a failure keeps the newest backup, and the next success ends it.
func TestNoteBackup(t *testing.T) {
	const to, hidden = "restic:rest:https://keepone:hunter2@nas/one", "restic:rest:https://keepone:***@nas/one"
	day := time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	steps := []struct{ note, want backupResult }{
		{backupResult{Time: day, To: "/mnt"}, backupResult{Time: day, To: "/mnt"}},
		{backupResult{Failure: "full"}, backupResult{Time: day, To: "/mnt", Failure: "full"}},
		{backupResult{Failure: to}, backupResult{Time: day, To: "/mnt", Failure: hidden}},
		{backupResult{Time: day.Add(time.Hour), To: to}, backupResult{Time: day.Add(time.Hour), To: hidden}},
	}
	synctest.Test(t, func(t *testing.T) {
		cluster := requeststest.NewUpgrading(t)
		cluster.Finalize(t)
		s := &Server{Server: &requests.Server{Cluster: cluster, Log: slog.New(slog.DiscardHandler)}}
		for i, step := range steps {
			s.noteBackup(t.Context(), "one", step.note)
			if got := backupResults(cluster.Has)["one"]; got != step.want {
				t.Errorf("step %d has %+v", i, got)
			}
		}
		var events []string
		for _, e := range cluster.Has.History {
			if e.Kind == core.EventBackup && e.Service == "one" {
				events = append(events, e.Reason)
			}
		}
		if !slices.Equal(events, []string{"its backup failed: full", "its backups work again"}) {
			t.Errorf("events: %q", events)
		}
		if seen := fmt.Sprint(requests.WithoutSecrets(cluster.Has)); strings.Contains(seen, "hunter2") {
			t.Errorf("a caller sees %s", seen)
		}
	})
}

// TestLongestBackupResult: any result fits into a row, and the row belongs to its service.
func TestLongestBackupResult(t *testing.T) {
	cluster := &requeststest.OneMember{Has: core.State{Level: core.Level, Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}}}}
	s := &Server{Server: &requests.Server{Cluster: cluster, Log: slog.New(slog.DiscardHandler)}}
	long := strings.Repeat("\x01", 100*core.MaxText)
	s.noteBackup(t.Context(), "one", backupResult{Time: time.Now(), To: long})
	s.noteBackup(t.Context(), "one", backupResult{Failure: long})
	if got := backupResults(cluster.Has)["one"]; got.To == "" || got.Failure == "" || cluster.Has.Tables[backupTable.Name]["one"].Service != "one" {
		t.Errorf("%d and %d bytes are stored", len(got.To), len(got.Failure))
	}
}
