package activate_test

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/activate/activatetest"
)

// TestFakeParts runs the tests that the real mapper, disk and container pass in cmd/keeponed's lab
// tests.
func TestFakeParts(t *testing.T) {
	t.Parallel()
	activatetest.Run(t, func(t *testing.T) activatetest.World {
		s := activate.NewStage(t)
		return activatetest.World{
			Mapper: s, Disk: s, Container: s, Plan: s.Plan(), Up: s.Up, Taken: s.Taken, Spoil: s.Spoil, Crash: s.Crash,
		}
	})
}
