package fence_test

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/fence/fencetest"
)

// TestFakeBMC holds the fake of this package's tests to the table that ipmi_sim passes in the lab.
func TestFakeBMC(t *testing.T) {
	t.Parallel()
	fencetest.Run(t, func(*testing.T) fencetest.Machine {
		m := &machine{guid: ourGUID}
		change := func(f func()) {
			fakes.Lock()
			defer fakes.Unlock()
			f()
		}
		return fencetest.Machine{
			BMC: m, GUID: ourGUID,
			On: func() (on bool) {
				change(func() { on = !m.isOff() })
				return on
			},
			SetPower: func(on bool) { change(func() { m.off, m.orders = !on, nil }) },
			Stuck:    func() { change(func() { m.lies = true }) },
			Dead:     func() { change(func() { m.dead = true }) },
		}
	})
}
