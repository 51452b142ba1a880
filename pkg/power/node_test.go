package power

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// site is node a of a cluster of a, b and c. The UPSes left and right feed all of them. b and c have only outlets.
type site struct {
	*requeststest.Led
	t          *testing.T
	controller *Controller
	stop       func()

	mu         sync.Mutex
	leaderless bool
	reports    map[string]nut.Reading // a UPS without one is silent
	refusing   []string               // UPSes that refuse shutdown.return
	heard      []core.NodeName
	voters     []core.NodeName
	silent     time.Duration // since the newest heartbeat of those nodes
	disk       []byte
	diskFails  bool
	deadBMCs   []core.NodeName
	rejecting  core.NodeName // it runs, and does not accept a as a member
	commandEnd time.Time     // of a roll on this node
	vms        *ownVMs       // nil: the node has no libvirt
	done       []string
}

func newSite(t *testing.T) *site {
	s := &site{Led: requeststest.NewLed(t, core.Level), t: t, reports: map[string]nut.Reading{"left": mains(100), "right": mains(100)}}
	s.voters = s.Has.NodeNames()
	s.Has.Spec.Cluster = "test"
	s.Has.Spec.Timing.Heartbeat = 200 * time.Millisecond
	s.Has.Spec.Power = &core.PowerSpec{UPSes: []core.UPSSpec{{Name: "left", User: "u"}, {Name: "right", User: "u"}}, LowBelow: 25, StartAbove: 50}
	return s
}

// change changes the site while its daemon runs.
func (s *site) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *site) Leader() (leader core.NodeName) {
	s.change(func() {
		if !s.leaderless {
			leader = "a"
		}
	})
	return leader
}

func (s *site) note(what string) { s.change(func() { s.done = append(s.done, what) }) }

func (s *site) ShutDown(context.Context, bool) error {
	s.note("off")
	return nil
}

func (s *site) Keep(text []byte) (err error) {
	s.change(func() {
		if s.diskFails {
			err = errors.New("the disk is full")
			return
		}
		s.disk = text
	})
	return err
}

func (s *site) Kept() (text []byte) {
	s.change(func() { text = s.disk })
	return text
}

func (s *site) Read(_ context.Context, ups core.UPSSpec) (values nut.Reading, err error) {
	responds := false
	s.change(func() { values, responds = s.reports[ups.Name] })
	if !responds {
		return values, errSilent
	}
	return values, nil
}

func (s *site) CutAndReturn(ctx context.Context, ups core.UPSSpec) error {
	if _, err := s.Read(ctx, ups); err != nil || slices.Contains(s.refusing, ups.Name) {
		return errors.New("refused")
	}
	s.note("cut " + ups.Name)
	return nil
}

func (s *site) view(state core.State) core.View {
	v := core.View{Settled: true, Self: "a", Voters: s.voters, Nodes: map[core.NodeName]core.NodeView{}}
	for name, node := range state.Nodes {
		v.Nodes[name] = core.NodeView{Live: core.LiveDown, Silent: time.Hour}
		s.change(func() {
			if name == "a" || slices.Contains(s.heard, name) {
				v.Nodes[name] = core.NodeView{Live: core.LiveOnline, BootID: node.BootID, Silent: s.silent, Report: &core.Report{}}
			}
		})
	}
	return v
}

// start starts the daemon of a in a boot. It does not lead.
func (s *site) start(boot core.BootID) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	server := &requests.Server{Node: "a", Cluster: s, Log: slog.New(slog.DiscardHandler)}
	server.Go = func(f func(context.Context)) { running.Go(func() { f(ctx) }) }
	shared := &step.Daemon{Server: server, Boot: boot, Leads: func() bool { return false }, View: s.view}
	s.controller = NewController(shared, Parts{
		Machine: s, UPSes: s, IsRejectedBy: s.isRejectedBy,
		RunsCommand: func() bool { return time.Now().Before(s.commandEnd) },
		Hypervisor:  func(context.Context, ...string) ([]byte, error) { return nil, exec.ErrNotFound },
		PowerOn: func(_ context.Context, node core.NodeName, _ []core.NodeSpec) error {
			s.note("on " + string(node))
			if slices.Contains(s.deadBMCs, node) {
				return errors.New("its BMC does not respond")
			}
			return nil
		},
		PowerOnAfterShutdown: func(_ context.Context, node core.NodeName, _ []core.NodeSpec) (bool, error) {
			s.note("cycle " + string(node))
			if slices.Contains(s.deadBMCs, node) {
				return true, errors.New("an outlet does not respond")
			}
			return true, nil
		},
	})
	if s.vms != nil {
		s.controller.Hypervisor = s.vms.run
	}
	server.Go(s.controller.Wake)
	s.stop = func() {
		cancel()
		running.Wait()
	}
	s.t.Cleanup(s.stop)
}

