package sim

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestContainerReboots: a container that reboots stays the same run, also in maintenance mode and
// at its end.
func TestContainerReboots(t *testing.T) {
	for name, maintained := range map[string]bool{"a reboot": false, "during maintenance": true} {
		t.Run(name, func(t *testing.T) {
			w, holder := calmWorld(t)
			before := w.raft.newest().Services["one"].Grant
			if maintained {
				w.ask(core.AddRequest{RequestKind: core.RequestMaintenance, For: time.Minute})
			}
			w.at(5*time.Second, holder.here[0].reboot)
			w.at(20*time.Second, holder.here[0].reboot)
			if maintained {
				w.at(6*time.Second, func() { w.ask(core.AddRequest{RequestKind: core.RequestMaintenanceOff}) })
			}
			w.Run(w.now + 45*time.Second)
			svc := w.raft.newest().Services["one"]
			if g := svc.Grant; g == nil || g.Epoch != before.Epoch || g.Run != before.Run || len(svc.Failures) > 0 || !holder.here[0].answers() {
				t.Errorf("grant %+v, failures %+v", svc.Grant, svc.Failures)
			}
			if w.raft.newest().Maintenance.On {
				t.Error("maintenance mode has not ended")
			}
		})
	}
}
