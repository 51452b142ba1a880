package rehearsal

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
)

// restored is a clone that was restored from a backup, unless failed says why not.
type restored struct {
	*clone
	failed error
}

func (c restored) Started(ctx context.Context) (CloneRun, error) {
	run, err := c.clone.Started(ctx)
	run.Restored = &Restored{Backup: time.Now().Add(-time.Hour), Took: time.Minute, Ended: time.Now()}
	return run, errors.Join(err, c.failed)
}

// TestDrill: the result is about the backup. What says nothing about it is an error. Nothing is left in
// any case.
func TestDrill(t *testing.T) {
	for name, c := range map[string]struct {
		failed  error
		health  func(int) error
		failure string // of the drill
		prevent bool
		drivers []string
	}{
		"works":                 {health: slowly(5)},
		"a damaged backup":      {failed: &fault.Failure{Code: fault.CodeBackupBad, Message: "damaged"}, failure: "damaged"},
		"never answers":         {health: func(int) error { return errors.New("no answer") }, failure: "the restored service does not work without a network: it does not pass its probes"},
		"a driver fails":        {health: slowly(5), drivers: []string{"a"}, failure: "the restored service does not work without a network: a driver of OpenNebula can't start: a"},
		"the share is away":     {failed: &fault.Failure{Code: fault.CodeBackupTarget, Message: "not mounted"}, prevent: true},
		"the pool has no room":  {failed: &fault.Failure{Code: fault.CodeVolumeFull, Message: "no room"}, prevent: true},
		"the helper was killed": {failed: helper.ErrControl, prevent: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &node{health: c.health, drivers: [2][]string{c.drivers}}
				r := newRunner(t, n)
				from := core.BackupPlace{To: "/mnt/nas"}
				r.Start = func(_ context.Context, o Job, _ func(string)) (Clone, error) {
					if o.Drill == nil || o.Drill.From != from || o.Drill.Service != "one" || o.Snapshot != "" || o.Clone == "one" {
						t.Errorf("the order is %+v", o)
					}
					n.clones = append(n.clones, o.Clone)
					return restored{&clone{node: n, name: o.Clone}, c.failed}, nil
				}
				result, left, err := r.Drill(t.Context(), t.Context(), order.Service, from, func(string) {})
				if (err != nil) != c.prevent || left != nil || !strings.HasPrefix(result.Failure, c.failure) || (c.failure == "") != (result.Failure == "") {
					t.Errorf("%+v, left %v, %v", result, left, err)
				}
				if c.failed == nil && (result.Backup.IsZero() || result.Restore != time.Minute || result.Start <= 0) {
					t.Errorf("the times are %+v", result)
				}
				if left := n.nothingLeft(r); left != "" {
					t.Errorf("left: %s", left)
				}
			})
		})
	}
}
