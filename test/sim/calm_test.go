package sim

import (
	"testing"
	"time"
)

// Otherwise every fault of a seed would follow a lost quorum, and no seed would test the usual wait.
func TestQuietTimeIsNoNetworkFault(t *testing.T) {
	w, _ := pausingWorld(t)
	w.rest(30 * time.Minute)
	if w.calm != 30*time.Minute {
		t.Fatalf("skipped %s, want 30m", w.calm)
	}
	leader := w.raft.leader
	view := leader.daemon.observer.View(*leader.daemon.state(), leader.read(), w.raft.voterNames())
	if len(view.Gaps) > 0 {
		t.Errorf("the leader has seen gaps between heartbeats: %v", view.Gaps)
	}
}
