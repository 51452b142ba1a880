package sim

import (
	"testing"
	"time"
)

// limitScripts has a script for each known limit.
var limitScripts = map[string]string{
	"node-leaves-without-front-end":       "guests 2\nat 10s ask-stop one\nat 20s ask-roll\nrun 40s",
	"node-leaves-with-unlisted-vms":       "guests 2\nprefer one n2\nat 20s ask-power-drill\nat 26100ms ask-snapshot one off\nat 40s ask-rollback one off\nat 60s ask-roll\nrun 70s",
	"roll-has-drained-the-last-candidate": "witness\nprefer one n2\nat 20s ask-roll-command\nat 22s battery-low for 10s\nat 22s power-cut n2\nrun 6m",
	"second-roll-while-a-node-leaves":     "prefer one n1\nat 20s ask-roll\nrun 2m",
}

// limitEvents has what such a script can't say.
var limitEvents = map[string]func(*World){
	"second-roll-while-a-node-leaves": rollAgainWhileN3Leaves,
	"node-leaves-with-unlisted-vms":   reportVM0AfterTheDrain,
}

// reportVM0AfterTheDrain lets OpenNebula's monitoring find a VM that the database lists as powered off.
func reportVM0AfterTheDrain(w *World) {
	w.at(25*time.Second, func() {
		for _, g := range w.cloud.vms {
			w.cloud.reported(g, false)
		}
	})
	w.at(60500*time.Millisecond, func() {
		w.cloud.reported(w.cloud.vms[0], true)
		w.cloud.checkGuests()
	})
}

func rollAgainWhileN3Leaves(w *World) {
	if !w.names["n3"].leaving {
		w.at(10*time.Millisecond, func() { rollAgainWhileN3Leaves(w) })
		return
	}
	w.strike(Act{Command: "ask-roll-stop"})
	w.at(1200*time.Millisecond, func() { w.strike(Act{Command: "ask-roll"}) })
}

// TestKnownLimits shows that each known limit still exists, and that a check notices it.
func TestKnownLimits(t *testing.T) {
	if len(limitScripts) != len(knownLimits) {
		t.Errorf("%d scripts for %d limits", len(limitScripts), len(knownLimits))
	}
	for _, limit := range knownLimits {
		t.Run(limit.name, func(t *testing.T) {
			var prepare []func(*World)
			if events := limitEvents[limit.name]; events != nil {
				prepare = append(prepare, events)
			}
			p := play(t, "plans\n"+limitScripts[limit.name], prepare...)
			if p.limitsUsed[limit.name] == 0 {
				t.Errorf("the script has met these limits: %s. If the product has lost this one, remove it", describeLimits(p.limitsUsed))
			}
		})
	}
}
