package sim

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
)

// startN3 shuts n3 down at 10 s. At 20 s n1 starts it with a context that ends after timeout.
func startN3(t *testing.T, timeout time.Duration, wantCycle bool) func(*World) {
	return func(w *World) {
		n1, n3 := w.nodes[0], w.nodes[2]
		w.at(10*time.Second, func() {
			n3.cut()
			n3.shutDown = true
		})
		w.at(20*time.Second, func() {
			d := n1.daemon
			d.run(func(p *process) {
				if cycled, err := d.devices.power.OnAfterShutdown(p.ctx(p.within(timeout)), n3.name, nil); cycled != wantCycle {
					t.Errorf("cycled is %t: %v", cycled, err)
				}
			})
		})
	}
}

func TestWaysToStartANodeThatHasShutDown(t *testing.T) {
	for name, c := range map[string]struct {
		script   string
		timeout  time.Duration
		by       string
		earliest time.Duration
	}{
		"outlets":                     {script: "devices outlets", by: "n3 by=n1 outlets", earliest: fence.DrainTime},
		"outlets, and a timeout":      {script: "devices outlets", timeout: 5 * time.Second, by: "n3 by=n1 outlets"},
		"a BMC before outlets":        {script: "devices bmc+outlets", by: "n3 by=n1"},
		"Wake-on-LAN with a dead BMC": {script: "wake-on-lan\nat 15s bmc-dead n3", by: "n3 by=n1 wake-on-lan"},
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, "prefer one n1\n"+c.script+"\nrun 50s", startN3(t, c.timeout, c.script == "devices outlets"))
			if _, started := p.first(20*time.Second+c.earliest, eventPowerOn, c.by); !started || !p.nodes[2].power {
				t.Errorf("no power-on %q", c.by)
			}
		})
	}
}
