package activate

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestRollBackFirst: an image that has to be rolled back is not mapped before. Its client is
// committed before the first write (I6), and the record tells a stop that a process uses the image.
func TestRollBackFirst(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		refused, fails error
		code           fault.Code
		requested      bool // otherwise the image says that a rollback has begun
	}{
		"requested":          {requested: true},
		"completed":          {},
		"not committed":      {refused: errors.New("no quorum"), code: fault.CodeUnknown},
		"rollback has ended": {fails: fail(fault.CodeBlocklisted, "cut off"), code: fault.CodeBlocklisted},
	} {
		s := newStage(t)
		s.krbd = true
		s.plan.Volume.Spec.Mapper = "krbd"
		s.goErr, s.failAt["roll back"] = c.refused, c.fails
		if s.plan.Rollback = c.requested; !c.requested {
			s.failAt["map"] = fail(fault.CodeRollback, "first")
		}
		s.before["roll back"] = func() {
			if rec, err := release.Load(s.plan.Run, "one"); err != nil || rec.Storage.Kind != release.KindLoop || rec.Storage.Address != "10.0.0.1:0/6" {
				t.Errorf("%s: the record has %+v, %v", name, rec.Storage, err)
			}
			delete(s.failAt, "map")
		}
		failure := s.run()
		if (failure == nil) != (c.code == "") || failure != nil && failure.Code != c.code {
			t.Errorf("%s: %v", name, failure)
		}
		if rec, err := release.Load(s.plan.Run, "one"); err != nil || c.code == "" && rec.Storage.Kind != release.KindKRBD {
			t.Errorf("%s: afterwards the record has %+v, %v", name, rec.Storage, err)
		}
		rolled, mounted := slices.Index(s.did, "roll back"), slices.Index(s.did, "say mounted")
		if c.refused != nil && rolled >= 0 || c.code == "" && (rolled < 0 || mounted < rolled) || c.code != "" && mounted >= 0 {
			t.Errorf("%s: %q", name, s.did)
		}
	}
}

// TestRollbackOutlastsTheLimit: the limit of a start does not end a rollback that makes progress, and
// the rest of the start has its usual time after it.
func TestRollbackOutlastsTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t)
		s.plan.Rollback, s.progress = true, 100
		if failure := s.run(); failure != nil {
			t.Fatal(failure)
		}
		reported := 0
		for _, p := range s.said {
			if p.Step == helper.StepRollingBack {
				reported++
			}
		}
		if reported != s.progress {
			t.Errorf("the agent got %d reports of progress, want %d", reported, s.progress)
		}
	})
}
