package protection

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// fixture is a cluster whose front-end has one VM without capacity.
type fixture struct {
	t       *testing.T
	epoch   time.Time
	monitor *Monitor
	stop    func()
	hasNews atomic.Bool

	mu       sync.Mutex
	state    core.State
	vms      []opennebula.VMProtection
	hosts    []opennebula.HostProtection
	failure  error
	hasPlan  bool
	readings int
	takes    time.Duration // a reading
	view     string        // its ViewBasis
}

// longEnough is the time after which a change has been reported.
const longEnough = noticeDelay + 2*opennebula.ProtectionInterval + time.Minute

func vmWith(id int, p opennebula.Protection, kind opennebula.ReasonKind) opennebula.VMProtection {
	return opennebula.VMProtection{ID: id, Name: "db", Protection: p, Reasons: because(kind, string(kind), "")}
}

func unprotected(id int) opennebula.VMProtection {
	return vmWith(id, opennebula.ProtectionNone, opennebula.ReasonCapacity)
}

func inFixture(t *testing.T, test func(*fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, epoch: time.Now().Add(-time.Hour), stop: func() {}, state: healthyInput().Snapshot.State}
		f.state.History = nil
		f.vms = append(f.vms, unprotected(0))
		f.start()
		defer func() { f.stop() }()
		test(f)
	})
}

// start replaces the Monitor by one without memory, as a failover does.
func (f *fixture) start() {
	f.stop()
	f.monitor = NewMonitor(Config{Node: "a", Cluster: f, Read: f.read, ViewBasis: f.viewBasis, HasNews: func(core.ServiceName) bool { return f.hasNews.Load() }, HasPlan: f.isPlanActive, Log: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(f.t.Context())
	var running sync.WaitGroup
	running.Go(func() { f.monitor.Run(ctx) })
	f.stop = func() {
		cancel()
		running.Wait()
	}
}

func (f *fixture) Now() core.Time { return core.Time(time.Since(f.epoch)) }

func (f *fixture) Watch() (core.State, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state, nil
}

func (f *fixture) Propose(_ context.Context, c core.Command) (core.Outcome, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	next, err := core.Apply(f.state, core.Entry{At: f.Now(), By: "a", Command: c})
	if err != nil {
		f.t.Error(err)
		return core.Refused, err
	}
	f.state = next
	return core.Done, nil
}

func (f *fixture) isPlanActive(*core.State) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hasPlan
}

func (f *fixture) read(ctx context.Context, _ core.ServiceName) (opennebula.ProtectionReport, error) {
	f.mu.Lock()
	takes := f.takes
	f.mu.Unlock()
	if err := clock.Pause(ctx, takes); err != nil {
		return opennebula.ProtectionReport{}, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.readings++
	return opennebula.ProtectionReport{VMs: slices.Clone(f.vms), Hosts: f.hosts, ViewBasis: f.view}, f.failure
}

func (f *fixture) viewBasis(context.Context, core.ServiceName) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.view
}

// change makes a change, and lets time pass. It returns the number of readings in that time.
func (f *fixture) change(then time.Duration, do func()) int {
	f.mu.Lock()
	f.state.Nodes = maps.Clone(f.state.Nodes)
	f.state.Tables = maps.Clone(f.state.Tables)
	f.readings = 0
	do()
	f.mu.Unlock()
	time.Sleep(then)
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.readings
}

func (f *fixture) pass(d time.Duration) int { return f.change(d, func() {}) }

func (f *fixture) wantEvents(want string) []core.Event {
	f.t.Helper()
	state, _ := f.Watch()
	var kinds []string
	for _, e := range state.History {
		kinds = append(kinds, string(e.Kind))
	}
	if got := strings.Join(kinds, " "); got != want {
		f.t.Fatalf("events %q, want %q", got, want)
	}
	return state.History
}

func TestVMIsReportedOnceAfterTheDelay(t *testing.T) {
	inFixture(t, func(f *fixture) {
		f.pass(noticeDelay - time.Second)
		f.wantEvents("")
		f.pass(opennebula.ProtectionInterval)
		f.wantEvents("unprotected")

		f.start()
		f.pass(2 * warningGap)
		f.change(longEnough, func() { f.failure = errors.New("timeout") })
		f.change(longEnough, func() { f.failure = nil })
		f.change(longEnough, func() { f.vms[0].Protection = opennebula.ProtectionNotRunning })
		f.change(noticeDelay/2, func() { f.vms[0].Protection = opennebula.ProtectionFull })
		f.change(longEnough, func() { f.vms[0] = unprotected(0) })
		f.wantEvents("unprotected")

		f.change(longEnough, func() { f.vms[0].Protection = opennebula.ProtectionFull })
		f.wantEvents("unprotected protected")
		f.change(longEnough, func() { f.vms[0] = unprotected(0) })
		f.change(longEnough, func() { f.vms = nil })
		f.wantEvents("unprotected protected unprotected protected")
	})
}

func TestExpectedLackOfProtectionIsNotReported(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"roll":         func(f *fixture) { f.hasPlan = true },
		"maintenance":  func(f *fixture) { f.state.Maintenance.On = true },
		"drain":        func(f *fixture) { f.state.Nodes["b"] = core.Node{State: core.NodeOnline, Standby: true} },
		"lost node":    func(f *fixture) { f.state.Nodes["w"] = core.Node{State: core.NodeDown} },
		"lost host":    func(f *fixture) { f.hosts = []opennebula.HostProtection{{Lost: true}} },
		"excluded":     func(f *fixture) { f.vms[0].Protection = opennebula.ProtectionExcluded },
		"disks on NFS": func(f *fixture) { f.vms[0] = vmWith(0, opennebula.ProtectionBMCOnly, opennebula.ReasonOutsideCeph) },
	} {
		t.Run(name, func(t *testing.T) {
			inFixture(t, func(f *fixture) {
				before, _ := f.Watch()
				f.change(time.Hour, func() { change(f) })
				f.wantEvents("")
				if count := f.monitor.Readings()["front"].Summary.AtRisk; count != 0 {
					f.t.Errorf("%d VMs are at risk", count)
				}
				f.change(noticeDelay-time.Second, func() {
					f.state = before
					f.hasPlan = false
					f.hosts = nil
					f.vms[0] = unprotected(0)
				})
				f.wantEvents("")
				f.pass(longEnough)
				f.wantEvents("unprotected")
			})
		})
	}
}

