package restart

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

func TestResetsAreReportedOnceAndStartNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		for range 3 {
			w.addVM("RUNNING", n1)
		}
		w.watchCrashes()
		for _, vm := range []int{0, 1, 2, 99} {
			w.change(time.Minute, func() {
				w.hosts[n1].crashes = append(w.hosts[n1].crashes, libvirt.Crash{VM: vm, At: time.Now(), Since: libvirt.Survived, Fault: libvirt.GuestWatchdog})
			})
		}
		w.pass(3 * faultReportGap)
		w.wantSent("")
		events := w.events()
		if len(events) != 2 || !strings.Contains(events[0], "watchdog has reset VM vm0 on n1") || !strings.Contains(events[1], "VMs vm1, vm2 on n1") {
			t.Errorf("the events are %q", events)
		}
	})
}
