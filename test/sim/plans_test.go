package sim

import "testing"

func TestOrderlyStopShutsVMsDownAndStartsThem(t *testing.T) {
	p := play(t, `plans
guests 2
prefer one n2
at 20s battery-low for 60s
run 5m`)
	for _, g := range p.cloud.vms {
		if _, stopped := p.first(0, eventVM, g.Name()+" shuts down"); !stopped {
			t.Errorf("%s was not shut down", g.Name())
		}
	}
	p.wantEachVMOnce()
}

func TestRollMigratesVMs(t *testing.T) {
	p := play(t, `plans
guests 2
prefer one n2
at 20s ask-roll
run 6m`)
	if _, complete := p.first(0, "roll", "is complete"); !complete {
		t.Error("the roll is not complete")
	}
	p.never(0, eventVM, "starts on", "a VM was restarted and not migrated")
	p.wantEachVMOnce()
}

func TestResumedRollDrainsItsNodeAgain(t *testing.T) {
	p := play(t, `plans
prefer one n2
at 20s ask-roll-command
at 200s ask-roll-resume
run 5m`, when(func(w *World) bool { return w.raft.newest().Nodes["n1"].Standby }, func(w *World) {
		w.strike(Act{Command: "ask-undrain", Where: "n1"})
	}))
	if _, halted := p.first(0, "roll", "n1 is not drained any more"); !halted {
		t.Error("the roll does not say why it has halted")
	}
	if _, complete := p.first(0, "roll", "is complete"); !complete {
		t.Error("the roll is not complete")
	}
}
