package volume

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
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
		"before the finalization": {level: core.OldestLevel},
	} {
		t.Run(name, func(t *testing.T) {
			snapshot := statustest.Healthy()
			before := status.NewStatus(snapshot, []status.Feature{Status}).Tolerance
			snapshot.State.Level = c.level
			snapshot.State.Spec.Services = slices.Clone(snapshot.State.Spec.Services)
			snapshot.State.Spec.Services[0].Backup = c.schedule
			if c.hasBackup {
				row := core.Row{Value: `{"Time":"2020-01-01T00:00:00Z","To":"/mnt"}`}
				snapshot.State.Tables = map[core.TableName]map[string]core.Row{backupTable.Name: {"front": row}}
			}
			st := status.NewStatus(snapshot, []status.Feature{Status})
			i := slices.IndexFunc(st.Problems, func(p status.Problem) bool { return p.Kind == kindBackup })
			if (i >= 0) != (c.advice != "") || (i >= 0 && !strings.Contains(st.Problems[i].Next, c.advice)) {
				t.Errorf("got the problems %+v", st.Problems)
			}
			if st.Tolerance.Answer != before.Answer {
				t.Errorf("the tolerance has changed to %+v", st.Tolerance)
			}
			s := &Server{Server: &requests.Server{Cluster: &requeststest.OneMember{Has: snapshot.State}}}
			checks := s.doctorBackups(t.Context())
			if slices.ContainsFunc(checks, func(check api.Check) bool { return !check.OK }) != (c.advice != "") {
				t.Errorf("doctor has %+v", checks)
			}
		})
	}
}