func TestLostNodeDoesNotHideALocalDisk(t *testing.T) {
	inFixture(t, func(f *fixture) {
		f.change(longEnough, func() {
			f.state.Nodes["w"] = core.Node{State: core.NodeDown}
			f.vms[0] = vmWith(0, opennebula.ProtectionNone, opennebula.ReasonLocalDisks)
		})
		f.wantEvents("unprotected")
	})
}

func TestSecondWarningWaitsAndNamesOnlyNewVMs(t *testing.T) {
	inFixture(t, func(f *fixture) {
		f.pass(longEnough)
		second := vmWith(7, opennebula.ProtectionBMCOnly, opennebula.ReasonStorageFenceBroken)
		second.Name = "a\nb\x1b"
		second.Reasons[0].Text = "c\nd\x1b"
		f.change(longEnough, func() { f.vms = append(f.vms, second) })
		f.wantEvents("unprotected")
		f.pass(warningGap)
		const want = "1 VM is running, but may stay down if its host fails, in addition to 1 reported earlier. VM a b� (7): c d�"
		if got := f.wantEvents("unprotected unprotected")[1].Reason; got != want {
			f.t.Errorf("%q, want %q", got, want)
		}
	})
}

func TestThousandsOfVMsFitIntoTheRow(t *testing.T) {
	inFixture(t, func(f *fixture) {
		f.change(longEnough+warningGap, func() {
			for id := math.MaxInt32 - 5000; id < math.MaxInt32; id++ {
				f.vms = append(f.vms, unprotected(id))
			}
		})
		f.wantEvents("unprotected")
		f.change(longEnough, func() { f.vms = append(f.vms, unprotected(math.MaxInt32)) })
		f.wantEvents("unprotected unprotected")
	})
}

func TestWhenOpenNebulaIsRead(t *testing.T) {
	inFixture(t, func(f *fixture) {
		want := func(when string, got, want int) {
			if got != want {
				f.t.Errorf("%s: %d readings, want %d", when, got, want)
			}
		}
		f.pass(time.Hour)
		want("at rest", f.pass(10*opennebula.ProtectionInterval), 10)
		want("after a change", f.change(2*tick, func() { f.state.Maintenance.On = true }), 1)
		want("during a restart", f.change(opennebula.SlowStart-tick, func() {
			f.state.Tables[opennebula.Losses.Name] = map[string]core.Row{"front/b": {Value: `{"Pending":[3]}`, At: f.Now()}}
		}), 0)
		want("when the restart is stuck", f.pass(2*tick), 1)
		want("without the front-end", f.change(time.Hour, func() { f.state.Services = map[core.ServiceName]core.Service{"front": {}} }), 0)
		if left := f.monitor.Readings(); left != nil {
			f.t.Errorf("the node still reports %v", left)
		}
	})
}

