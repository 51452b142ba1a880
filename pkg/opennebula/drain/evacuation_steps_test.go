package drain

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// evacuate does the holder's part of a drain of n3.
func evacuate(ctx context.Context, s *Server, limit time.Duration) (opennebula.VMsMoved, error) {
	return s.moveVMsHere(ctx, "root", vmOrder{Service: "one", Node: "n3", For: limit}, requeststest.Silently)
}

func newEvacuation(s *Server) *evacuation {
	record := s.evacuations.take(evacuationKey{"one", "n3"}, time.Now())
	return &evacuation{server: s, client: accesstest.Must(s.Client("one")), service: "one", node: "n3", evacuationRecord: record}
}

// TestVMsThatNeedANode: a reboot follows the drain, and would break each of them. OpenNebula's lists of hosts and VMs
// are read one after the other, so they may disagree.
func TestVMsThatNeedANode(t *testing.T) {
	for name, c := range map[string]struct {
		hosts         []int // of its history
		lcm           int
		counted       bool // the host's list has it, although it is elsewhere
		uncounted     bool
		needs, moving bool
	}{
		"it runs there":                {hosts: []int{3}, lcm: oned.LCMRunning, needs: true},
		"it has just started there":    {hosts: []int{3}, lcm: oned.LCMRunning, uncounted: true, needs: true},
		"it runs elsewhere":            {hosts: []int{2}, lcm: oned.LCMRunning},
		"it has left":                  {hosts: []int{3, 2}, lcm: oned.LCMRunning},
		"the host still counts it":     {hosts: []int{1, 2}, lcm: onedtest.LCMMigrate, counted: true, needs: true, moving: true},
		"its files are being copied":   {hosts: []int{3, 2}, lcm: onedtest.LCMMigrate, needs: true, moving: true},
		"it is arriving":               {hosts: []int{2, 3}, lcm: onedtest.LCMMigrate, uncounted: true, needs: true, moving: true},
		"its migration has failed":     {hosts: []int{3, 2}, lcm: onedtest.LCMMigrateFailure, needs: true},
		"it moves between other hosts": {hosts: []int{1, 2}, lcm: onedtest.LCMMigrate},
		"it has had no earlier host":   {hosts: []int{2}, lcm: onedtest.LCMMigrate},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			vm := cloud.Add(3, c.lcm)
			cloud.Put(vm, c.lcm, c.hosts...)
			vm.IsUncounted = c.uncounted
			if c.counted {
				cloud.Host(3).AlsoCounts = []int{1}
			}
			leaving := accesstest.Must(newEvacuation(s).listVMs(t.Context()))
			if (len(leaving) == 1) != c.needs || (c.needs && leaving[0].moving != c.moving) {
				t.Errorf("%+v", leaving)
			}
		})
	}
}

// TestEvacuationStopsAtAFailure: a node must not count as empty because OpenNebula could not be read.
func TestEvacuationStopsAtAFailure(t *testing.T) {
	prepare := func(t *testing.T) (*Server, *accesstest.Oned) {
		s, _, cloud := newCloud(t, "")
		cloud.Add(2, onedtest.LCMMigrate)
		return s, cloud
	}
	accesstest.BreakEachStep(t, func(t *testing.T) (*access.Daemon, *accesstest.Oned, func() error) {
		s, cloud := prepare(t)
		return s.Daemon, cloud, func() error {
			_, err := evacuate(t.Context(), s, time.Minute)
			return err
		}
	})
	accesstest.BreakEachStep(t, func(t *testing.T) (*access.Daemon, *accesstest.Oned, func() error) {
		s, cloud := prepare(t)
		return s.Daemon, cloud, func() error {
			_, err := s.countVMsHere(t.Context(), "root", vmOrder{Service: "one", Node: "n3"}, nil)
			return err
		}
	})
}

// TestDrainLeavesTheHostAlone: a mark on a host that an operator has disabled would make the undrain enable it.
func TestDrainLeavesTheHostAlone(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*accesstest.Host)
		fails  string
	}{
		"it is disabled":               {change: func(h *accesstest.Host) { h.State = oned.HostDisabled }},
		"it is offline":                {change: func(h *accesstest.Host) { h.State = oned.HostOffline }},
		"the node is not a host":       {change: func(h *accesstest.Host) { h.Name = "kvm9" }},
		"OpenNebula does not reach it": {func(h *accesstest.Host) { h.State = oned.HostError }, "can't be migrated"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			c.change(cloud.Host(3))
			_, err := evacuate(t.Context(), s, time.Minute)
			if orders := cloud.Taken(); orders != nil || !accesstest.ErrorContains(err, c.fails) {
				t.Errorf("did %q, %v", orders, err)
			}
		})
	}
}

