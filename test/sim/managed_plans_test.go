package sim

import (
	"testing"
	"time"
)

const recommendedSetup = "manager pacemaker\none-resource\nspare-vms\n"

func TestStartAfterAnOutageLeavesADisabledServiceStopped(t *testing.T) {
	p := play(t, recommendedSetup+"plans\nservices one two\nat 20s op-stop-container n1 much 1\nat 40s battery-low for 60s\nrun 5m")
	p.wantEvent("power", "the cluster is running again")
	p.never(40*time.Second, "grant", "two", "an operator has disabled it")
}

// Of four nodes Raft needs two voters, and corosync three members.
func TestSleepKeepsTheQuorumOfCorosync(t *testing.T) {
	on := 0
	play(t, recommendedSetup+"plans\nnodes 4\nat 20s on-battery for 3m\nrun 4m", func(w *World) {
		w.at(3*time.Minute, func() {
			for _, n := range w.nodes {
				on += bit(n.power)
			}
		})
	})
	if on != 3 {
		t.Errorf("%d nodes are on", on)
	}
}

// The volume hangs for longer than a monitor tolerates, and one port opens late.
func TestFrontEndOutlastsASwitchRebootUnderPacemaker(t *testing.T) {
	p := play(t, recommendedSetup+`no-failure
guests 1
at 20s unreachable n1 for 3m
at 20s unreachable n2 for 3m
at 20s isolate n3 for 5m
run 6m`)
	p.never(20*time.Second, "grant", "", "it only has to pause")
	p.wantServed()
}