func TestRequestsShareAReadingAndGetNoOldResult(t *testing.T) {
	inFixture(t, func(f *fixture) {
		f.stop()
		for range 3 {
			found, err := f.monitor.Report(f.t.Context(), "front")
			if err != nil || found.Summary.AtRisk != 1 || f.readings != 1 {
				f.t.Fatalf("%+v, %v after %d readings", found, err, f.readings)
			}
		}
		f.change(minRest, func() { f.failure = errors.New("timeout") })
		found, err := f.monitor.Report(f.t.Context(), "front")
		if err != nil || found.Summary.Unknown != "timeout" || len(found.VMs) > 0 {
			f.t.Errorf("%+v, %v", found, err)
		}
	})
}

// changingCluster is a fixture that announces a change of its State.
type changingCluster struct {
	*fixture
	changed chan struct{}
}

func (c changingCluster) Watch() (core.State, <-chan struct{}) {
	state, _ := c.fixture.Watch()
	return state, c.changed
}

func TestRegularReadingIsCancelledWhenVMsStart(t *testing.T) {
	inFixture(t, func(f *fixture) {
		f.stop()
		cluster := changingCluster{f, make(chan struct{})}
		slowRead := func(ctx context.Context, _ core.ServiceName) (opennebula.ProtectionReport, error) {
			<-ctx.Done()
			return opennebula.ProtectionReport{}, ctx.Err()
		}
		m := NewMonitor(Config{HasNews: func(core.ServiceName) bool { return false }, Node: "a", Cluster: cluster, Read: slowRead, HasPlan: f.isPlanActive, Log: slog.New(slog.DiscardHandler)})
		var reading sync.WaitGroup
		reading.Go(func() { m.readUnlessRestarting(f.t.Context(), "front") })
		synctest.Wait()
		f.change(0, func() {
			f.state.Tables[opennebula.Losses.Name] = map[string]core.Row{"front/b": {Value: `{"Pending":[3]}`, At: f.Now()}}
		})
		began := time.Now()
		cluster.changed <- struct{}{}
		reading.Wait()
		if took := time.Since(began); took > 0 {
			f.t.Errorf("the reading continued for %v", took)
		}
		if last := m.last("front"); !last.ended.IsZero() {
			f.t.Errorf("the cancelled reading counts: %+v", last)
		}
	})
}

func TestWatcherCausesFewReadingsAndNoneWhileVMsRestart(t *testing.T) {
	inFixture(t, func(f *fixture) {
		watchFor := func(d time.Duration) (readings int, last opennebula.ProtectionReport) {
			for range int(d / time.Second) {
				readings += f.pass(time.Second)
				f.pass(0) // resets the count
				var err error
				if last, err = f.monitor.Watch(f.t.Context(), "front"); err != nil {
					f.t.Fatal(err)
				}
				f.mu.Lock()
				readings += f.readings
				f.mu.Unlock()
			}
			return readings, last
		}
		const period = time.Minute
		if readings, last := watchFor(period); readings < 2 || readings > int(period/(watchFactor*minRest))+1 || len(last.VMs) != 1 {
			f.t.Errorf("%d readings in a minute, and the last one is %+v", readings, last)
		}
		f.change(0, func() {
			starting := core.Row{Value: `{"Down":1,"Open":true,"Pending":[7]}`, At: f.Now()}
			f.state.Tables[opennebula.Losses.Name] = map[string]core.Row{"front/b": starting}
		})
		if readings, last := watchFor(opennebula.SlowStart / 2); readings != 0 || len(last.VMs) != 1 {
			f.t.Errorf("%d readings while VMs restart, and the last one is %+v", readings, last)
		}
	})
}

func TestVMThatHasStartedIsReadSoon(t *testing.T) {
	inFixture(t, func(f *fixture) {
		f.change(time.Hour, func() {})
		for f.change(time.Second, func() {}) == 0 { // until just after a regular reading
		}
		started := func() {
			f.state.Tables[opennebula.Censuses.Name] = map[string]core.Row{"front": {Version: 7}}
			f.vms = append(f.vms, opennebula.VMProtection{ID: 1, State: "RUNNING"})
		}
		if readings := f.change(minRest+tick, started); readings != 1 {
			t.Errorf("%d readings after the start", readings)
		}
		if readings := f.change(2*time.Minute, func() {}); readings != 0 {
			t.Errorf("%d readings without a start", readings)
		}
	})
}