// restart starts another daemon, which has no leader.
func (s *site) restart(boot core.BootID) {
	s.stop()
	s.leaderless = true
	s.done = nil
	s.start(boot)
}

func (s *site) put(row plan.Power) {
	state := s.State()
	command, err := plan.PowerTable.Put(&state, plan.Key, row)
	if err != nil {
		s.t.Fatal(err)
	}
	s.Apply(command)
}

func (s *site) row() plan.Power {
	state := s.State()
	return plan.CurrentPower(&state)
}

func (s *site) report(left, right nut.Reading) {
	s.change(func() {
		s.reports = map[string]nut.Reading{"left": left, "right": right}
		for name, values := range s.reports {
			if values == silence {
				delete(s.reports, name)
			}
		}
	})
}

func (s *site) loseLeader() { s.change(func() { s.leaderless = true }) }

// after lets some time pass, and fails the test unless the node has done exactly that meanwhile, in any order and number.
func (s *site) after(d time.Duration, want ...string) {
	s.t.Helper()
	time.Sleep(d + 10*time.Millisecond) // not at the instant of a poll
	synctest.Wait()
	var done []string
	s.change(func() { done, s.done = s.done, nil })
	slices.Sort(want)
	if got := slices.Compact(slices.Sorted(slices.Values(done))); !slices.Equal(got, want) {
		s.t.Fatalf("within %s the node has done %q, want %q", d, got, want)
	}
}

func lastStep(by string, last ...core.NodeName) plan.Power {
	off := map[core.NodeName]core.BootID{"a": "a1", "b": "b1", "c": "c1"}
	return plan.Power{Order: &plan.Shutdown{By: by, Step: plan.StepOff, Off: off, Last: last}}
}

// running returns a site whose daemon has been following a leader.
func running(t *testing.T, prepare ...func(*site)) *site {
	s := newSite(t)
	for _, do := range prepare {
		do(s)
	}
	s.start("a1")
	s.after(10 * time.Second)
	return s
}

func TestLastNodeGoesOffOnlyIfANodeWillBoot(t *testing.T) {
	low, off := lowBattery(10), nut.Reading{Off: true, Charge: 100}
	feedsB := func(s *site) { s.Has.Spec.Power.UPSes[1].Nodes = []core.NodeName{"b"} }
	for name, c := range map[string]struct {
		left, right nut.Reading
		prepare     func(*site)
		want        []string
	}{
		"both are low":                   {low, low, nil, []string{"cut left", "cut right", "off"}},
		"one has mains again":            {mains(10), low, nil, nil},
		"upsmon is about to cut":         {withFSD(mains(10)), low, nil, []string{"cut left", "cut right", "off"}},
		"one has its outlets off":        {off, low, nil, []string{"cut right", "off"}},
		"one is silent":                  {silence, low, nil, []string{"cut right"}},
		"one refuses":                    {low, low, func(s *site) { s.refusing = []string{"left"} }, []string{"cut right"}},
		"that of another node refuses":   {low, low, func(s *site) { feedsB(s); s.refusing = []string{"right"} }, []string{"cut left", "off"}},
		"that of another node is low":    {low, low, feedsB, []string{"cut left", "cut right", "off"}},
		"that of another node is fine":   {low, mains(100), feedsB, []string{"cut left", "off"}},
		"the operator has given no user": {low, low, func(s *site) { s.Has.Spec.Power.UPSes = []core.UPSSpec{{Name: "left"}} }, []string{"off"}},
		"this node has no UPS":           {low, low, func(s *site) { feedsB(s); s.Has.Spec.Power.UPSes = s.Has.Spec.Power.UPSes[1:] }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t, func(s *site) {
					if c.prepare != nil {
						c.prepare(s)
					}
				})
				s.report(c.left, c.right)
				s.put(lastStep("", "a"))
				s.after(5*time.Second, c.want...)
				if _, isListed := s.row().Order.Off["a"]; isListed != slices.Contains(c.want, "off") {
					t.Errorf("the start waits for the boot of this node: %t", isListed)
				}
			})
		})
	}
}

