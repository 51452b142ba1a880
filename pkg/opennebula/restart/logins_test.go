package restart

import (
	"errors"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
)

func TestConnectionsAreClosedOnlyToADeadHostOfAHangingOperation(t *testing.T) {
	for name, c := range map[string]struct {
		hosts []int // of the VM's placements
		state hoststate.State
		hangs bool
		want  int
	}{
		"an operation on the host":     {[]int{n1}, hoststate.Off, true, 1},
		"a migration from the host":    {[]int{n1, n2}, hoststate.Off, true, 1},
		"an operation on another host": {[]int{n3, n2}, hoststate.Off, true, 0},
		"no operation":                 {[]int{n1}, hoststate.Off, false, 0},
		"the host is only silent":      {[]int{n1}, hoststate.Silent, true, 0},
	} {
		inWorld(t, func(w *world) {
			s := newSurvey()
			s.now = time.Now()
			s.hosts[n1].machine.State = c.state
			p := plan{s.add("BOOT", c.hosts...): {hangs: c.hangs}}
			r := w.idleRestarter()
			for range 2 { // the second call is too soon
				if err := r.endLogins(w.t.Context(), s, s.hosts[n1], p); err != nil {
					t.Error(err)
				}
			}
			if got := w.hosts[n1].loginChecks; got != c.want {
				t.Errorf("%s: closed %d times, want %d", name, got, c.want)
			}
		})
	}
}

func TestQuietPeriodBeginsAgainAfterAnyDoubt(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*world, *Restarter, *host)
		quiet  time.Duration // negative: there is no quiet period
		err    error
	}{
		"no process is found": {func(*world, *Restarter, *host) {}, repeatAfter, nil},
		"a process is found":  {func(w *world, _ *Restarter, _ *host) { w.hosts[n1].processes = 1 }, -1, nil},
		"the check fails":     {func(w *world, _ *Restarter, _ *host) { w.broken["EndLogins"] = true }, -1, errBroken},
		"the host may boot":   {func(_ *world, _ *Restarter, h *host) { h.machine.State = hoststate.Unknown }, 0, nil},
		"it has a new proof":  {func(_ *world, _ *Restarter, h *host) { h.machine.Down = core.Time(time.Hour) }, 0, nil},
	} {
		inWorld(t, func(w *world) {
			s, r := newSurvey(), w.idleRestarter()
			s.now = time.Now()
			p := plan{s.add("BOOT", n1): {hangs: true}}
			first := r.endLogins(w.t.Context(), s, s.hosts[n1], p)
			time.Sleep(repeatAfter)
			c.change(w, r, s.hosts[n1])
			err := errors.Join(first, r.endLogins(w.t.Context(), s, s.hosts[n1], p))
			got := r.logins[n1].quiet
			if !errors.Is(err, c.err) || got.since.IsZero() != (c.quiet < 0) || got.until.Sub(got.since) != max(c.quiet, 0) {
				t.Errorf("%s: %+v, %v", name, got, err)
			}
		})
	}
}