func TestChangeOfTheLeadersViewIsReadSoon(t *testing.T) {
	inFixture(t, func(f *fixture) {
		f.change(time.Hour, func() { f.view = "a link is missing" })
		for f.change(time.Second, func() {}) == 0 { // until just after a regular reading
		}
		if readings := f.change(viewEvery+tick, func() { f.view = "all is well" }); readings != 1 {
			t.Errorf("%d readings after the change", readings)
		}
	})
}

func TestPlannedWorkDoesNotHideUnprotectedVMs(t *testing.T) {
	vms := []opennebula.VMProtection{unprotected(1), vmWith(2, opennebula.ProtectionNone, opennebula.ReasonPCI), vmWith(3, opennebula.ProtectionBMCOnly, opennebula.ReasonOutsideCeph)}
	for name, c := range map[string]struct {
		circumstances
		count, exposed, atRisk int
	}{
		"at rest":     {circumstances{}, 3, 2, 2},
		"a drain":     {circumstances{hasDrain: true}, 3, 2, 1},
		"a roll":      {circumstances{plannedWork: true, hasDrain: true}, 1, 1, 1},
		"a lost host": {circumstances{lostMachine: true}, 1, 1, 1},
	} {
		_, atRisk := nextTrends(nil, vms, c.circumstances, 0)
		if l := c.lackingOf(vms); l.Count != c.count || l.Exposed != c.exposed || atRisk != c.atRisk {
			t.Errorf("%s: %d at risk, %+v", name, atRisk, l)
		}
	}
}

func TestImpatientCallerGetsTheLastValidReading(t *testing.T) {
	inFixture(t, func(f *fixture) {
		const patience, slow = time.Second, 10 * time.Second
		recent := func(what string, wantVMs int, wantTook time.Duration) {
			t.Helper()
			began := time.Now()
			report, err := f.monitor.Recent(f.t.Context(), "front", patience)
			if took := time.Since(began); err != nil || len(report.VMs) != wantVMs || took != wantTook {
				t.Errorf("%s: got %d VMs after %s, and %v", what, len(report.VMs), took, err)
			}
		}
		addVM := func() { f.vms = append(f.vms, unprotected(len(f.vms))) }
		recent("the first reading", 1, 0)
		f.change(minRest, addVM)
		recent("a quick reading", 2, 0)
		f.change(minRest, func() { addVM(); f.takes = slow })
		recent("a slow reading", 2, patience)
		f.pass(slow)
		recent("after its end", 3, 0)
		f.change(0, func() { addVM(); f.state.Maintenance.On = true })
		recent("after a change of the cluster", 3, patience)
		outdated, _ := f.monitor.Recent(f.t.Context(), "front", patience)
		if vm := outdated.VMs[0]; outdated.Summary.Unknown == "" || vm.Protection != opennebula.ProtectionUnknown || len(vm.Reasons) > 0 {
			t.Errorf("an outdated verdict is shown: %+v", outdated)
		}
		f.pass(2 * slow)
		if current, _ := f.monitor.Recent(f.t.Context(), "front", patience); len(current.VMs) != 4 || current.VMs[0].Protection != opennebula.ProtectionNone {
			t.Errorf("after the new reading: %+v", current)
		}
	})
}

func TestResultOfATrialShortensTheRest(t *testing.T) {
	inFixture(t, func(f *fixture) {
		const slow = 4 * time.Second
		f.change(0, func() { f.takes = slow })
		if _, err := f.monitor.Report(f.t.Context(), "front"); err != nil {
			t.Fatal(err)
		}
		f.hasNews.Store(true)
		if readings := f.pass(restFactor * slow / 2); readings != 1 {
			t.Errorf("%d readings in half of the usual rest", readings)
		}
	})
}

func TestChangeShortensTheRestUnlessTheClusterKeepsChanging(t *testing.T) {
	inFixture(t, func(f *fixture) {
		const slow = 10 * time.Second
		f.change(time.Hour, func() { f.takes, f.view = slow, "all is well" })
		for f.pass(time.Second) == 0 { // until just after a regular reading
		}
		if readings := f.change(restFactor*slow/2, func() { f.view = "a BMC fails" }); readings != 1 {
			t.Errorf("%d readings in half of the usual rest", readings)
		}
		readings := 0
		for n := range time.Hour / time.Second {
			readings += f.change(time.Second, func() { f.view = "change " + strconv.Itoa(int(n)) })
		}
		if most := int(time.Hour / (restFactor * slow)); readings > most {
			t.Errorf("%d readings in an hour of changes, want at most %d", readings, most)
		}
	})
}