func TestDrainOfANodeThatIsNotAHostCountsNoVMs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.Host(3).Name = "kvm9"
		steps := accesstest.WatchSteps(s.Daemon, cloud)
		text := s.countVMs(t.Context(), accesstest.Root, "n3")()
		if text != "" || steps.Take("one.vmpool.info") > 0 {
			t.Errorf("it has read the VMs, or says %q", text)
		}
	})
}

// TestCountOfSeveralFrontEnds: one that does not respond makes the sum worthless, whichever responds first.
func TestCountOfSeveralFrontEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cloud.Add(3, oned.LCMRunning)
		if text := s.countVMs(t.Context(), accesstest.Root, "n3")(); !strings.Contains(text, "still runs 1 virtual machine there") {
			t.Errorf("one front-end: %q", text)
		}
		cluster.Has.Spec.Services[1].Probes = cluster.Has.Spec.Services[0].Probes
		cloud.Change(func() { cloud.Takes = time.Second })
		client := s.FrontEnds.Client
		s.FrontEnds.Client = func(spec core.ServiceSpec, login core.ProbeSpec) (*oned.Client, error) {
			if spec.Name == "other" {
				return nil, accesstest.ErrBroken
			}
			return client(spec, login)
		}
		if text := s.countVMs(t.Context(), accesstest.Root, "n3")(); !strings.Contains(text, "has not reported") {
			t.Errorf("the second one fails: %q", text)
		}
	})
}

func TestDrainIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, _ := newCloud(t, "")
		_, err := s.moveVMs(t.Context(), accesstest.Root, opennebula.MoveRequest{Node: "n9"}, requeststest.Ignore)
		if !accesstest.ErrorContains(err, "is not a member") {
			t.Errorf("an unknown node: %v", err)
		}
		cluster.SetPhase(core.PhaseStarting)
		_, err = s.moveVMs(t.Context(), accesstest.Root, opennebula.MoveRequest{Node: "n3"}, requeststest.Ignore)
		if !accesstest.ErrorContains(err, "no service with an opennebula probe runs now") {
			t.Errorf("while the front-end starts: %v", err)
		}
	})
}

// TestDrainFollowsTheFrontEnd: the request is repeated only if it has failed because the front-end was away.
func TestDrainFollowsTheFrontEnd(t *testing.T) {
	const limit = time.Minute
	away := func(_ *Server, c *accesstest.Cluster, _ *accesstest.Oned) { c.SetPhase(core.PhaseStarting) }
	moves := func(_ *Server, c *accesstest.Cluster, _ *accesstest.Oned) {
		time.AfterFunc(time.Second/2, func() { c.MoveTo("n1") })
	}
	for name, c := range map[string]struct {
		change   func(*Server, *accesstest.Cluster, *accesstest.Oned)
		patience time.Duration
		fails    string
		takes    time.Duration // at most
	}{
		"it comes back": {func(s *Server, c *accesstest.Cluster, o *accesstest.Oned) {
			away(s, c, o)
			time.AfterFunc(11*time.Second, func() { c.SetPhase(core.PhaseRunning) })
		}, time.Hour, "", limit},
		"it fails over during the request": {func(s *Server, c *accesstest.Cluster, o *accesstest.Oned) {
			accesstest.Intercept(s.Daemon, o, func(string) error {
				if s.RunningFrontEnds()["one"] == "n1" {
					return nil
				}
				c.MoveTo("n1")
				return accesstest.ErrBroken
			})
		}, time.Hour, "", limit},
		"it stays away":                  {away, 5 * limit, "one is not running", limit + vmsEvery},
		"the caller stops waiting":       {away, time.Second, context.DeadlineExceeded.Error(), time.Second},
		"it moves after the work":        {moves, time.Hour, "", limit},
		"it moves, and the caller stops": {moves, time.Second, "was interrupted", 2 * time.Second},
		"it stays, and fails": {func(s *Server, _ *accesstest.Cluster, o *accesstest.Oned) {
			accesstest.WatchSteps(s.Daemon, o).Fail("client")
		}, time.Hour, accesstest.ErrBroken.Error(), 0},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newCloud(t, "")
			cloud.Add(3, oned.LCMRunning)
			c.change(s, cluster, cloud)
			began := time.Now()
			order := vmOrder{Service: "one", Node: "n3", For: limit}
			moved, err := askEachHolder[opennebula.VMsMoved](accesstest.Within(t, c.patience), s, accesstest.Root, "one", limit, workMoveVMs, order, requeststest.Ignore)
			if !accesstest.ErrorContains(err, c.fails) || time.Since(began) > c.takes || (err == nil && moved.Moved != 1) {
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
		"a long one":  {2 * reachTimeout, accesstest.ErrBroken.Error()},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			cloud.Add(3, oned.LCMRunning)
			steps := accesstest.WatchSteps(s.Daemon, cloud)
			time.AfterFunc(time.Second, func() { steps.Fail("one.hostpool.info") })
			time.AfterFunc(c.outage+time.Second, func() { steps.Fail() })
			began := time.Now()
			_, err := evacuate(t.Context(), s, time.Hour)
			if !accesstest.ErrorContains(err, c.fails) || time.Since(began) < min(c.outage, reachTimeout) {
				t.Errorf("%v after %s", err, time.Since(began))
			}
		})
	}
}

