package power

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

func (s *site) isRejectedBy(_ context.Context, node core.NodeName) (rejects bool) {
	s.change(func() { rejects = node == s.rejecting })
	return rejects
}

// a dies and is removed. An operator powers b off for a repair. Then somebody plugs a in.
func TestRemovedNodePowersNoNodeOn(t *testing.T) {
	for name, row := range map[string]plan.Power{
		"it died on an ordinary day": {},
		"it died while b slept":      {Asleep: []plan.Evacuation{{Node: "b", Boot: "b1", Step: plan.StepOff}}},
		"it died during a start":     {Order: &plan.Shutdown{Step: plan.StepWake, Force: true}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t, func(s *site) { s.rejecting = "c" })
				s.put(row)
				s.after(5 * time.Second)
				s.restart("a2")
				s.after(10 * time.Minute)
				s.change(func() { s.rejecting = "" }) // a rejection by mistake must not prevent the start for good
				s.after(10*time.Second, "on b", "on c")
			})
		})
	}
}
