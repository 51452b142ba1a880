package sim

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// vm5 has to start 30 s after vm4. A power-on in between would keep it down for the five minutes that a boot gets.
func TestPowerOnWaitsForTheStartOrder(t *testing.T) {
	p := play(t, "power-on\nguests 2\nprefer one n2\nat 20s boot-fails n3\nat 20s pause n3\nrun 150s", func(w *World) {
		first := w.cloud.vms[4]
		first.Needs.Priority = 10
		first.Needs.Wait = oned.StartWait{Time: 30 * time.Second}
	})
	p.wantEachVMOnce()
	if _, isOn := p.first(0, eventPowerOn, "n3"); !isOn {
		t.Error("n3 is not powered on after its VMs have started")
	}
}