func TestPowerOffWaitsForTheCommandOfARoll(t *testing.T) {
	for _, remaining := range []time.Duration{20 * time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			s := running(t, func(s *site) { s.commandEnd = time.Now().Add(10*time.Second + remaining) })
			s.report(lowBattery(10), lowBattery(10))
			s.put(lastStep("", "a"))
			s.after(min(remaining, commandTimeout) - time.Second)
			s.after(5*time.Second, "cut left", "cut right", "off")
		})
	}
}

// The operator's request can't be committed, because the other nodes have gone off.
func TestPowerOnKeepsTheLastNodeOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t, func(s *site) { s.heard = []core.NodeName{"b"} })
		s.put(lastStep("root", "b", "a"))
		s.after(5 * time.Second)
		s.loseLeader()
		if _, err := s.controller.powerOn(t.Context(), requests.Caller{Name: "root"}, struct{}{}, nil); err != nil {
			t.Fatal(err)
		}
		s.after(2*followTimeout, "on b", "cycle c", "on c")
	})
}

func TestNodeStaysOnIfTheStartBeginsWhileItsVMsStop(t *testing.T) {
	for name, by := range map[string]string{"low battery": "", "keepone power off": "root"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t, func(s *site) { s.vms = &ownVMs{other: "accepted"} })
				s.report(lowBattery(10), lowBattery(10))
				row := lastStep(by, "a")
				s.put(row)
				s.after(lastVMsTimeout / 2)
				row.Order.Step = plan.StepWake
				s.put(row)
				s.after(lastVMsTimeout)
				if _, isListed := s.row().Order.Off["a"]; isListed {
					t.Error("the start waits for a boot of this node")
				}
			})
		})
	}
}

func TestChangeOfATableDoesNotRepeatTheWaitForVMs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t, func(s *site) { s.vms = &ownVMs{other: "accepted"} })
		row := lastStep("root", "a")
		s.put(row)
		s.after(lastVMsTimeout / 2)
		row.Order.Notes = []string{"something else has changed"}
		s.put(row)
		s.after(lastVMsTimeout, "off")
	})
}

func TestNodesGoOffInTurn(t *testing.T) {
	for name, c := range map[string]struct {
		last       []core.NodeName
		soon, late []string
	}{
		"first":                {[]core.NodeName{"b"}, []string{"off"}, nil},
		"before the last one":  {[]core.NodeName{"a", "b"}, []string{"off"}, nil},
		"after one that hangs": {[]core.NodeName{"b", "a"}, nil, []string{"cut left", "cut right", "off"}},
		"the last one is lost": {[]core.NodeName{"b", "a", "c"}, nil, []string{"cut left", "cut right", "off"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t, func(s *site) { s.heard = []core.NodeName{"b"} })
				s.report(lowBattery(10), lowBattery(10))
				s.put(lastStep("", c.last...))
				s.after(55*time.Second, c.soon...)
				s.after(10*time.Second, c.late...)
			})
		})
	}
}

// A node that has just lost its power counts as online for another second, and will never tell the UPS.
func TestNodeDoesNotRelyOnALastNodeThatMissesHeartbeats(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*site)
		want []string
	}{
		"it is heard again": {func(s *site) { s.silent = 399 * time.Millisecond }, []string{"off"}},
		"it is lost":        {func(s *site) { s.heard = nil }, []string{"cut left", "cut right", "off"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t, func(s *site) {
					s.heard = []core.NodeName{"b"}
					s.silent = 400 * time.Millisecond
				})
				s.report(lowBattery(10), lowBattery(10))
				s.put(lastStep("", "a", "b"))
				s.after(time.Second)
				s.change(func() { c.then(s) })
				s.after(time.Second, c.want...)
			})
		})
	}
}

// The other nodes may have run for days since then.
func TestDaemonThatRestartsInTheLastStepCutsNoPower(t *testing.T) {
	for by, want := range map[string][]string{"": nil, "root": {"off"}} {
		synctest.Test(t, func(t *testing.T) {
			s := running(t, func(s *site) { s.heard = []core.NodeName{"b"} })
			s.report(lowBattery(10), lowBattery(10))
			s.put(lastStep(by, "b", "a"))
			s.after(time.Second)
			s.change(func() { s.heard = nil; s.leaderless = true })
			s.restart("a1")
			s.after(14 * time.Second)
			s.after(time.Minute, want...)
		})
	}
}