func TestInterruptedEvacuationSaysThatVMsStillMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.Add(3, oned.LCMRunning)
		_, err := evacuate(accesstest.Within(t, time.Second), s, time.Hour)
		if !accesstest.ErrorContains(err, "OpenNebula continues to migrate") || !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

// TestEvacuationWaitsWhileVMsMove: it gives up stuckTimeout after the last progress, and not before its own start.
func TestEvacuationWaitsWhileVMsMove(t *testing.T) {
	const progressAt = 3 * time.Minute
	for name, c := range map[string]struct {
		change func(*Server, *accesstest.Oned)
		takes  time.Duration
	}{
		"nothing moves": {func(*Server, *accesstest.Oned) {}, stuckTimeout},
		"one VM leaves": {func(_ *Server, o *accesstest.Oned) {
			vm := o.Add(3, oned.LCMBoot)
			o.After(progressAt, func() { vm.State = oned.StatePoweroff })
		}, progressAt + stuckTimeout},
		"a migration runs, and then fails": {func(_ *Server, o *accesstest.Oned) {
			vm := o.Add(3, onedtest.LCMMigrate)
			o.After(progressAt, func() { vm.LCM = onedtest.LCMMigrateFailure })
		}, progressAt + stuckTimeout},
		"the operator repeats a drain that was stuck": {func(s *Server, _ *accesstest.Oned) {
			earlier := newEvacuation(s).evacuationRecord
			earlier.progress = time.Now().Add(-time.Hour)
			s.evacuations.keep(evacuationKey{"one", "n3"}, earlier, time.Now())
		}, stuckTimeout},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			cloud.Takes = 5 * time.Second // so that there are few rounds
			cloud.Add(3, oned.LCMBoot)
			c.change(s, cloud)
			began := time.Now()
			accesstest.Must(evacuate(t.Context(), s, time.Hour))
			if took := time.Since(began); took < c.takes-time.Minute || took > c.takes+2*time.Minute {
				t.Errorf("it took %s, want about %s", took, c.takes)
			}
		})
	}
}

// TestWhichVMsAreMigrated: OpenNebula accepts the order only for a running VM, and a refused one is not repeated in
// each round.
func TestWhichVMsAreMigrated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		log := accesstest.CaptureLog(s.Daemon)
		cloud.Host(3).State = oned.HostDisabled
		cloud.Add(3, oned.LCMBoot)
		cloud.Add(3, oned.LCMRunning).Unplaceable = "no capacity"
		cloud.Add(3, oned.LCMRunning).Lock = oned.LockUse
		accesstest.Must(evacuate(t.Context(), s, 70*time.Second))
		accesstest.Expect(t, cloud.Taken(), nil, "vm.migrate 2 2 1 1 -1 0", "vm.migrate 3 2 1 1 -1 0", "vm.action resched 2", "vm.migrate 3 2 1 1 -1 0")
		if log.Warnings() != 3 {
			t.Errorf("%d warnings for three refusals", log.Warnings())
		}
	})
}

