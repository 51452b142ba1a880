package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	pkgceph "github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// In these tests the front-end runs on n2, n1 leads, and vm4 and vm5 run on n3.
const fenceCluster = "guests-after 15\nguests 2\nprefer one n2\n"

// atFenceStep returns a preparation for play that calls do once, when the storage fence of n3 reaches a step.
func atFenceStep(t *testing.T, step opennebula.FenceStep, do func(*World)) func(*World) {
	isReached := false
	t.Cleanup(func() {
		if !isReached {
			t.Errorf("the storage fence has never reached the step %s", step)
		}
	})
	return func(w *World) {
		var poll func()
		poll = func() {
			isReached = opennebula.StorageFenceOf(w.raft.newest(), "n3").Step == step
			if isReached {
				w.at(300*time.Millisecond, func() { do(w) }) // the step's command has been sent by then
			} else {
				w.at(50*time.Millisecond, poll)
			}
		}
		poll()
	}
}

// wantMoved fails the test unless each VM works on another host than the lost one.
func (p played) wantMoved(lost core.NodeName, vms ...int) {
	p.t.Helper()
	for _, vm := range vms {
		g := p.cloud.vms[vm]
		worksElsewhere := func(c *vmCopy) bool { return c.n.name != lost && c.respondsToCeph() }
		if !slices.ContainsFunc(g.copies, worksElsewhere) {
			p.t.Errorf("at %s %s", p.now, p.cloud.standing(g))
		}
	}
}

// wantReleased fails the test unless a storage fence was removed, and all VMs and hosts are well without an operator.
func (p played) wantReleased() {
	p.t.Helper()
	p.wantEvent(eventBlocklist, "is unblocked")
	if left := p.cloud.unsettled(); left != "" {
		p.t.Errorf("at %s %s", p.now, left)
	}
}

func TestStorageFenceRestartsWithin20Seconds(t *testing.T) {
	for _, c := range []struct {
		lost core.NodeName
		vms  []int
	}{{"n1", []int{0, 1}}, {"n2", []int{2, 3}}, {"n3", []int{4, 5}}, {"h1", []int{6, 7}}} {
		t.Run(string(c.lost), func(t *testing.T) {
			p := play(t, fenceCluster+"hosts 1\nat 10s pull-plug "+string(c.lost)+"\nrun 30s")
			p.wantMoved(c.lost, c.vms...)
		})
	}
}

func TestStorageFenceIsRefused(t *testing.T) {
	for name, c := range map[string]struct{ script, cause string }{
		"a VM keeps writing": {"at 10s reaches-only-ceph n3", "its Ceph client of one/one-4 responds"},
		"a login succeeds":   {"at 10s bmc-dead n3\nat 10s isolate n3", "the front-end can log in there"},
		"no permission":      {"at 9s unblock-refused\nat 10s pull-plug n3", "keepone ceph setup"},
		"disabled":           {"no-storage-fence\nat 10s pull-plug n3", "storage_fence is false"},
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, fenceCluster+c.script+"\nrun 40s")
			p.never(0, eventBlocklist, "", "nothing may be blocked")
			for _, harm := range []string{"starts", "is destroyed", "I/O errors"} { // an isolated host disconnects them
				p.never(0, eventVM, harm, "the VMs have to wait")
			}
			p.wantEvent("guests", c.cause)
		})
	}
}

func TestStorageFenceIsReleased(t *testing.T) {
	const frozen = "at 10s bmc-dead n3\nat 10s pause n3 for 30s\n"
	for name, c := range map[string]struct{ script, event string }{
		"disk never written":   {"at 9s vm-never-writes n3\n" + frozen, "vm4 is destroyed on n3"},
		"deployment in flight": {"at 9s vm-restarts n3\n" + frozen, "the deployment of vm4 is killed on n3"},
		"disk outside Ceph":    {"at 9s vm-writes-elsewhere n3\n" + frozen, "vm4 starts on n3"},
		"libvirt hangs":        {frozen + "at 39s libvirt-hangs n3 for 12s", "vm4 is destroyed on n3"},
		"standalone host":      {"hosts 1\nat 10s unreachable h1 for 30s", "vm6 is destroyed on h1"},
		"keeponed is down":     {"at 10s daemon-down n3 for 55s\n" + frozen, "vm4 is destroyed on n3"},
		"permission is late":   {"at 0s unblock-refused for 26s\n" + frozen, "vm4 is destroyed on n3"},
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, fenceCluster+c.script+"\nrun 85s")
			p.wantEvent(eventVM, c.event)
			p.wantReleased()
		})
	}
}

