package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

func TestOrdinaryDayNoticesHarm(t *testing.T) {
	for _, fault := range []string{"pause", "unreachable"} {
		plan, err := Parse("no-failure\nguests 1\nguests-after 5\nprefer one n2\nat 20s " + fault + " n3\nrun 40s")
		if err != nil {
			t.Fatal(err)
		}
		if broken := fmt.Sprint(Play(plan, false).Broken); !strings.Contains(broken, "I10") {
			t.Errorf("%s: %s", fault, broken)
		}
	}
}

func TestNothingIsFencedWithoutATarget(t *testing.T) {
	for _, fault := range []string{"pause", "unreachable"} {
		p := play(t, "no-failure\nguests 2\nguests-after 15\nhosts 1\nprefer one n2\nat 20s "+fault+" h1 for 50s\nrun 80s", func(w *World) {
			for _, n := range w.nodes {
				w.cloud.hosts[n.id].State = oned.HostDisabled
			}
		})
		p.never(0, eventVM, "", "no VM could move")
	}
}

// The nodes have room for the VMs of six of the eight hosts.
func TestHostsDoNotCountOnTheSameCapacity(t *testing.T) {
	script := "guests 2\nhosts 8\nprefer one n2\n"
	for i := range 8 {
		script += fmt.Sprintf("at 20s unreachable h%d\n", i+1)
	}
	p := play(t, script+"run 380s")
	blocked := 0
	for _, e := range p.journal.events {
		if e.Kind == eventBlocklist {
			blocked++
		}
	}
	if blocked != 6 {
		t.Errorf("%d hosts are cut off", blocked)
	}
}

// The holder has lost its management network, and its storage can't be cut off.
func TestHolderWithWorkingVMsStaysOn(t *testing.T) {
	p := play(t, "no-failure\nguests 2\nprefer one n2\nat 19s mons-stall for 120s\nat 20s cut-off n2 for 120s\nat 20s unplug n2 for 120s\nrun 150s")
	p.wantServed()
}

// The management network is lost for minutes, and then the port to Ceph is blocked too.
func TestWorkingVMsSurviveABlockedPort(t *testing.T) {
	for _, lost := range []string{"reaches-only-ceph n3", "cut-off n3\nat 20s unplug n3"} {
		p := play(t, "no-failure\nguests 2\nprefer one n2\nat 20s "+lost+"\nat 100s isolate n3 for 50s\nrun 160s")
		p.never(0, eventVM, "", "the VMs only have to wait")
	}
}

func TestStatusSaysUntilWhenItWaits(t *testing.T) {
	for _, machine := range []string{"n3", "h1"} {
		var steps, until string
		play(t, "guests 2\nhosts 1\nprefer one n2\nat 20s unreachable "+machine+" for 20s\nrun 45s", func(w *World) {
			w.at(30*time.Second, func() {
				until = w.wall().Add(50 * time.Second).Local().Format("15:04:")
				for _, card := range w.status().Cards {
					steps += strings.Join(card.Steps, ". ")
				}
			})
		})
		for _, want := range []string{"until " + until, "gets 60 s", "`keepone fence " + machine + "`"} {
			if !strings.Contains(steps, want) {
				t.Errorf("%q is missing from the cards: %s", want, steps)
			}
		}
	}
}

// n3 has heard nobody while its port was blocked. It then leads, and so gives the unplugged node five minutes.
func TestPredictedWaitHoldsForTheNextLeader(t *testing.T) {
	p := play(t, "guests 2\nprefer one n2\nat 20s unreachable n3 for 20s\nat 50s predicted-pull-plug n1\nrun 400s")
	p.wantEvent("guests", "most nodes were unreachable")
	if p.predictions.Made == 0 {
		t.Error("nothing was predicted")
	}
}