func TestOnlyTheListedBootGoesToSleep(t *testing.T) {
	for name, c := range map[string]struct {
		sleep plan.Evacuation
		want  []string
	}{
		"this boot":       {plan.Evacuation{Node: "a", Step: plan.StepOff, Boot: "a1"}, []string{"off"}},
		"an earlier boot": {plan.Evacuation{Node: "a", Step: plan.StepOff, Boot: "a0"}, nil},
		"another node":    {plan.Evacuation{Node: "b", Step: plan.StepOff, Boot: "a1"}, nil},
		"it is wanted":    {plan.Evacuation{Node: "a", Step: plan.StepWake, Boot: "a1"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t)
				s.put(plan.Power{Asleep: []plan.Evacuation{c.sleep}})
				s.after(time.Minute, c.want...)
			})
		})
	}
}

// The first State of a daemon may be old, and the mains may be back.
func TestDaemonThatHasJustStartedDoesNotGoToSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.put(plan.Power{Asleep: []plan.Evacuation{{Node: "a", Step: plan.StepOff, Boot: "a1"}}})
		s.start("a1")
		s.after(catchUpTime / 2)
		s.put(plan.Power{})
		s.after(time.Minute)
	})
}

// A new leader must not wait for the UPS again.
func TestNodeTellsTheLeaderThatItHasGivenUpAUPS(t *testing.T) {
	for name, c := range map[string]struct {
		boot  core.BootID
		right nut.Reading
		after time.Duration
	}{
		"it has booted":           {"a2", silence, withMains.silent},
		"its other UPS has mains": {"a1", mains(10), withMains.silent},
		"it has no sign of mains": {"a1", silence, withoutMains.silent},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t)
				s.stop()
				s.report(silence, c.right)
				s.put(plan.Power{Order: &plan.Shutdown{Step: plan.StepCharge}})
				s.start(c.boot)
				s.after(c.after - 10*time.Second)
				early := s.row().Order.GivenUp["left@"]
				s.after(20 * time.Second)
				if late := s.row().Order.GivenUp["left@"]; early != "" || late != plan.DoubtSilent {
					t.Errorf("before the timeout %q, after it %q", early, late)
				}
			})
		})
	}
}

// The node has waited for the UPS alone. Its first State after the election lacks the last step of the shutdown.
func TestWaitForAUPSOutlastsTheReplayOfTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t)
		s.report(silence, silence)
		s.restart("a2")
		s.put(plan.Power{Order: &plan.Shutdown{Step: plan.StepFlag}})
		s.after(aloneTime+withMains.silent+10*time.Second, "on b", "on c")
		s.change(func() { s.leaderless = false })
		time.Sleep(catchUpTime / 2)
		s.put(plan.Power{Order: &plan.Shutdown{Step: plan.StepCharge}})
		time.Sleep(10 * time.Second)
		if doubt := s.row().Order.GivenUp["left@"]; doubt != plan.DoubtSilent {
			t.Errorf("the leader waits for the UPS again: its doubt is %q", doubt)
		}
	})
}

func TestStartAfterAnOperatorsShutdownDoesNotWaitForTheCharge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := booted(t, "root")
		s.after(10*time.Second, "on b", "on c")
	})
}

// booted returns a site whose node has shut down with the others, and has booted alone.
func booted(t *testing.T, by string) *site {
	s := running(t, func(s *site) { s.heard = []core.NodeName{"b"} })
	s.report(lowBattery(10), lowBattery(10))
	s.put(lastStep(by, "b"))
	s.after(time.Second, "off")
	s.change(func() { s.heard = nil })
	s.restart("a2")
	return s
}

func (s *site) ownStart() plan.LocalStart {
	var own api.Own
	s.controller.AddOwn(&own)
	if start := plan.OwnStart.Of(own.Extra); start != nil {
		return *start
	}
	return plan.LocalStart{}
}

