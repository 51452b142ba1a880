package frontend

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/requests/requeststest"
)

// LCM states for which package oned has no name.
const lcmBoot, lcmMigrate, lcmMigrateFailure = 2, 4, 38

// evacuate does the holder's part of a drain of n3.
func evacuate(ctx context.Context, s *Server, limit time.Duration) (opennebula.GuestsMoved, error) {
	return s.moveGuestsHere(ctx, "root", guestOrder{Service: "one", Node: "n3", For: limit}, requeststest.Silently)
}

func newEvacuation(s *Server) *evacuation {
	record := s.evacuations.take(evacuationKey{"one", "n3"}, time.Now())
	return &evacuation{server: s, client: must(s.frontEnd("one")), service: "one", node: "n3", evacuationRecord: record}
}

// TestVMsThatNeedANode: a reboot follows the drain, and would break each of them. OpenNebula's lists of hosts and VMs
// are read one after the other, so they may disagree.
func TestVMsThatNeedANode(t *testing.T) {
	for name, c := range map[string]struct {
		vm            onedVM
		counted       bool // the host's list has it, although it is elsewhere
		needs, moving bool
	}{
		"it runs there":                {vm: onedVM{host: 3, lcm: oned.LCMRunning}, needs: true},
		"it has just started there":    {vm: onedVM{host: 3, lcm: oned.LCMRunning, uncounted: true}, needs: true},
		"it runs elsewhere":            {vm: onedVM{host: 2, lcm: oned.LCMRunning}},
		"it has left":                  {vm: onedVM{host: 2, before: 3, lcm: oned.LCMRunning}},
		"the host still counts it":     {vm: onedVM{host: 2, before: 1, lcm: lcmMigrate}, counted: true, needs: true, moving: true},
		"its files are being copied":   {vm: onedVM{host: 2, before: 3, lcm: lcmMigrate}, needs: true, moving: true},
		"it is arriving":               {vm: onedVM{host: 3, before: 2, lcm: lcmMigrate, uncounted: true}, needs: true, moving: true},
		"its migration has failed":     {vm: onedVM{host: 2, before: 3, lcm: lcmMigrateFailure}, needs: true},
		"it moves between other hosts": {vm: onedVM{host: 2, before: 1, lcm: lcmMigrate}},
		"it has had no earlier host":   {vm: onedVM{host: 2, lcm: lcmMigrate}},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			c.vm.id, c.vm.state = 1, oned.StateActive
			cloud.vms = []*onedVM{&c.vm}
			if c.counted {
				cloud.host(3).counting = []int{1}
			}
			guests := must(newEvacuation(s).listGuests(t.Context()))
			if (len(guests) == 1) != c.needs || (c.needs && guests[0].moving != c.moving) {
				t.Errorf("%+v", guests)
			}
		})
	}
}

// TestEvacuationStopsAtAFailure: a node must not count as empty because OpenNebula could not be read.
func TestEvacuationStopsAtAFailure(t *testing.T) {
	prepare := func(t *testing.T) (*Server, *fakeOned) {
		s, _, cloud := newCloud(t, "")
		cloud.add(2, lcmMigrate)
		return s, cloud
	}
	breakEachStep(t, func(t *testing.T) (*Server, *fakeOned, func() error) {
		s, cloud := prepare(t)
		return s, cloud, func() error {
			_, err := evacuate(t.Context(), s, time.Minute)
			return err
		}
	})
	breakEachStep(t, func(t *testing.T) (*Server, *fakeOned, func() error) {
		s, cloud := prepare(t)
		return s, cloud, func() error {
			_, err := s.countGuestsHere(t.Context(), "root", guestOrder{Service: "one", Node: "n3"}, nil)
			return err
		}
	})
}

