package hoststate

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// response is how a BMC responds.
type response struct {
	off   bool
	err   error
	takes time.Duration
}

var (
	reportsOff = response{off: true, takes: 10 * time.Millisecond}
	reportsOn  = response{takes: 10 * time.Millisecond}
	dead       = response{err: errors.New("no answer"), takes: 3 * time.Second}
)

// cluster is a Cluster whose time begins at provenAt. Its machines have BMCs that respond alike.
type cluster struct {
	began   time.Time
	stopped core.Time // 0: the time runs

	mu       sync.Mutex
	state    *core.State
	view     core.View
	bmc      response
	readings int
	proposed []core.Command
}

func (c *cluster) Now() core.Time {
	if c.stopped != 0 {
		return c.stopped
	}
	return provenAt.Add(time.Since(c.began))
}

func (c *cluster) OwnView(core.State) core.View { return c.view }

func (c *cluster) Watch() (core.State, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return *c.state, nil
}

func (c *cluster) Propose(_ context.Context, command core.Command) (core.Outcome, error) {
	c.proposed = append(c.proposed, command)
	return core.Done, nil
}

func (c *cluster) isOff(ctx context.Context, _ core.NodeName) (bool, error) {
	c.mu.Lock()
	c.readings++
	bmc := c.bmc
	c.mu.Unlock()
	if err := clock.Pause(ctx, bmc.takes); err != nil {
		return false, err
	}
	return bmc.off, bmc.err
}

func (c *cluster) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// started returns a running Reader for silent machines.
func started(t *testing.T, s *core.State, bmc response) (*Reader, *cluster) {
	c := &cluster{began: time.Now(), state: s, view: viewOf(core.LiveDown, "b"), bmc: bmc}
	r := &Reader{Cluster: c, IsOff: c.isOff, Log: slog.New(slog.DiscardHandler)}
	t.Cleanup(r.Start(t.Context()))
	return r, c
}

// watch asks for the machines ten times a second, and returns the last result.
func (c *cluster) watch(t *testing.T, r *Reader, d time.Duration) []Machine {
	t.Helper()
	for end := time.Now().Add(d); ; time.Sleep(100 * time.Millisecond) {
		synctest.Wait()
		began := time.Now()
		all := r.Machines(t.Context(), c.state, c.view)
		if time.Since(began) > 0 {
			t.Fatal("Machines waits for a BMC")
		}
		if !began.Before(end) {
			return all
		}
	}
}

func wantBoth(t *testing.T, when string, all []Machine, want State) {
	t.Helper()
	if all[0].State != want || all[1].State != want {
		t.Errorf("%s: want state %d: %+v", when, want, all)
	}
}

func TestOldProofIsReadAgain(t *testing.T) {
	distrusted := response{err: fence.ErrIdentity, takes: time.Second}
	for name, c := range map[string]struct {
		proof core.ProofKind
		bmc   response
		want  State
	}{
		"off":                          {core.ProofBMCOff, reportsOff, Off},
		"on":                           {core.ProofBMCOff, reportsOn, Unknown},
		"slowly off":                   {core.ProofBMCOff, response{off: true, takes: 20 * time.Second}, Off},
		"slowly on":                    {core.ProofBMCOff, response{takes: 20 * time.Second}, Unknown},
		"dead":                         {core.ProofBMCOff, dead, Off},
		"dead, and confirmed":          {core.ProofHuman, dead, Off},
		"dead, and the outlets are on": {core.ProofBMCOff, response{err: fence.ErrSupplyOnly, takes: time.Second}, Off},
		"distrusted":                   {core.ProofBMCOff, distrusted, Silent},
		"distrusted, and confirmed":    {core.ProofHuman, distrusted, Off},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, cluster := started(t, newState(c.proof), c.bmc)
				time.Sleep(time.Minute)
				wantBoth(t, "before the response", cluster.watch(t, r, c.bmc.takes-100*time.Millisecond), Unknown)
				facts := r.Facts(cluster.state)
				wantBoth(t, "after it", cluster.watch(t, r, 200*time.Millisecond), c.want)
				if announced := r.Facts(cluster.state) != facts && len(r.Changed()) == 1; announced != (c.want != Unknown) {
					t.Errorf("announced is %t", announced)
				}
				for _, machine := range []core.NodeName{"n1", "h1"} {
					if m := Read(t.Context(), cluster.state, cluster.view, machine, cluster.isOff, cluster.Now); m.State != c.want {
						t.Errorf("Read: %+v", m)
					}
				}
			})
		})
	}
}

func TestNewProofNeedsNoReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := started(t, newState(core.ProofBMCOff), reportsOn)
		wantBoth(t, "a new proof", c.watch(t, r, readAgain-time.Second), Off)
		if m := Read(t.Context(), c.state, c.view, "n1", c.isOff, c.Now); m.State != Off || c.readings > 0 {
			t.Errorf("%+v after %d readings", m, c.readings)
		}
	})
}

func TestMachineThatWasOnStaysOnWithADeadBMC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := started(t, newState(core.ProofBMCOff), reportsOn)
		wantBoth(t, "on", c.watch(t, r, 10*time.Second), Unknown)
		c.change(func() { c.bmc = dead })
		wantBoth(t, "no response", c.watch(t, r, time.Minute), Unknown)
		c.change(func() { c.bmc = reportsOff })
		wantBoth(t, "off", c.watch(t, r, 15*time.Second), Off)
	})
}

// A pass may take longer than OffValid, because the readings go on beside it.
func TestStillOff(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*cluster)
		want   bool
	}{
		"off":           {func(*cluster) {}, true},
		"switched on":   {func(c *cluster) { c.bmc = reportsOn }, false},
		"the BMC hangs": {func(c *cluster) { c.bmc.takes = time.Minute }, false},
		"heard":         {func(c *cluster) { refute(c.state, core.RefutedByHeartbeat) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, cluster := started(t, newState(core.ProofBMCOff), reportsOff)
				all := cluster.watch(t, r, 0)
				cluster.change(func() { c.change(cluster) })
				time.Sleep(OffValid + 5*time.Second)
				for _, m := range all {
					if got := r.StillOff(m); got != c.want {
						t.Errorf("%s: %t", m.Name, got)
					}
				}
			})
		})
	}
}

func TestReadingsEndWhenNobodyAsks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := started(t, newState(core.ProofBMCOff), reportsOff)
		c.watch(t, r, 0)
		time.Sleep(time.Hour)
		synctest.Wait()
		if c.readings > 2*int(wantedFor/readAgain) {
			t.Errorf("%d readings", c.readings)
		}
		wantBoth(t, "the old reading", c.watch(t, r, 0), Unknown)
		wantBoth(t, "a new one", c.watch(t, r, 100*time.Millisecond), Off)
	})
}

func TestBMCOfASilentHost(t *testing.T) {
	for name, c := range map[string]struct {
		bmc  response
		want BMCReading
	}{
		"slowly off":      {response{off: true, takes: 9 * time.Second}, BMCReading{Off: true}},
		"on":              {reportsOn, BMCReading{On: true}},
		"only its outlet": {response{err: fence.ErrSupplyOnly, takes: time.Second}, BMCReading{On: true}},
		"dead":            {dead, BMCReading{Failure: "nothing (no answer)"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, cluster := started(t, newState(""), c.bmc)
				if m := cluster.watch(t, r, 0)[1]; m.State != Silent || m.BMC != (BMCReading{}) {
					t.Errorf("before the response: %+v", m)
				}
				if m := cluster.watch(t, r, 10*time.Second)[1]; m.State != Silent || m.BMC != c.want || len(r.Changed()) != 1 {
					t.Errorf("after it: %+v", m)
				}
				cluster.view = viewOf(core.LiveOnline, "b")
				cluster.watch(t, r, 0)
				cluster.view = viewOf(core.LiveSuspect, "b")
				if m := cluster.watch(t, r, 0)[1]; m.BMC != (BMCReading{}) {
					t.Errorf("the reading of an earlier silence counts: %+v", m)
				}
			})
		})
	}
}

func TestDeviceIsLeftToTheFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newState("")
		s.Fences = []core.Fence{{Node: "h1", State: core.FenceRequested}}
		r, c := started(t, s, reportsOff)
		if c.watch(t, r, 10*time.Second); c.readings > 0 {
			t.Errorf("%d readings", c.readings)
		}
		c.change(func() { s.Fences = nil })
		if m := c.watch(t, r, 2*time.Second)[1]; !m.BMC.Off {
			t.Errorf("after the attempt: %+v", m)
		}
	})
}

// It is fenced again, because a reading of off is no proof.
func TestHostThatWasSwitchedOnIsOffAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := started(t, newState(core.ProofBMCOff), reportsOff)
		c.watch(t, r, 10*time.Second)
		facts := r.Facts(c.state)
		c.change(func() { c.bmc = reportsOn; refute(c.state, core.RefutedByPower) })
		if r.Facts(c.state) == facts {
			t.Error("the refutation is no news")
		}
		wantBoth(t, "with the earlier reading", c.watch(t, r, 0), Unknown)
		wantBoth(t, "while it boots", c.watch(t, r, time.Minute), Unknown)
		c.change(func() { c.bmc = reportsOff })
		if m := c.watch(t, r, 2*time.Second)[1]; m.State != Silent || !m.BMC.Off {
			t.Errorf("%+v", m)
		}
		facts = r.Facts(c.state)
		if c.view = viewOf(core.LiveOnline, "b"); r.Facts(c.state) == facts {
			t.Error("the heartbeats of a fenced node are no news")
		}
	})
}

func TestHostWithoutAGuard(t *testing.T) {
	for name, c := range map[string]struct {
		proof   core.ProofKind
		refuted core.Refutation
		bmc     response
		want    State
	}{
		"off":               {core.ProofBMCOff, "", reportsOff, Off},
		"off without proof": {"", "", reportsOff, Unknown},
		"on":                {core.ProofBMCOff, "", reportsOn, Unknown},
		"dead":              {core.ProofBMCOff, "", dead, Unknown},
		"on, and off again": {core.ProofBMCOff, core.RefutedByPower, reportsOff, Unknown},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newState(c.proof)
			refute(s, c.refuted)
			delete(s.Tables, opennebula.Guards.Name)
			r, cluster := started(t, s, c.bmc)
			if m := Read(t.Context(), s, cluster.view, "h1", cluster.isOff, cluster.Now); m.State != c.want || len(cluster.watch(t, r, 0)) != 1 {
				t.Errorf("%s: %+v", name, m)
			}
		})
	}
}

func TestHostIsHeardByEitherNode(t *testing.T) {
	online, down := viewOf(core.LiveOnline, "b"), viewOf(core.LiveDown, "b")
	for name, c := range map[string]struct{ own, leader core.View }{"this node": {online, down}, "the leader": {down, online}} {
		s := newState("")
		r := Reader{Cluster: &cluster{state: s, view: c.own, stopped: provenAt}}
		if m := r.Machines(t.Context(), s, c.leader)[1]; m.State != Up {
			t.Errorf("%s: %+v", name, m)
		}
	}
}

func TestNewBootOfAHostIsStored(t *testing.T) {
	for boot, commands := range map[core.BootID]int{"b": 0, "new": 1} {
		c := &cluster{state: newState(""), view: viewOf(core.LiveOnline, boot), stopped: provenAt}
		r := Reader{Cluster: c}
		if r.Machines(t.Context(), c.state, c.view); len(c.proposed) != commands {
			t.Errorf("boot %s: %+v", boot, c.proposed)
		}
	}
}