func TestNodeThatHasBootedWaitsForTheChargeAndSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := booted(t, "")
		s.report(mains(30), mains(30))
		s.after(time.Minute)
		if got, want := s.ownStart(), (plan.LocalStart{Step: plan.StepCharge, Waits: "left@ has 30% of the 50% that a start needs", StartAbove: 50}); got != want {
			t.Errorf("it reports %+v", got)
		}
		s.report(mains(50), mains(30))
		s.after(10*time.Minute, "on b", "on c") // it can't know that they are still off, so it leaves their outlets on
		if got := s.ownStart(); got.Step != plan.StepWake || got.Waits != "waiting for b and c" {
			t.Errorf("it reports %+v", got)
		}
		s.change(func() { s.leaderless = false })
		time.Sleep(2 * time.Second)
		s.change(func() { s.done = nil })
		s.after(time.Minute)
		if got := s.ownStart(); got.Step != "" {
			t.Errorf("with a leader it reports %+v", got)
		}
	})
}

func TestAttemptsEndOnlyForNodesThatWereSwitchedOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t, func(s *site) { s.deadBMCs = []core.NodeName{"c"} })
		s.put(lastStep("root", "a"))
		s.after(time.Second, "off")
		s.restart("a2")
		s.after(time.Hour+time.Minute, "on b", "on c")
		s.after(time.Minute, "on c")
		if got := s.ownStart().Waits; got != "its BMC does not respond" {
			t.Errorf("it waits for %q", got)
		}
	})
}

func TestNodeThatHasStayedOnCyclesOutletsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t, func(s *site) { s.heard = []core.NodeName{"c"} })
		s.put(lastStep("", "c"))
		s.after(time.Second)
		s.loseLeader()
		s.after(25*time.Second, "on b", "on c")
		s.after(20*time.Second, "cycle b", "on b", "on c") // c is still heard
		s.after(10*time.Minute, "on b", "on c")
	})
}

func TestCycleThatHasFailedIsRepeatedAfterABoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t, func(s *site) { s.deadBMCs = []core.NodeName{"c"} })
		s.put(lastStep("", "c"))
		s.after(time.Second)
		s.loseLeader()
		s.after(time.Minute, "cycle b", "cycle c", "on b", "on c")
		s.after(7*time.Minute, "on b", "on c")
		s.after(time.Minute, "cycle c", "on b", "on c")
	})
}

func TestNodeThatHasStayedOnStartsTheOthersWithoutTheUPS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t)
		s.report(silence, silence)
		s.put(lastStep("", "a"))
		s.after(time.Second)
		s.loseLeader()
		s.after(29 * time.Minute)
		s.after(10*time.Minute, "cycle b", "cycle c", "on b", "on c")
	})
}

// The majority may have started the cluster long ago.
func TestNodeThatIsCutOffDuringAStartCyclesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t)
		s.put(plan.Power{Order: &plan.Shutdown{Step: plan.StepCharge, Off: map[core.NodeName]core.BootID{"c": "c1"}}})
		s.after(time.Second)
		s.report(silence, silence)
		s.loseLeader()
		s.after(time.Hour, "on b", "on c")
	})
}

// The operator's command has reached a leader, which then loses its majority to the node that was already powering off.
func TestCancelledShutdownCyclesOutletsWithoutTheUPS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t)
		s.put(plan.Power{Order: &plan.Shutdown{Step: plan.StepCharge, Force: true, Off: map[core.NodeName]core.BootID{"c": "c1"}}})
		s.after(time.Second)
		s.report(silence, silence)
		s.loseLeader()
		s.after(time.Hour, "cycle c", "on b", "on c")
	})
}

func TestPowerOnWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := booted(t, "")
		s.after(time.Minute)
		text, err := s.controller.powerOn(t.Context(), requests.Caller{Name: "root"}, struct{}{}, nil)
		if err != nil || !strings.Contains(text, "keepone is powering on b and c") || strings.Contains(text, "manually") {
			t.Errorf("%q, %v", text, err)
		}
		s.after(20*time.Second, "cycle b", "cycle c", "on b", "on c")
		s.change(func() { s.leaderless = false })
		time.Sleep(2 * time.Second)
		if row := s.row(); !row.Order.Force || row.Order.Step != plan.StepCharge || !row.Ignored["left@"].ByOperator {
			t.Errorf("the leader does not know of the request: %+v %+v", row, row.Order)
		}
	})
}

