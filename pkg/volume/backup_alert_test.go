package volume

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/internal/operate/diagnosis"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/report/reporttest"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/operate/requests/requeststest"
)

func TestServiceWithoutBackup(t *testing.T) {
	nightly := core.BackupSpec{Every: 24 * time.Hour, Place: core.BackupPlace{To: "/mnt"}}
	for name, c := range map[string]struct {
		level     int
		schedule  core.BackupSpec
		hasBackup bool
		advice    string // empty: no problem
	}{
		"no schedule":             {level: core.Level, advice: `to = "none"`},
		"before the first backup": {level: core.Level, schedule: nightly, advice: "makes the first backup"},
		"declined":                {level: core.Level, schedule: core.BackupSpec{Declined: true}},
		"a manual backup":         {level: core.Level, hasBackup: true},
		"before the finalization": {level: core.LevelPatience},
	} {
		t.Run(name, func(t *testing.T) {
			snapshot := reporttest.Healthy()
			before := diagnosis.NewStatus(snapshot, []diagnosis.Feature{Status}).Tolerance
			snapshot.State.Level = c.level
			snapshot.State.Spec.Services = slices.Clone(snapshot.State.Spec.Services)
			snapshot.State.Spec.Services[0].Backup = c.schedule
			if c.hasBackup {
				row := core.Row{Value: `{"Time":"2020-01-01T00:00:00Z","To":"/mnt"}`}
				snapshot.State.Tables = map[core.TableName]map[string]core.Row{backupTable.Name: {"front": row}}
			}
			status := diagnosis.NewStatus(snapshot, []diagnosis.Feature{Status})
			i := slices.IndexFunc(status.Problems, func(p diagnosis.Problem) bool { return p.Kind == diagnosis.KindBackup })
			if (i >= 0) != (c.advice != "") || (i >= 0 && !strings.Contains(status.Problems[i].Next, c.advice)) {
				t.Errorf("got the problems %+v", status.Problems)
			}
			if status.Tolerance.Answer != before.Answer {
				t.Errorf("the tolerance has changed to %+v", status.Tolerance)
			}
			s := &Server{Server: &requests.Server{Cluster: &requeststest.OneMember{Has: snapshot.State}}}
			checks := s.doctorBackups(t.Context())
			if slices.ContainsFunc(checks, func(check api.Check) bool { return !check.OK }) != (c.advice != "") {
				t.Errorf("doctor has %+v", checks)
			}
		})
	}
}
