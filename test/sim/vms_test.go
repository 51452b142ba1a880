package sim

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// The holder loses its power after it has unlocked a VM, and before it has locked it again.
func TestNextHolderLocksTheVMAgain(t *testing.T) {
	var cutAt time.Duration
	cutWhenUnlocked := func(w *World) {
		var watch func()
		watch = func() {
			if w.cloud.vms[4].Lock != oned.Unlocked {
				w.at(time.Millisecond, watch)
				return
			}
			cutAt = w.now
			w.names["n2"].cut()
		}
		w.at(20*time.Second, watch)
	}
	p := play(t, `nodes 5
guests 2
prefer one n2
at 10s vm-locked n3 manage
at 20s power-cut n3
run 60s`, cutWhenUnlocked)
	if e, _ := p.first(0, eventCloud, "vm4 is locked"); cutAt == 0 || e.At <= cutAt {
		t.Errorf("the holder was lost at %s, and the VM was locked again at %s", cutAt, e.At)
	}
	if lock := p.cloud.vms[4].Lock; lock != oned.LockManage {
		t.Errorf("vm4 has the lock %s", lock)
	}
	p.wantEachVMOnce()
}

// The outlets of n3 report off and then on during maintenance mode, and n3 never boots.
func TestVMsOfANodeThatIsSwitchedOnAndDoesNotBoot(t *testing.T) {
	p := play(t, `guests 2
devices outlets
prefer one n2
at 398s ask-maintenance 30s
at 400s outlets-lie n3 for 6s
at 402s power-cut n3
at 15m ask-confirm n3
run 16m`)
	p.wantEvent("guests", "n3 was off, has been powered on again")
	p.wantEvent("guests", "2 VMs of n3 run again on n1 and n2")
}