func TestRepeatedPowerOnInterruptsNoBoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := booted(t, "")
		s.after(time.Minute)
		powerOn := func(wantBooting bool) {
			t.Helper()
			text, err := s.controller.powerOn(t.Context(), requests.Caller{Name: "root"}, struct{}{}, nil)
			if err != nil || strings.Contains(text, "b and c may still be booting") != wantBooting {
				t.Errorf("%q, %v", text, err)
			}
		}
		powerOn(false)
		s.after(time.Minute, "cycle b", "cycle c", "on b", "on c")
		powerOn(true)
		s.after(cycleRetry, "on b", "on c")
		powerOn(false)
		s.after(time.Minute, "cycle b", "cycle c", "on b", "on c")
		if !s.controller.allowAnotherCycle("b", "a later boot", time.Now()) {
			t.Error("b counts as booting although it has shut down again")
		}
	})
}

func TestPowerOnNamesTheOutletsThatItDoesNotCut(t *testing.T) {
	outlet := &core.BMCSpec{Devices: []core.FenceDevice{{Agent: "fence_apc_snmp"}}}
	synctest.Test(t, func(t *testing.T) {
		s := running(t, func(s *site) { s.Has.Spec.Nodes[1].BMC = outlet })
		s.loseLeader()
		text, err := s.controller.powerOn(t.Context(), requests.Caller{Name: "root"}, struct{}{}, nil)
		if err != nil || !strings.Contains(text, "has not seen b shut down") {
			t.Errorf("%q, %v", text, err)
		}
	})
	record := bootRecord{
		Nodes: []core.NodeSpec{
			{Name: "self", BMC: outlet},
			{Name: "missed", BMC: outlet},
			{Name: "seen", BMC: outlet},
			{Name: "lan", BMC: outlet, WakeOnLAN: "02:00:00:00:00:01"},
			{Name: "ipmi", BMC: &core.BMCSpec{Address: "bmc", Devices: outlet.Devices}},
			{Name: "redfish", BMC: &core.BMCSpec{Devices: []core.FenceDevice{{Agent: "fence_redfish"}}}},
			{Name: "none"},
		},
		Shutdown: &shutdownRecord{Off: map[core.NodeName]core.BootID{"seen": "1"}},
	}
	if got := record.staysUncut("self"); !slices.Equal(got, []string{"missed"}) {
		t.Errorf("got %q", got)
	}
}

func TestPowerOnNamesTheNodesThatNeedAPerson(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t, func(s *site) { s.Has.Spec.Nodes[2].BMC = nil })
		s.loseLeader()
		text, err := s.controller.powerOn(t.Context(), requests.Caller{Name: "root"}, struct{}{}, nil)
		if err != nil || !strings.Contains(text, "keepone is powering on b,") || !strings.Contains(text, "Power on c manually") {
			t.Errorf("%q, %v", text, err)
		}
		s.after(time.Hour+time.Minute, "on b") // b is not known to have shut down
		s.after(time.Minute)

		s.change(func() { s.disk = nil })
		s.restart("a2")
		s.after(time.Minute)
		if _, err := s.controller.powerOn(t.Context(), requests.Caller{Name: "root"}, struct{}{}, nil); err == nil {
			t.Error("a node that knows no other one promises a start")
		}
	})
}

func TestNodeWithoutALeaderWakesSleepersUnlessTheBatteryIsLow(t *testing.T) {
	for name, c := range map[string]struct {
		reports nut.Reading
		want    []string
	}{
		"on battery": {battery(80), []string{"cycle c", "on c"}},
		"low":        {lowBattery(10), nil},
		"silent":     {silence, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t)
				s.report(c.reports, c.reports)
				s.put(plan.Power{Asleep: []plan.Evacuation{{Node: "c", Step: plan.StepAsleep, Boot: "c1"}}})
				s.after(time.Minute)
				s.loseLeader()
				s.after(8 * time.Second)
				s.after(time.Minute, c.want...)
				s.report(battery(80), battery(80))
				s.after(time.Minute, "on c") // a majority may have woken it by now
			})
		})
	}
}

// The other nodes may have woken the sleeper while this daemon was not running.
func TestDaemonThatRestartsCutsNoPowerOfASleeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t)
		s.report(battery(80), battery(80))
		s.put(plan.Power{Asleep: []plan.Evacuation{{Node: "c", Step: plan.StepAsleep, Boot: "c1"}}})
		s.after(time.Minute)
		s.restart("a1")
		s.after(20*time.Second, "on c")
	})
}

