package volume

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

func (v *withVolume) unfinished() (UnfinishedUpgrade, bool) {
	state := v.State()
	row, has := UnfinishedUpgrades.Get(&state, "one")
	return row.Value, has
}

// TestRecordOfAnUpgrade: the row exists while the command runs. It stays only if the upgrade is left unfinished.
func TestRecordOfAnUpgrade(t *testing.T) {
	for name, c := range map[string]struct {
		exit           int
		isInterrupted  bool
		stays, applied bool
	}{
		"succeeds":                    {},
		"is rolled back":              {exit: 1},
		"a stop kills the command":    {exit: 137, isInterrupted: true, stays: true},
		"a stop precedes the restart": {isInterrupted: true, stays: true, applied: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, v := newWithVolume(t)
			result, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
				if row, has := v.unfinished(); !has || row.Applied || !row.AutoRollback {
					t.Errorf("%s: during the command: %+v", name, row)
				}
				if c.isInterrupted {
					v.Apply(core.AddRequest{RequestKind: core.RequestMaintenance, For: time.Hour})
					v.Apply(core.AddRequest{RequestKind: core.RequestStop, Service: "one"})
					time.Sleep(time.Second)
				}
				return c.exit, nil
			})
			row, has := v.unfinished()
			if err != nil || has != c.stays || row.Applied != c.applied || (has && (!row.Reported || row.Snapshot != result.Snapshot)) {
				t.Errorf("%s: row %+v, result %+v, %v", name, row, result, err)
			}
			if c.stays && !c.applied && !strings.Contains(result.NotRolledBack, "when the cluster starts again") {
				t.Errorf("%s: %q", name, result.NotRolledBack)
			}
		})
	}
}

// The node hangs during the command. When it continues, users have worked with what the leader has rolled back.
func TestUpgradeThatTheLeaderHasTakenOverIsLeftAlone(t *testing.T) {
	for _, exit := range []int{0, 1} {
		for _, isClosed := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				s, v := newWithVolume(t)
				_, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
					state := v.State()
					row, _ := v.unfinished()
					row.TakenOver = true
					change, _ := UnfinishedUpgrades.Put(&state, "one", row)
					if isClosed {
						change = UnfinishedUpgrades.Remove(&state, "one")
					}
					v.Apply(change)
					return exit, nil
				})
				if requests := v.State().Requests; !errors.Is(err, errTakenOver) || len(requests) > 0 {
					t.Errorf("exit code %d, row removed: %t: %v, requests %+v", exit, isClosed, err, requests)
				}
			})
		}
	}
}

// The leader takes the node for lost just before the command, which the holder then refuses. A rollback would undo only the work of users.
func TestUpgradeWhoseCommandWasRefusedIsWithdrawnFromTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		_, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
			state := v.State()
			row, _ := v.unfinished()
			row.TakenOver = true
			change, _ := UnfinishedUpgrades.Put(&state, "one", row)
			v.Apply(change)
			return -1, rpc.Refuse("the container does not run")
		})
		if row, has := v.unfinished(); has || err == nil {
			t.Errorf("the row is %+v, and the error is %v", row, err)
		}
	})
}

func TestUpgradeWhoseOperationHasExpiredRunsNoCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, v := newWithVolume(t)
		s.Jobs.Run = func(ctx context.Context, j Job, each func(JobProgress)) error {
			err := v.volumes(ctx, j, each)
			for _, o := range v.State().Operations {
				if o.Kind == core.OperationUpgrade && j.Snapshot.Take != "" {
					v.Apply(core.EndOperation{Token: o.Token})
				}
			}
			return err
		}
		_, err := upgrade(t, s, func(context.Context, core.ServiceName, []string, io.Writer) (int, error) {
			t.Error("the command has run")
			return 0, nil
		})
		if _, has := v.unfinished(); has || err == nil || !strings.Contains(err.Error(), errExpired.Error()) {
			t.Errorf("there is a row: %t. The error is %v", has, err)
		}
	})
}
