package sim

import (
	"testing"
	"time"
)

func TestFrontEndOutlastsASwitchRebootWithoutItsDaemon(t *testing.T) {
	p := play(t, recommendedSetup+`at 15s daemon-down n1 for 4m
at 20s unreachable n1 for 3m
at 20s unreachable n2 for 3m
at 20s unreachable n3 for 3m
run 6m`)
	p.never(20*time.Second, "grant", "", "it only has to pause")
	p.wantServed()
}

func TestPausedFrontEndLeavesAnIsolatedHolderWithoutItsDaemon(t *testing.T) {
	p := play(t, recommendedSetup+"at 15s daemon-down n1\nat 20s raft-partition n1\nrun 80s")
	if _, hasMoved := p.first(20*time.Second, eventAnswers, "one n2"); !hasMoved {
		t.Error("the front-end stays paused")
	}
}
