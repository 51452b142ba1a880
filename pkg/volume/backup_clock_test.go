package volume

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/status"
)

const wrongByAYear = 365 * 24 * time.Hour

// TestScheduleWithAWrongClock: there is one backup a day, whatever date the backups have.
func TestScheduleWithAWrongClock(t *testing.T) {
	for name, c := range map[string]struct{ first, later time.Duration }{
		"one backup from the future": {first: wrongByAYear},
		"always ahead":               {first: wrongByAYear, later: wrongByAYear},
		"always behind":              {first: -wrongByAYear, later: -wrongByAYear},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := &scheduleTest{leader: "n1", last: backupResult{Time: time.Now().Add(c.first)}, skew: c.later}
				runSchedule(t, cluster, 49*time.Hour)
				if len(cluster.asked) != 3 {
					t.Errorf("got %d backups, want one at once and one in each of two nights", len(cluster.asked))
				}
			})
		})
	}
}

func TestBackupFromTheFutureIsAProblem(t *testing.T) {
	status := status.NewStatus(withBackup(-365), []status.Feature{Status})
	if !BackupOf.Of(status.Services[0].Extra).Late || len(status.Problems) != 1 || !strings.Contains(status.Problems[0].Text, "in the future") {
		t.Errorf("got the problems %+v", status.Problems)
	}
}

func TestNextBackupCorrectsTheTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := requeststest.NewUpgrading(t)
		cluster.Finalize(t)
		s := &Server{Server: &requests.Server{Cluster: cluster, Log: slog.New(slog.DiscardHandler)}}
		s.noteBackup(t.Context(), "one", backupResult{Time: time.Now().Add(wrongByAYear), To: "/mnt"})
		s.noteBackup(t.Context(), "one", backupResult{Time: time.Now(), To: "/mnt"})
		if got := backupResults(cluster.Has)["one"].Time; !got.Equal(time.Now()) {
			t.Errorf("the newest backup is that of %s", got)
		}
	})
}
