package volume

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// I1: only one copy retires a volume. A backup does not delay that, because the front-end is down meanwhile.
func TestOneRetirementAtATime(t *testing.T) {
	for _, level := range []int{core.LevelSafeDefaults - 1, core.Level} {
		synctest.Test(t, func(t *testing.T) {
			s, v := newWithVolume(t)
			if _, err := s.Do(t.Context(), operator, api.Request{Kind: core.RequestStop, Service: "one"}, requeststest.Ignore); err != nil {
				t.Fatal(err)
			}
			v.Led.Lock()
			v.Has.Level = level
			v.Led.Unlock()
			backup, err := s.Begin(t.Context(), "root", core.OperationBackup, "one", "")
			if err != nil {
				t.Fatal(err)
			}
			defer backup.End()
			retire := func(id string) error {
				request := ExportRequest{Service: "one", Dir: "/var/lib/lxc/one", Copy: Copy{ID: id}, Retire: true}
				_, err := s.export(t.Context(), operator, request, requeststest.Ignore)
				return err
			}
			var second error
			s.Jobs.Run = func(_ context.Context, job Job, _ func(JobProgress)) error {
				if job.Complete.Left.ID == "AAAAAAAA" {
					second = retire("BBBBBBBB")
				}
				return nil
			}
			if first := retire("AAAAAAAA"); first != nil || !rpc.IsRefused(second) {
				t.Errorf("level %d: the first returns %v, and the second %v", level, first, second)
			}
			if left := v.State().Operations; len(left) != 1 {
				t.Errorf("level %d: these operations remain: %v", level, left)
			}
		})
	}
}
