package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	pkgceph "github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// The tests of this file do wrong what keepone does right. The simulator's check for that must fail.

// vmWorld returns a cluster of three nodes whose front-end runs on n2. vm4 and vm5 run on n3.
func vmWorld(t *testing.T, acts string, until time.Duration) *World {
	t.Helper()
	return play(t, "guests 2\nprefer one n2\n"+acts+"\nrun "+until.String()).World
}

func wantStalled(t *testing.T, w *World, what string) {
	t.Helper()
	if !strings.Contains(w.checks.stalled, what) {
		t.Errorf("not noticed: %s; stalled %q", what, w.checks.stalled)
	}
}

// moveByForce has OpenNebula start a VM on n1, as if its host were lost.
func moveByForce(t *testing.T, w *World, g *simVM) {
	t.Helper()
	g.Set(oned.LCMUnknown)
	if err := w.cloud.db.Migrate(&g.VM, w.cloud.db.Host(0), false); err != nil {
		t.Fatal(err)
	}
	w.Run(w.now + 5*time.Second)
}

func TestNoticesASecondCopy(t *testing.T) {
	w := vmWorld(t, "", 10*time.Second)
	moveByForce(t, w, w.cloud.vms[4])
	wantBroken(t, w, "I3: vm4 starts on n1, and runs on n3")
}

func TestLieExcusesOnlyItsOwnMachineAndTime(t *testing.T) {
	for name, c := range map[string]struct {
		vm      int
		after   time.Duration
		excused bool
	}{
		"during the lie":          {4, 0, true},
		"after the lie":           {4, readingLasts + time.Second, false},
		"a VM of another machine": {2, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := vmWorld(t, "", 10*time.Second)
			w.names["n3"].readOff()
			w.Run(w.now + c.after)
			moveByForce(t, w, w.cloud.vms[c.vm])
			if w.checks.failed() == c.excused {
				t.Errorf("broken: %v", w.checks.broken)
			}
		})
	}
}

func TestNoticesTwoWritersOfADisk(t *testing.T) {
	w := vmWorld(t, "at 5s ask-snapshot one before\nat 10s vm-terminates n3\nat 15s ask-rollback one before\nat 30s ask-checked n2", time.Minute)
	deleted := w.cloud.vms[4]
	if deleted.State != oned.StateActive || len(deleted.copiesOf()) > 0 {
		t.Fatalf("a rollback turns back the database and not the VMs, but %s", w.cloud.standing(deleted))
	}
	moveByForce(t, w, deleted)
	wantBroken(t, w, "I6: vm4 opens one/one-4 for writing, and vm3 has it open")
	wantBroken(t, w, "its user has deleted it")
}

func TestNoticesAVMThatIsNotRestarted(t *testing.T) {
	w := vmWorld(t, "", 10*time.Second)
	w.checks.picture.looked = forever // that check would end the run first
	w.cloud.endCopy(w.cloud.vms[4], w.names["n3"])
	w.Run(w.now + restartBound + 5*time.Second)
	wantStalled(t, w, "although it could run")
}

func TestNoticesADeadVMThatIsCountedAsRunning(t *testing.T) {
	w := vmWorld(t, "", 10*time.Second)
	w.cloud.endCopy(w.cloud.vms[4], w.names["n3"])
	w.Run(w.now + noticeBound + 5*time.Second)
	wantBroken(t, w, "the status has counted it as running")
}

func TestDeadlineOfAVMOnAHangingHost(t *testing.T) {
	const hangsAt = 30 * time.Second
	for name, c := range map[string]struct {
		before   string
		deadline time.Duration // after the hang; 0: none
		excuse   string
	}{
		"alone":                           {deadline: restartBound},
		"another node has lasting faults": {before: "at 10s libvirt-hangs n4\nat 10s bmc-dead n4", deadline: restartBound},
		"together with another node":      {before: "at 25s pause n4", deadline: networkFaultWait + restartBound - ordinaryWait},
		"long after another node":         {before: "at 10s pause n4", deadline: restartBound},
		"the holder has a lasting fault":  {before: "at 10s libvirt-hangs n2", excuse: "n2: " + excuseOtherFault},
		"its BMC does not power it off":   {before: "at 10s bmc-ignores-orders n3", excuse: "n3: " + excuseHostNotProven},
	} {
		t.Run(name, func(t *testing.T) {
			w := vmWorld(t, "nodes 5\n"+c.before+"\nat 30s pause n3", 50*time.Second)
			g := w.cloud.vms[4]
			if g.excused.String() != c.excuse {
				t.Fatalf("the excuse is %q", g.excused)
			}
			if deadline := w.cloud.renewDeadline(g) - hangsAt; c.deadline > 0 && (deadline-c.deadline).Abs() > 2*time.Second {
				t.Errorf("the deadline is %s after the hang", deadline)
			}
		})
	}
}

