package sim

import (
	"strings"
	"testing"
	"time"
)

// wantRollback checks that a rollback succeeds, and returns when.
func (p played) wantRollback() time.Duration {
	p.t.Helper()
	done, has := p.first(0, "request", "rollback done")
	if !has {
		p.t.Fatal("the upgrade was not rolled back")
	}
	p.wantServed()
	return done.At
}

// The battery gets low while `keepone service upgrade` runs its command.
func TestStopDuringAnUpgrade(t *testing.T) {
	p := play(t, "plans\nprefer one n2\nat 10s upgrade-fails\nat 20s ask-upgrade one\nat 22s battery-low for 60s\nrun 5m")
	p.wantRollback()
	requested, _ := p.first(80*time.Second, "request", "rollback requested")
	if started, _ := p.first(80*time.Second, eventAnswers, "one n"); requested.At == 0 || started.At < requested.At {
		t.Errorf("the half upgraded service was started: %s", started)
	}
	if _, has := p.first(0, "power", "The shutdown interrupted an upgrade of one, which is rolled back"); !has {
		t.Error("the report does not mention the upgrade")
	}
}

// The simulator checks that the status names each VM that stays off after the rollback.
func TestStopDuringAnUpgradeWithVMs(t *testing.T) {
	play(t, "plans\nguests 1\nprefer one n2\nat 10s upgrade-fails\nat 20s ask-upgrade one\nat 20500ms battery-low for 60s\nrun 6m").wantRollback()
}

func TestDrainDuringAnUpgrade(t *testing.T) {
	play(t, "prefer one n2\nat 10s upgrade-fails\nat 20s ask-upgrade one\nat 21s ask-drain n2\nrun 2m").wantRollback()
}

func TestFailoverDuringAnUpgrade(t *testing.T) {
	play(t, "prefer one n2\nat 10s upgrade-fails\nat 20s ask-upgrade one\nat 21s ask-failover one\nrun 3m").wantRollback()
}

// A failed upgrade excuses an outage only while the node that has to roll it back does not respond.
func TestSilentUpgradeExcusesOnlyWhileItIsSilent(t *testing.T) {
	w := play(t, "run 20s").World
	img := w.ceph.images[0]
	askUpgrade(w, img, service(0), Act{})
	w.Run(w.now + 500*time.Millisecond)
	if len(img.past.runs) != 1 {
		t.Fatal("no upgrade is running")
	}
	img.spoilt = true
	if why := w.hindrance(0); why != "" {
		t.Errorf("excused although its node responds: %s", why)
	}
	img.past.runs[0].p.n.pause()
	if why := w.hindrance(0); !strings.Contains(why, "does not respond") {
		t.Errorf("with its node paused: %q", why)
	}
}