// TestDrainLeavesTheHostAlone: a mark on a host that an operator has disabled would make the undrain enable it.
func TestDrainLeavesTheHostAlone(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*onedHost)
		fails  string
	}{
		"it is disabled":               {change: func(h *onedHost) { h.state = oned.HostDisabled }},
		"it is offline":                {change: func(h *onedHost) { h.state = oned.HostOffline }},
		"the node is not a host":       {change: func(h *onedHost) { h.name = "kvm9" }},
		"OpenNebula does not reach it": {func(h *onedHost) { h.state = oned.HostError }, "can't be migrated"},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			c.change(cloud.host(3))
			_, err := evacuate(t.Context(), s, time.Minute)
			if orders := cloud.taken(); orders != nil || !errorContains(err, c.fails) {
				t.Errorf("did %q, %v", orders, err)
			}
		})
	}
}

func TestDrainOfANodeThatIsNotAHostCountsNoVMs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.host(3).name = "kvm9"
		steps := watchSteps(s, cloud)
		text := s.countGuests(t.Context(), root, "n3")()
		if text != "" || steps.take("one.vmpool.info") > 0 {
			t.Errorf("it has read the VMs, or says %q", text)
		}
	})
}

// TestCountOfSeveralFrontEnds: one that does not respond makes the sum worthless, whichever responds first.
func TestCountOfSeveralFrontEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cloud.add(3, oned.LCMRunning)
		if text := s.countGuests(t.Context(), root, "n3")(); !strings.Contains(text, "still runs 1 virtual machine there") {
			t.Errorf("one front-end: %q", text)
		}
		cluster.Has.Spec.Services[1].Probes = cluster.Has.Spec.Services[0].Probes
		cloud.change(func() { cloud.takes = time.Second })
		client := s.FrontEnds.Client
		s.FrontEnds.Client = func(spec core.ServiceSpec, login core.ProbeSpec) (*oned.Client, error) {
			if spec.Name == "other" {
				return nil, errBroken
			}
			return client(spec, login)
		}
		if text := s.countGuests(t.Context(), root, "n3")(); !strings.Contains(text, "has not reported") {
			t.Errorf("the second one fails: %q", text)
		}
	})
}

func TestDrainIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, _ := newCloud(t, "")
		_, err := s.moveGuests(t.Context(), root, opennebula.Guests{Node: "n9"}, requeststest.Ignore)
		if !errorContains(err, "is not a member") {
			t.Errorf("an unknown node: %v", err)
		}
		cluster.setPhase(core.PhaseStarting)
		_, err = s.moveGuests(t.Context(), root, opennebula.Guests{Node: "n3"}, requeststest.Ignore)
		if !errorContains(err, "no service with an opennebula probe runs now") {
			t.Errorf("while the front-end starts: %v", err)
		}
	})
}

// TestDrainFollowsTheFrontEnd: the request is repeated only if it has failed because the front-end was away.
func TestDrainFollowsTheFrontEnd(t *testing.T) {
	const limit = time.Minute
	away := func(_ *Server, c *clouded, _ *fakeOned) { c.setPhase(core.PhaseStarting) }
	moves := func(_ *Server, c *clouded, _ *fakeOned) { time.AfterFunc(time.Second/2, func() { c.moveTo("n1") }) }
	for name, c := range map[string]struct {
		change   func(*Server, *clouded, *fakeOned)
		patience time.Duration
		fails    string
		takes    time.Duration // at most
	}{
		"it comes back": {func(s *Server, c *clouded, o *fakeOned) {
			away(s, c, o)
			time.AfterFunc(11*time.Second, func() { c.setPhase(core.PhaseRunning) })
		}, time.Hour, "", limit},
		"it fails over during the request": {func(s *Server, c *clouded, o *fakeOned) {
			intercept(s, o, func(string) error {
				if s.runningFrontEnds()["one"] == "n1" {
					return nil
				}
				c.moveTo("n1")
				return errBroken
			})
		}, time.Hour, "", limit},
		"it stays away":                  {away, 5 * limit, "one is not running", limit + guestsEvery},
		"the caller stops waiting":       {away, time.Second, context.DeadlineExceeded.Error(), time.Second},
		"it moves after the work":        {moves, time.Hour, "", limit},
		"it moves, and the caller stops": {moves, time.Second, "was interrupted", 2 * time.Second},
		"it stays, and fails":            {func(s *Server, _ *clouded, o *fakeOned) { watchSteps(s, o).fail("client") }, time.Hour, errBroken.Error(), 0},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newCloud(t, "")
			cloud.add(3, oned.LCMRunning)
			c.change(s, cluster, cloud)
			began := time.Now()
			moved, err := s.moveGuestsOf(within(t, c.patience), root, guestOrder{Service: "one", Node: "n3", For: limit}, requeststest.Ignore)
			if !errorContains(err, c.fails) || time.Since(began) > c.takes || (err == nil && moved.Moved != 1) {
				t.Errorf("%+v, %v after %s", moved, err, time.Since(began))
			}
		})
	}
}