func TestWhenANodeTakesTheOthersForOff(t *testing.T) {
	all := []string{"on b", "on c"}
	onBattery := plan.Power{UPSes: map[string]plan.Source{"left@": {State: plan.Battery}}}
	for name, c := range map[string]struct {
		happens func(*site)
		want    []string
	}{
		"nothing has happened to the power": {func(*site) {}, nil},
		"it has booted":                     {func(s *site) { s.restart("a2") }, all},
		"its State has an outage":           {func(s *site) { s.put(onBattery); s.after(time.Second) }, all},
		"it has read an outage itself": {func(s *site) {
			s.loseLeader()
			s.report(battery(80), mains(100))
			s.after(3 * time.Second)
			s.report(mains(80), mains(100))
		}, all},
		"the quorum was lost in a shutdown": {func(s *site) {
			s.put(plan.Power{Order: &plan.Shutdown{Step: plan.StepHold}})
			s.after(time.Second)
		}, all},
		"that was an operator's shutdown": {func(s *site) {
			s.put(plan.Power{Order: &plan.Shutdown{By: "root", Step: plan.StepHold}})
			s.after(time.Second)
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t)
				c.happens(s)
				s.loseLeader()
				s.after(20 * time.Second)
				s.after(time.Minute, c.want...)
			})
		})
	}
}

func TestClusterWithoutAUPSStartsOnlyAfterItsShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t, func(s *site) { s.Has.Spec.Power = nil })
		s.restart("a2")
		s.after(time.Hour)
	})
}

func TestBootRecordIsWrittenWhenTheDiskHasRoomAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t, func(s *site) { s.diskFails = true })
		s.change(func() { s.diskFails = false })
		s.after(2 * time.Minute)
		if record, err := parseRecord(s.Kept()); err != nil || len(record.Nodes) != 3 {
			t.Errorf("%+v, %v", record, err)
		}
	})
}

// A node may be upgraded before it shuts down, and boot with the new version.
func TestBootRecordOfVersion1(t *testing.T) {
	const nodes = `"Nodes":[{"Name":"a","Links":["10.0.0.1"],"Witness":false,"BMC":null},` +
		`{"Name":"b","Links":["10.0.0.2"],"Witness":false,"BMC":{"Address":"b-bmc","User":"u","Password":"sealed:x","CipherSuite":3,"GUID":""}}]`
	const power = `,"Power":{"UPSes":[{"Name":"left","Address":"nut:3493","Nodes":null,"User":"","Password":""}],"Shed":null,` +
		`"ShedAfter":300000000000,"LowBelow":25,"StartAbove":50,"GuestsLimit":120000000000}`
	for suffix, atOnce := range map[string][]string{"": {"on b"}, power: nil} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.leaderless = true
			s.disk = []byte(`{"Version":1,"Boot":"a1","Stays":false,` + nodes + suffix + `}`)
			s.report(mains(30), silence)
			s.start("a2")
			s.after(10*time.Second, atOnce...)
			s.report(mains(50), silence)
			s.after(10*time.Second, "on b")
		})
	}
}

// Only a node that is known to have shut down may have its outlets switched off and on.
func TestBootRecordForgetsTheShutdownOfANodeThatIsBack(t *testing.T) {
	s := newSite(t)
	s.put(plan.Power{Order: &plan.Shutdown{Step: plan.StepWake, Off: map[core.NodeName]core.BootID{"b": "b0", "c": "c1"}}})
	state := s.State()
	record := recordOf(&state, "a1")
	for node, want := range map[core.NodeName]bool{"b": false, "c": true} {
		if _, got := record.shutDownBoot(node); got != want {
			t.Errorf("%s counts as shut down: %t", node, got)
		}
	}
}

func TestBootRecordThatIsNotUnderstood(t *testing.T) {
	later, _ := json.Marshal(bootRecord{Version: recordVersion + 1, Nodes: []core.NodeSpec{{Name: "b"}}})
	for _, text := range []string{string(later), `{"Version":2,"Nodes":[{"Na`} {
		if record, err := parseRecord([]byte(text)); err == nil || len(record.Nodes) > 0 {
			t.Errorf("%s: %+v, %v", text, record, err)
		}
	}
}