// TestLockedVMIsTriedOnce: only OpenNebula decides whether a lock refuses the order.
func TestLockedVMIsTriedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.Host(3).State = oned.HostDisabled
		cloud.Add(3, oned.LCMRunning).Lock = oned.LockAdmin
		accesstest.Must(evacuate(t.Context(), s, time.Hour))
		accesstest.Expect(t, cloud.Taken(), nil, "vm.migrate 1 2 1 1 -1 0")
	})
}

// TestWhyAVMIsStuck: a reason makes a roll give up, so a VM that may still move has none.
func TestWhyAVMIsStuck(t *testing.T) {
	for name, c := range map[string]struct {
		vm       oned.Details
		failing  string // at the start of the evacuation
		thenFail string
		want     string
	}{
		"locked after the order":      {vm: oned.Details{LCM: oned.LCMRunning, Lock: oned.LockUse, Resched: true}},
		"locked during its migration": {vm: oned.Details{LCM: onedtest.LCMMigrate, Lock: oned.LockUse}},
		"failed without a message":    {vm: oned.Details{LCM: onedtest.LCMMigrateFailure}, want: "does not migrate a VM in state PROLOG_MIGRATE_FAILURE"},
		"an error of unknown age":     {vm: oned.Details{LCM: oned.LCMRunning, Message: "a snapshot has failed"}, failing: "one.vm.info"},
		"its details can't be read":   {vm: oned.Details{LCM: oned.LCMRunning}, thenFail: "one.vm.info", want: accesstest.ErrBroken.Error()},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			vm := cloud.Add(3, c.vm.LCM)
			vm.Lock, vm.Resched, vm.Message, vm.Unplaceable = c.vm.Lock, c.vm.Resched, c.vm.Message, "no capacity"
			e, steps := newEvacuation(s), accesstest.WatchSteps(s.Daemon, cloud)
			leaving := accesstest.Must(e.listVMs(t.Context()))
			steps.Fail(c.failing)
			e.noteOldMessage(t.Context(), 1)
			steps.Fail(c.thenFail)
			if got := e.whyStuck(t.Context(), leaving[0]); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

func TestRemovedMessageDoesNotHideAStuckVM(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		vm := cloud.Add(3, oned.LCMRunning)
		vm.Message = "a snapshot has failed"
		e := newEvacuation(s)
		e.live[vm.ID] = liveImpossible
		e.noteOldMessage(t.Context(), vm.ID)
		cloud.Change(func() { vm.Message = "" })
		time.Sleep(stuckTimeout + time.Second)
		if got := e.whyStuck(t.Context(), accesstest.Must(e.listVMs(t.Context()))[0]); !strings.Contains(got, "scheduler has not moved it") {
			t.Errorf("%q", got)
		}
	})
}

func TestEachMigrationGetsItsOwnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newCloud(t, "")
		e := newEvacuation(s)
		resting, moving := leavingVM{VM: oned.VM{ID: 1}}, leavingVM{VM: oned.VM{ID: 1}, moving: true}
		for _, seen := range []leavingVM{moving, resting} {
			e.noteMigrations([]leavingVM{seen}, time.Now())
			time.Sleep(stuckTimeout)
		}
		e.noteMigrations([]leavingVM{moving}, time.Now())
		if got := e.whyStuck(t.Context(), moving); got != "" {
			t.Errorf("the second migration: %q", got)
		}
	})
}

func TestProgressNamesFiveVMs(t *testing.T) {
	one := leavingVM{VM: oned.VM{Name: "web", State: oned.StateActive, LCM: oned.LCMRunning}}
	five := strings.Join(slices.Repeat([]string{"web (RUNNING)"}, 5), ", ")
	for count, want := range map[int]string{5: five, 7: five + ", and 2 more"} {
		if got := vmNames(slices.Repeat([]leavingVM{one}, count)); got != want {
			t.Errorf("%d VMs: %q", count, got)
		}
	}
}

func TestFailedUndrainLeavesTheHostDisabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newRebooted(t)
		text := m.remark(t.Context(), accesstest.Root, api.Request{Kind: core.RequestUndrain, Node: "n3"})(accesstest.ErrBroken)
		if orders := m.cloud.Taken(); text != "" || orders != nil {
			t.Errorf("did %q, and says %q", orders, text)
		}
	})
}
