package sim

import (
	"context"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// A slow registration of an old key must finish before the next start on that node registers a new one.
func TestLockOfALUNExcludesASecondProcess(t *testing.T) {
	w := New(Shape{Seed: 1, Nodes: 3, Services: 1, Policy: "default", Manager: core.ManagerKeepone, LUN: true}, false)
	t.Cleanup(w.end)
	w.Run(20 * time.Second)
	n := w.nodes[0]
	holding, finished := 0, 0
	hold := func(p *process) {
		err := w.image(service(0)).withLock(p, p.within(time.Minute), n, func(context.Context, takeover.LUN) error {
			holding++
			if holding > 1 {
				t.Error("two processes hold the lock")
			}
			p.sleep(2 * time.Second)
			holding--
			finished++
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
	w.at(0, func() {
		n.daemon.run(hold)
		n.daemon.run(hold)
	})
	w.Run(30 * time.Second)
	if finished != 2 {
		t.Errorf("%d of 2 processes have held the lock", finished)
	}
}

// The holder can't be powered off without losing the quorum, and its target gives no storage proof.
func TestFailoverOfAContainerThatExits(t *testing.T) {
	p := play(t, `
policy bmc-only
lun
plain-preempt
at 20s power-cut holder
at 60s ask-failover one
at 61s container-dies holder
run 70s`)
	p.wantEvent("failed", "the container exited")
	p.wantServed()
}

// Such a target can never cut a client off, so repairs and waiting don't help.
func TestFenceIsAdvisedIfAVolumeIsNotReleasedAndNothingCanCutItOff(t *testing.T) {
	p := play(t, "lun\nplain-preempt\npolicy bmc-only\nprefer one n2\nat 20s unmount-fails n2 one\nat 21s ask-switchover one n3\nrun 60s")
	if !p.isAdvised("keepone fence n2") {
		t.Errorf("the status does not advise the fence: %+v", p.status().Cards)
	}
}