// TestOutageDuringAnEvacuation: VMs count as gone only when OpenNebula says so.
func TestOutageDuringAnEvacuation(t *testing.T) {
	for name, c := range map[string]struct {
		outage time.Duration
		fails  string
	}{
		"a short one": {outage: reachTimeout / 2},
		"a long one":  {2 * reachTimeout, errBroken.Error()},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			cloud.add(3, oned.LCMRunning)
			steps := watchSteps(s, cloud)
			time.AfterFunc(time.Second, func() { steps.fail("one.hostpool.info") })
			time.AfterFunc(c.outage+time.Second, func() { steps.fail() })
			began := time.Now()
			_, err := evacuate(t.Context(), s, time.Hour)
			if !errorContains(err, c.fails) || time.Since(began) < min(c.outage, reachTimeout) {
				t.Errorf("%v after %s", err, time.Since(began))
			}
		})
	}
}

func TestInterruptedEvacuationSaysThatVMsStillMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.add(3, oned.LCMRunning)
		_, err := evacuate(within(t, time.Second), s, time.Hour)
		if !errorContains(err, "OpenNebula continues to migrate") || !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

// TestEvacuationWaitsWhileVMsMove: it gives up stuckGuests after the last progress, and not before its own start.
func TestEvacuationWaitsWhileVMsMove(t *testing.T) {
	const progressAt = 3 * time.Minute
	for name, c := range map[string]struct {
		change func(*Server, *fakeOned)
		takes  time.Duration
	}{
		"nothing moves": {func(*Server, *fakeOned) {}, stuckGuests},
		"one VM leaves": {func(_ *Server, o *fakeOned) {
			vm := o.add(3, lcmBoot)
			vm.at, vm.then = time.Now().Add(progressAt), func() { vm.state = oned.StatePoweroff }
		}, progressAt + stuckGuests},
		"a migration runs, and then fails": {func(_ *Server, o *fakeOned) {
			vm := o.add(3, lcmMigrate)
			vm.at, vm.then = time.Now().Add(progressAt), func() { vm.lcm = lcmMigrateFailure }
		}, progressAt + stuckGuests},
		"the operator repeats a drain that was stuck": {func(s *Server, _ *fakeOned) {
			earlier := newEvacuation(s).evacuationRecord
			earlier.progress = time.Now().Add(-time.Hour)
			s.evacuations.keep(evacuationKey{"one", "n3"}, earlier, time.Now())
		}, stuckGuests},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			cloud.takes = 5 * time.Second // so that there are few rounds
			cloud.add(3, lcmBoot)
			c.change(s, cloud)
			began := time.Now()
			must(evacuate(t.Context(), s, time.Hour))
			if took := time.Since(began); took < c.takes-time.Minute || took > c.takes+2*time.Minute {
				t.Errorf("it took %s, want about %s", took, c.takes)
			}
		})
	}
}

// TestWhichVMsAreRescheduled: OpenNebula accepts the order only for a running VM, and a refused one is not repeated in
// each round.
func TestWhichVMsAreRescheduled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		log := captureLog(s)
		cloud.host(3).state = oned.HostDisabled
		cloud.add(3, lcmBoot)
		cloud.add(3, oned.LCMRunning).pinned = "no capacity"
		cloud.add(3, oned.LCMRunning).lock = oned.LockUse
		must(evacuate(t.Context(), s, 70*time.Second))
		expect(t, cloud.taken(), nil, "vm.action resched 2", "vm.action resched 3", "vm.action resched 3")
		if log.warnings() != 2 {
			t.Errorf("%d warnings for two refusals", log.warnings())
		}
	})
}

