package restart

import (
	"errors"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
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
			s.Now = time.Now()
			s.Hosts[n1].Machine.State = c.state
			p := decide.Plan{add(s, "BOOT", c.hosts...): {Hangs: c.hangs}}
			r := w.idleRestarter()
			for range 2 { // the second call is too soon
				if err := r.connections.endLogins(w.t.Context(), s, s.Hosts[n1], p); err != nil {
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
		change func(*world, *Restarter, *decide.Host)
		quiet  time.Duration // negative: there is no quiet period
		err    error
	}{
		"no process is found": {func(*world, *Restarter, *decide.Host) {}, decide.RepeatAfter, nil},
		"a process is found":  {func(w *world, _ *Restarter, _ *decide.Host) { w.hosts[n1].processes = 1 }, -1, nil},
		"the check fails":     {func(w *world, _ *Restarter, _ *decide.Host) { w.broken["EndLogins"] = true }, -1, errBroken},
		"the host may boot":   {func(_ *world, _ *Restarter, h *decide.Host) { h.Machine.State = hoststate.Unknown }, 0, nil},
		"it has a new proof":  {func(_ *world, _ *Restarter, h *decide.Host) { h.Machine.Down = core.Time(time.Hour) }, 0, nil},
	} {
		inWorld(t, func(w *world) {
			s, r := newSurvey(), w.idleRestarter()
			s.Now = time.Now()
			p := decide.Plan{add(s, "BOOT", n1): {Hangs: true}}
			first := r.connections.endLogins(w.t.Context(), s, s.Hosts[n1], p)
			time.Sleep(decide.RepeatAfter)
			c.change(w, r, s.Hosts[n1])
			err := errors.Join(first, r.connections.endLogins(w.t.Context(), s, s.Hosts[n1], p))
			got := r.connections.logins[n1].quiet
			if !errors.Is(err, c.err) || got.Since.IsZero() != (c.quiet < 0) || got.Until.Sub(got.Since) != max(c.quiet, 0) {
				t.Errorf("%s: %+v, %v", name, got, err)
			}
		})
	}
}
