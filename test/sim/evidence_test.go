package sim

import (
	"testing"
	"time"
)

// wantStart checks that a VM starts on another machine within a time.
func (p played) wantStart(from, until time.Duration) {
	p.t.Helper()
	if e, started := p.first(from, eventVM, "starts on"); !started || e.At > until {
		p.t.Errorf("no VM starts between %s and %s: %v", from, until, e)
	}
}

// refutedInMaintenance proves n3 off wrongly in maintenance mode, so no VM moves. n3 is heard again after that.
const refutedInMaintenance = `guests 2
prefer one n2
at 15s ask-maintenance 30s
at 20s bmc-lies n3 for 2s
at 20s cut-off n3 for 2s
`

func TestRefutedProofStaysRefuted(t *testing.T) {
	for name, script := range map[string]string{
		"the BMC is slow": "at 60s bmc-slow n3 2s\nat 2m cut-off n3 for 5s",
		"the BMC is dead": "at 60s bmc-dead n3\nat 2m cut-off n3 for 30s",
		"every daemon restarts": `at 30s bmc-dead n3
at 35s cut-off n3
at 38s crash n1
at 38s crash n2`,
		"the front-end moves": `at 60s bmc-dead n3
at 70s cut-off n3
at 70s ask-switchover one n1`,
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, refutedInMaintenance+script+"\nrun 3m")
			if _, refuted := p.first(0, "fence", "was wrong"); !refuted {
				t.Error("the proof was not refuted")
			}
			p.never(0, eventVM, "starts on", "n3 runs its VMs")
			p.wantEachVMOnce()
		})
	}
}

func TestNodeIsLostAfterARefutedProof(t *testing.T) {
	for name, c := range map[string]struct {
		script string
		until  time.Duration
	}{
		"it loses its power": {"at 2m power-cut n3", 125 * time.Second},
		"it hangs":           {"at 2m pause n3", 190 * time.Second},
		"it is confirmed":    {"at 2m bmc-dead n3\nat 2m power-cut n3\nat 150s ask-confirm n3", 155 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, refutedInMaintenance+c.script+"\nrun 200s")
			p.wantStart(2*time.Minute, c.until)
			p.wantEachVMOnce()
		})
	}
}

// The proof is old when keepone may act, and the BMC has failed since.
func TestBMCDiesAfterItsProof(t *testing.T) {
	for name, script := range map[string]string{
		"node": "at 20s power-cut n3\nat 25s bmc-dead n3",
		"host": "at 20s power-cut h1\nat 20s ask-fence h1\nat 25s bmc-dead h1",
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, "hosts 1\nguests 2\nprefer one n2\nat 15s ask-maintenance 45s\n"+script+"\nrun 90s")
			p.wantStart(time.Minute, 70*time.Second)
			p.wantEachVMOnce()
		})
	}
}

// Each call of a device takes some time, well within its timeout.
func TestVMsBehindASlowDevice(t *testing.T) {
	for name, script := range map[string]string{
		"node is off":           "at 10s bmc-slow n3 1s\nat 20s power-cut n3",
		"node hangs":            "at 10s bmc-slow n3 1500ms\nat 20s pause n3",
		"host is off":           "at 10s bmc-slow h1 4500ms\nat 20s power-cut h1",
		"host is off, and slow": "at 10s bmc-slow h1 9s\nat 20s power-cut h1",
		"host hangs":            "at 10s bmc-slow h1 5s\nat 20s pause h1",
		"the proof is not new":  "at 15s ask-maintenance 45s\nat 20s power-cut n3\nat 25s bmc-slow n3 18s",
		"node is off, and slow": "at 10s bmc-slow n3 9s\nat 20s power-cut n3",
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, "hosts 1\nguests 2\nprefer one n2\n"+script+"\nrun 3m")
			p.never(0, "guests", "power cord", "the device responds")
			p.wantEachVMOnce()
		})
	}
}

func TestSlowBMCDelaysNoOtherHost(t *testing.T) {
	const cluster = "hosts 2\nguests 1\nprefer one n2\nat 40s power-cut n3\nrun 60s"
	alone, _ := play(t, cluster).first(0, eventVM, "vm2 starts on")
	p := play(t, "hosts 2\nguests 1\nprefer one n2\nat 10s bmc-dead h1\nat 10s bmc-slow h2 18s\nat 35s power-cut h1\nat 35s power-cut h2\nat 40s power-cut n3\nrun 60s")
	if e, started := p.first(0, eventVM, "vm2 starts on"); !started || e.At > alone.At+300*time.Millisecond {
		t.Errorf("the VM of n3 starts at %s, and without the other BMCs at %s", e.At, alone.At)
	}
}

// An operator has stopped keeponed and keepone-guard on a node that runs VMs.
func TestNodeWithoutKeeponeStaysOn(t *testing.T) {
	p := play(t, `guests 2
prefer one n2
at 20s daemon-down n3
at 20s guard-hangs n3
run 100s`)
	p.never(0, eventPowerOff, "n3", "the front-end can log in there")
	if _, told := p.first(0, "guests", "can log in there"); !told {
		t.Error("no event says why n3 stays on")
	}
}

// All machines lose their power. h1 needs two minutes longer to boot than the nodes.
func TestSlowHostAfterAnOutage(t *testing.T) {
	const outage = `hosts 1
guests 2
prefer one n2
at 20s power-cut n1
at 20s power-cut n2
at 20s power-cut n3
at 20s power-cut h1
at 60s boot n1
at 60s boot n2
at 60s boot n3
at 60s boot h1
`
	play(t, outage+"at 60s pause h1 for 2m\nrun 4m").never(0, eventPowerOff, "h1", "h1 boots")
	hangs := play(t, outage+"at 60s pause h1\nrun 12m")
	if e, off := hangs.first(0, eventPowerOff, "h1"); !off || e.At < 350*time.Second {
		t.Errorf("a host that hangs in its boot is powered off at %s", e.At)
	}
}

// The device of h1 reports off, and h1 runs. Later h1 is silent for 3 s.
func TestWrongDeviceOfAHost(t *testing.T) {
	p := play(t, `hosts 1
guests 2
prefer one n2
at 10s bmc-lies h1
at 2m pause h1 for 3s
run 3m`)
	p.never(0, eventVM, "starts on", "h1 runs its VMs")
	p.wantEachVMOnce()
}