func TestStorageFenceOfAHostThatReturnsInTheMiddle(t *testing.T) {
	for _, step := range []opennebula.FenceStep{opennebula.FenceBlocking, opennebula.FenceBlocked} {
		t.Run(string(step), func(t *testing.T) {
			resume := atFenceStep(t, step, func(w *World) { w.names["n3"].resume() })
			play(t, fenceCluster+"at 10s bmc-dead n3\nat 10s pause n3\nrun 60s", resume).wantReleased()
		})
	}
}

// The host continues just after the entries have landed, so the start of vm4 fails before a pass has seen the fence.
func TestStorageFenceRepeatsAStartThatItHasBroken(t *testing.T) {
	for silence, failure := range map[string]string{"15510ms": "the deployment of vm4 is killed on n3", "15600ms": "vm4 can't open its disks on n3"} {
		p := play(t, fenceCluster+"at 9s vm-restarts n3\nat 10s unreachable n3 for "+silence+"\nat 25s ask-maintenance 5s\nrun 60s")
		p.wantEvent(eventVM, failure)
		p.wantReleased()
	}
}

func TestStorageFenceSurvivesALossInTheMiddle(t *testing.T) {
	for _, role := range []string{"leader", "holder"} {
		t.Run(role, func(t *testing.T) {
			cut := atFenceStep(t, opennebula.FenceBlocking, func(w *World) { w.where(role).cut() })
			play(t, fenceCluster+"nodes 5\nat 10s unreachable n3\nrun 55s", cut).wantMoved("n3", 4, 5)
		})
	}
}

func TestStorageFenceIsRestoredAfterAnOperatorClearsIt(t *testing.T) {
	p := play(t, fenceCluster+"at 10s unreachable n3\nat 35s blocklist-cleared\nrun 55s")
	if _, found := p.first(35*time.Second, eventBlocklist, "n3 is blocked"); !found {
		t.Error("n3 was not blocked again")
	}
}

// The monitors commit the entries long after keepone has given up, and after the host has returned. They also break a start.
func TestStorageFenceThatLandsLate(t *testing.T) {
	play(t, fenceCluster+"at 10s unreachable n3 for 20s\nat 20s mons-stall for 45s\nat 64s vm-restarts n3\nrun 110s").wantReleased()
}

// A node that reaches Ceph and no other node learns of its fence from the blocklist.
func TestStorageFenceIsNoticedWithoutALeader(t *testing.T) {
	p := play(t, fenceCluster+"at 10s reaches-only-ceph n3\nat 10s pause n3 for 25s\nrun 45s")
	p.wantEvent(eventVM, "vm4 is destroyed on n3")
	p.never(0, eventBlocklist, "unblocked", "n3 is still silent")
}

// Each case does wrong what keepone does right.
func TestNoticesAWrongStorageFence(t *testing.T) {
	block := func(c *cloud, h *cloudHost) { c.block(pkgceph.HostBlock{Addresses: addressesOf(h.n)}) }
	for want, harm := range map[string]func(*cloud, *cloudHost, *simVM){
		"has shown life all the time": func(c *cloud, h *cloudHost, _ *simVM) { c.checkBlock(h) },
		"was never cut off":           func(c *cloud, h *cloudHost, g *simVM) { c.destroy(g, g.copyOn(h.n)) },
		"has an old copy of vm4": func(c *cloud, h *cloudHost, _ *simVM) {
			block(c, h)
			c.unblock(addressesOf(h.n))
		},
		"is still deploying vm0": func(c *cloud, h *cloudHost, _ *simVM) {
			(&deployment{c: c, g: c.vms[0], h: h}).arrive(time.Second)
			block(c, h)
			c.unblock(addressesOf(h.n))
		},
		"vm4 starts on n1, and runs on n3": func(c *cloud, h *cloudHost, g *simVM) { // before the OSDs have the entry
			block(c, h)
			c.start(g, c.hosts[0].n)
		},
		"vm4 starts on n2, and runs on n3": func(c *cloud, h *cloudHost, g *simVM) {
			g.writesOutsideCeph = true
			block(c, h)
			c.w.Run(c.w.now + time.Second)
			c.start(g, c.hosts[1].n)
		},
	} {
		t.Run(want, func(t *testing.T) {
			w := vmWorld(t, "", 10*time.Second) // after keepone's first comparison with the blocklist, which would undo the harm
			harm(w.cloud, w.cloud.hosts[2], w.cloud.vms[4])
			wantBroken(t, w, want)
		})
	}
}

func TestNoticesAMissingStorageFence(t *testing.T) {
	w := vmWorld(t, "", 10*time.Second)
	w.configure(w.nodes[0], func(spec *core.Spec) { spec.Services[0].Guests.NoStorageFence = true })
	w.strike(Act{Command: "unreachable", Where: "n3"})
	w.Run(w.now + restartBound + 5*time.Second)
	wantStalled(t, w, "although it could run")
}