func TestCallersTimeoutIsNoFailureOfTheBMC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := started(t, newState(core.ProofBMCOff), response{takes: time.Minute})
		time.Sleep(time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if m := Read(ctx, c.state, c.view, "n1", c.isOff, c.Now); m.State != Unknown {
			t.Errorf("%+v", m)
		}
	})
}

// A host may be fenced only once no node has heard it for the whole time.
func TestSilenceOfAHostCountsFromItsLastHeartbeatAtEitherNode(t *testing.T) {
	type views = map[core.NodeName]core.HostView
	silentFor := func(d time.Duration) views { return views{"h1": {Live: core.LiveDown, Silent: d}} }
	heard := func(boot core.BootID, ago time.Duration) views {
		return views{"h1": {Live: core.LiveOnline, BootID: boot, Silent: ago}}
	}
	for name, c := range map[string]struct{ own, leader, want views }{
		"the leader heard it later": {silentFor(time.Hour), silentFor(time.Minute), silentFor(time.Minute)},
		"this node heard it later":  {silentFor(time.Minute), silentFor(time.Hour), silentFor(time.Minute)},
		"the leader is older":       {silentFor(time.Hour), nil, silentFor(time.Hour)},
		"this node still hears it":  {heard("new", time.Second), heard("b", 0), heard("new", time.Second)},
	} {
		if got := newestHostViews(c.own, c.leader); got["h1"] != c.want["h1"] {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestBMCOfASilentHostIsReadLessOftenAfterAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := started(t, newState(""), response{})
		readingsIn := func(d time.Duration) (count int) {
			c.change(func() { c.readings = 0 })
			for range d / readAgain {
				c.watch(t, r, 0)
				time.Sleep(readAgain)
			}
			synctest.Wait()
			c.change(func() { count = c.readings })
			return count
		}
		if got := readingsIn(quickFor); got < int(quickFor/silentPause) {
			t.Errorf("%d readings at first", got)
		}
		if got := readingsIn(5 * readAgain); got != 5 {
			t.Errorf("%d readings later", got)
		}
	})
}

func TestBMCOfAProvenMachineIsReadEveryFewSecondsEvenDuringAFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newState(core.ProofBMCOff)
		s.Fences = append(s.Fences, core.Fence{Node: "n1", State: core.FenceRequested})
		r, c := started(t, s, reportsOff)
		c.watch(t, r, 0)
		time.Sleep(3*readAgain + time.Second)
		synctest.Wait()
		if c.readings != 2*3 {
			t.Errorf("%d readings of two BMCs", c.readings)
		}
	})
}

// Each announcement causes a pass of the restart.
func TestOnlyAnotherResponseOfTheBMCIsAnnounced(t *testing.T) {
	failure := func(text string) response { return response{err: errors.New(text)} }
	for name, c := range map[string]struct {
		first, then response
		want        bool
	}{
		"it stays on":      {reportsOn, reportsOn, false},
		"it is now off":    {reportsOn, reportsOff, true},
		"another failure":  {failure("timeout"), failure("refused"), false},
		"the BMC has died": {reportsOn, failure("timeout"), true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newState("")
			s.Fences = []core.Fence{{Node: "n1", State: core.FenceRequested}, {Node: "h1", State: core.FenceFailed}}
			r, cluster := started(t, s, c.first)
			cluster.watch(t, r, 200*time.Millisecond)
			facts := r.Facts(s)
			cluster.change(func() { cluster.bmc = c.then })
			cluster.watch(t, r, 2*silentPause)
			if got := r.Facts(s) != facts; got != c.want {
				t.Errorf("%s: announced is %t", name, got)
			}
		})
	}
}