// TestLockedVMIsTriedOnce: only OpenNebula decides whether a lock refuses the order.
func TestLockedVMIsTriedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.host(3).state = oned.HostDisabled
		cloud.add(3, oned.LCMRunning).lock = oned.LockAdmin
		must(evacuate(t.Context(), s, time.Hour))
		expect(t, cloud.taken(), nil, "vm.action resched 1")
	})
}

// TestWhyAVMIsStuck: a reason makes a roll give up, so a VM that may still move has none.
func TestWhyAVMIsStuck(t *testing.T) {
	for name, c := range map[string]struct {
		vm       onedVM
		failing  string // at the start of the evacuation
		thenFail string
		want     string
	}{
		"locked after the order":      {vm: onedVM{lcm: oned.LCMRunning, lock: oned.LockUse, resched: true, pinned: "no capacity"}},
		"locked during its migration": {vm: onedVM{lcm: lcmMigrate, lock: oned.LockUse}},
		"failed without a message":    {vm: onedVM{lcm: lcmMigrateFailure}, want: "does not migrate a VM in state PROLOG_MIGRATE_FAILURE"},
		"an error of unknown age":     {vm: onedVM{lcm: oned.LCMRunning, failure: "a snapshot has failed"}, failing: "one.vm.info"},
		"its details can't be read":   {vm: onedVM{lcm: oned.LCMRunning}, thenFail: "one.vm.info", want: errBroken.Error()},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			c.vm.id, c.vm.state, c.vm.host = 1, oned.StateActive, 3
			cloud.vms = []*onedVM{&c.vm}
			e, steps := newEvacuation(s), watchSteps(s, cloud)
			guests := must(e.listGuests(t.Context()))
			steps.fail(c.failing)
			e.noteOldMessage(t.Context(), 1)
			steps.fail(c.thenFail)
			if got := e.whyStuck(t.Context(), guests[0]); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

func TestRemovedMessageDoesNotHideAStuckVM(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		vm := cloud.add(3, oned.LCMRunning)
		vm.failure = "a snapshot has failed"
		e := newEvacuation(s)
		e.noteOldMessage(t.Context(), vm.id)
		cloud.change(func() { vm.failure = "" })
		time.Sleep(stuckGuests + time.Second)
		if got := e.whyStuck(t.Context(), must(e.listGuests(t.Context()))[0]); !strings.Contains(got, "scheduler has not moved it") {
			t.Errorf("%q", got)
		}
	})
}

func TestEachMigrationGetsItsOwnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newCloud(t, "")
		e := newEvacuation(s)
		resting, moving := guest{VM: oned.VM{ID: 1}}, guest{VM: oned.VM{ID: 1}, moving: true}
		for _, seen := range []guest{moving, resting} {
			e.noteMigrations([]guest{seen}, time.Now())
			time.Sleep(stuckGuests)
		}
		e.noteMigrations([]guest{moving}, time.Now())
		if got := e.whyStuck(t.Context(), moving); got != "" {
			t.Errorf("the second migration: %q", got)
		}
	})
}

func TestProgressNamesFiveVMs(t *testing.T) {
	one := guest{VM: oned.VM{Name: "web", State: oned.StateActive, LCM: oned.LCMRunning}}
	five := strings.Join(slices.Repeat([]string{"web (RUNNING)"}, 5), ", ")
	for count, want := range map[int]string{5: five, 7: five + ", and 2 more"} {
		if got := guestNames(slices.Repeat([]guest{one}, count)); got != want {
			t.Errorf("%d VMs: %q", count, got)
		}
	}
}

func TestFailedUndrainLeavesTheHostDisabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newRebooted(t)
		text := m.remark(t.Context(), root, op.Request{Kind: core.RequestUndrain, Node: "n3"})(errBroken)
		if orders := m.cloud.taken(); text != "" || orders != nil {
			t.Errorf("did %q, and says %q", orders, text)
		}
	})
}
