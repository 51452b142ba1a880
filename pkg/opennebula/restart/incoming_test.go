package restart

import (
	"testing"
	"time"
)

func TestHalfArrivedCopyIsStoppedOnlyIfItsSourceIsOff(t *testing.T) {
	for name, c := range map[string]struct {
		source   int
		pausedOn []int
		stops    int
	}{
		"its source is lost":   {n1, []int{n2}, 1},
		"it has arrived":       {n1, nil, 0},
		"another host is lost": {n3, []int{n2}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("RUNNING", c.source)
				w.beginMigration(vm, n2)
				vm.runsOn, vm.pausedOn = []int{c.source, n2}, c.pausedOn
				w.loseN1(8 * time.Second)
				if stops := w.countSent("stop incoming"); stops != c.stops {
					t.Errorf("sent %q", w.sent)
				}
				if c.source == n1 && (vm.state() != "RUNNING" || len(vm.runsOn) != 1) {
					t.Errorf("it is in %s, and runs on %v. Sent: %q", vm.state(), vm.runsOn, w.sent)
				}
			})
		})
	}
}