func TestBootIsNotStoredOverANewerChange(t *testing.T) {
	for name, guards := range map[string]map[string]core.Row{
		"the guard was removed":      nil,
		"another node has stored it": {"h1": {Value: `{"Boot":"new","Booted":5}`}},
	} {
		newer := newState("")
		newer.Tables[opennebula.Guards.Name] = guards
		c := &cluster{state: newer, view: viewOf(core.LiveOnline, "new"), stopped: provenAt}
		r := Reader{Cluster: c}
		r.Machines(t.Context(), newState(""), c.view)
		if len(c.proposed) > 0 {
			t.Errorf("%s: %+v", name, c.proposed)
		}
	}
}

func TestReadWaitsForNoBMCWithoutAProof(t *testing.T) {
	c := &cluster{state: newState(""), stopped: provenAt.Add(time.Hour)}
	if m := Read(t.Context(), c.state, viewOf(core.LiveOnline, "b"), "h1", c.isOff, c.Now); m.State != Up || c.readings > 0 {
		t.Errorf("%+v after %d readings", m, c.readings)
	}
}

func TestBMCOfAHostThatIsHeardIsNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := started(t, newState(""), reportsOn)
		c.view = viewOf(core.LiveOnline, "b")
		c.watch(t, r, time.Second)
		if c.readings > 0 {
			t.Errorf("%d readings", c.readings)
		}
	})
}

// The host may have been heard, and fallen silent again, while nobody asked.
func TestReadingOfASilentHostIsForgottenAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := started(t, newState(""), reportsOff)
		c.watch(t, r, time.Second)
		time.Sleep(2 * wantedFor)
		if m := c.watch(t, r, 0)[1]; m.BMC != (BMCReading{}) {
			t.Errorf("%+v", m)
		}
	})
}

func TestCancelledReadingIsNoFailureOfTheBMC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := started(t, newState(""), response{takes: time.Minute})
		c.watch(t, r, time.Second)
		c.view = viewOf(core.LiveOnline, "b")
		c.watch(t, r, time.Second)
		if len(r.Changed()) > 0 {
			t.Error("a failure was announced")
		}
	})
}

func TestBootIsStoredOnlyWhileItsHostIsHeard(t *testing.T) {
	c := &cluster{state: newState(""), view: viewOf(core.LiveDown, ""), stopped: provenAt}
	r := Reader{Cluster: c}
	r.Machines(t.Context(), c.state, c.view)
	if len(c.proposed) > 0 {
		t.Errorf("%+v", c.proposed)
	}
}

// provenNow returns machines whose proofs are in the history, with the present wall clock.
func provenNow() *core.State {
	s := newState(core.ProofBMCOff)
	s.History = []core.Event{{At: bootedAt, Wall: time.Now().Add(-time.Hour)}, {At: provenAt, Wall: time.Now()}}
	return s
}

// I3: the cluster has had no leader for a minute, and the machines were switched on meanwhile.
func TestProofIsNotFreshAfterSkippedTime(t *testing.T) {
	for skipped, want := range map[time.Duration]State{0: Off, time.Minute: Unknown} {
		synctest.Test(t, func(t *testing.T) {
			s := provenNow()
			time.Sleep(skipped)
			r, c := started(t, s, reportsOn)
			wantBoth(t, "at first", c.watch(t, r, 0), want)
			if m := Read(t.Context(), s, c.view, "n1", c.isOff, c.Now); m.State != want {
				t.Errorf("after %s: %+v", skipped, m)
			}
		})
	}
}

// I3: a new leader continues from the time of the proof.
func TestReadingsAreRepeatedWhenClusterTimeIsSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c := started(t, provenNow(), reportsOff)
		before := c.watch(t, r, time.Minute)
		wantBoth(t, "before", before, Off)
		time.Sleep(time.Minute)
		synctest.Wait()
		c.began = time.Now()
		if r.StillOff(before[0]) {
			t.Error("a classification from before still counts")
		}
		wantBoth(t, "at once", c.watch(t, r, 0), Unknown)
		after := c.watch(t, r, time.Second)
		wantBoth(t, "after a new reading", after, Off)
		if !r.StillOff(after[0]) {
			t.Error("the new classification does not count")
		}
	})
}