// The outlets of a dead host are still on. One such host is fenced, but two look like a failed switch.
func TestDeadHostsBehindOutlets(t *testing.T) {
	for _, dead := range [][]core.NodeName{{"h1"}, {"h1", "h2"}} {
		w := vmWorld(t, "hosts 2\ndevices outlets", 20*time.Second)
		for _, name := range dead {
			w.at(0, w.names[name].cut)
		}
		w.Run(w.now + time.Second) // before a fence switches the outlets off
		isExcused := w.cloud.looksLikeLostNetwork(w.cloud.hosts[w.names["h1"].id])
		w.Run(w.now + restartBound + time.Minute)
		wantDown := len(dead) > 1
		if w.checks.failed() || isExcused != wantDown || w.cloud.anyDown() != wantDown {
			t.Errorf("%v are dead: excused %t, VMs down %t, stalled %q", dead, isExcused, w.cloud.anyDown(), w.checks.stalled)
		}
	}
}

func TestNoticesAForgottenVM(t *testing.T) {
	w := vmWorld(t, "", 10*time.Second)
	g := w.cloud.vms[4]
	w.cloud.endCopy(g, w.names["n3"])
	g.byHand = afterFailedStart
	w.checks.picture.looked = forever // that check would end the run first
	w.Run(w.now + noticeBound + 5*time.Second)
	wantStalled(t, w, "the status has not named it")
}

func TestFailedStartByAUserNeedsNoNotice(t *testing.T) {
	for _, wasLost := range []bool{false, true} {
		g := &simVM{}
		g.byHand = afterOwnShutdown
		g.lostWithHost = wasLost
		if g.noteFailedStart(); g.byHand.needsNotice() != wasLost {
			t.Errorf("lost with its host: %t, but the reason for an operator is %d", wasLost, g.byHand)
		}
	}
}

func TestNoticesAHostWithoutAgent(t *testing.T) {
	w := vmWorld(t, "", 10*time.Second)
	h := w.cloud.hosts[2]
	h.agent = ""
	w.cloud.db.Mark(&h.Host, onedtest.MarkLost, "yes")
	w.cloud.db.Mark(&h.Host, onedtest.MarkLost, "")
	wantBroken(t, w, "has no monitoring agent")
}

// After a wrong proof the old container runs for a moment beside the new one. A driver of the new one must not end
// with the old one.
func TestDriverBelongsToTheNewestFrontEnd(t *testing.T) {
	w := vmWorld(t, "", 10*time.Second)
	running := w.names["n2"].here[0]
	old := w.names["n1"].here[0]
	before := *old
	*old = *running
	old.n = w.names["n1"]
	running.record.Epoch++
	if front := w.cloud.front(); front.n != running.n || w.onedResponds(old.n) {
		t.Errorf("the front-end of %s is used", front.n.name)
	}
	*old = before
}

// Only a process that has lost its disks to a storage fence, and that OpenNebula has given up, may be blocklisted while it runs.
func TestNoticesARunningVMThatIsCutOff(t *testing.T) {
	for name, c := range map[string]struct {
		isFenced, hasMoved, isAllowed bool
	}{
		"on a healthy host":               {},
		"on a fenced host":                {isFenced: true},
		"the old copy, on a healthy host": {hasMoved: true},
		"the old copy, on a fenced host":  {isFenced: true, hasMoved: true, isAllowed: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := vmWorld(t, "", 10*time.Second)
			g, host := w.cloud.vms[4], w.names["n3"]
			if c.isFenced {
				w.cloud.block(pkgceph.HostBlock{Addresses: addressesOf(host)})
			}
			if c.hasMoved {
				w.cloud.db.MoveTo(&g.VM, w.cloud.db.Host(0))
			}
			w.cloud.checkCutOff(g, g.copyOn(host))
			if !c.isAllowed {
				wantBroken(t, w, "vm4 runs on n3, and is cut off from its disk")
			} else if w.checks.failed() {
				t.Errorf("broken: %v", w.checks.broken)
			}
		})
	}
}

// A migration that loses its driver is left to the operator only if the VM had recovered from the loss of its host.
func TestLostDriverExcusesOnlyARecoveredVM(t *testing.T) {
	for name, c := range map[string]struct {
		harm func(*World, *simVM)
		want handwork
	}{
		"it runs":               {func(*World, *simVM) {}, afterLostDriver},
		"it does not run":       {func(w *World, g *simVM) { w.cloud.endCopy(g, w.names["n3"]) }, noHandwork},
		"it has lost its disks": {func(w *World, g *simVM) { g.copyOn(w.names["n3"]).hasIOErrors = true }, noHandwork},
	} {
		t.Run(name, func(t *testing.T) {
			w := vmWorld(t, "", 10*time.Second)
			g := w.cloud.vms[4]
			g.lostWithHost = true
			c.harm(w, g)
			w.cloud.db.MigrateLive(&g.VM, w.cloud.db.Host(0))
			w.cloud.driverLost(g)
			if g.byHand != c.want {
				t.Errorf("the reason for an operator is %d, expected %d", g.byHand, c.want)
			}
		})
	}
}
