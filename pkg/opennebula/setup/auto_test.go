package setup

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// newFreshCloud returns a front-end in a cluster that this version has created.
func newFreshCloud(t *testing.T) *memoryCloud {
	m := newMemoryCloud(t)
	m.cluster.Has.FoundedAtLevel = core.Level
	return m
}

// runFor runs a loop of the daemon for some time.
func runFor(t *testing.T, d time.Duration, loop func(context.Context)) {
	ctx, cancel := clock.WithTimeout(t.Context(), d)
	defer cancel()
	loop(ctx)
}

func (m *memoryCloud) restarts() (opennebula.Setup, bool) {
	return opennebula.Restarts(new(m.cluster.State()), "one")
}

func (m *memoryCloud) autoSetup() opennebula.AutoSetup {
	row, _ := opennebula.AutoSetups.Get(new(m.cluster.State()), "one")
	return row.Value
}

func TestWhenTheSetupRunsByItself(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*testing.T, *memoryCloud)
		runs   bool
	}{
		"in a new cluster":         {func(*testing.T, *memoryCloud) {}, true},
		"in an upgraded cluster":   {func(_ *testing.T, m *memoryCloud) { m.cluster.Has.FoundedAtLevel = 0 }, false},
		"the document declines it": {func(_ *testing.T, m *memoryCloud) { m.cluster.Has.Spec.Services[0].Guests.NoAutoSetup = true }, false},
		"in maintenance mode":      {func(_ *testing.T, m *memoryCloud) { m.cluster.Has.Maintenance.On = true }, false},
		"on another node":          {func(_ *testing.T, m *memoryCloud) { m.cluster.MoveTo("n3") }, false},
		"while the service starts": {func(_ *testing.T, m *memoryCloud) { m.cluster.SetPhase(core.PhaseStarting) }, false},
		"an operator has removed it": {func(t *testing.T, m *memoryCloud) {
			accesstest.Must(m.setUp(t, opennebula.SetupRequest{Remove: true}))
		}, false},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m := newFreshCloud(t)
			c.change(t, m)
			runFor(t, 2*compareEvery, m.keepSetUp)
			_, restarts := m.restarts()
			_, isInstalled := m.files[program]
			if restarts != c.runs || isInstalled != c.runs || m.autoSetup().Failure != "" {
				t.Errorf("restarts VMs: %t, installed: %t, %+v", restarts, isInstalled, m.autoSetup())
			}
		})
	}
}

// A new OpenNebula gets its datastores long after its first response.
func TestSetupFollowsTheCloud(t *testing.T) {
	for name, isNew := range map[string]bool{"in a new cluster": true, "after an operator's setup in an upgraded cluster": false} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m := newMemoryCloud(t)
			if isNew {
				m.cluster.Has.FoundedAtLevel = core.Level
			} else {
				accesstest.Must(m.setUp(t, opennebula.SetupRequest{}))
			}
			runFor(t, 2*compareEvery, m.keepSetUp)
			delete(m.files, program)
			runFor(t, 2*compareEvery, m.keepSetUp)
			if _, isInstalled := m.files[program]; isInstalled {
				t.Error("the setup is repeated although the cloud is the same")
			}

			m.cloud.Change(func() { m.cloud.CephPool = "vms" })
			m.Pools = checkedPools{err: &fault.Failure{Code: fault.CodeNoCap}}
			runFor(t, 2*compareEvery, m.keepSetUp)
			if setup, _ := m.restarts(); !slices.Equal(setup.Pools, []string{"vms"}) {
				t.Errorf("the pools are %q", setup.Pools)
			}
			var allowed []string
			runFor(t, time.Hour, func(ctx context.Context) {
				m.keepPoolsReadable(ctx, func(_ context.Context, pools []string) (bool, error) {
					allowed = append(allowed, pools...)
					return true, nil
				})
			})
			if !slices.Equal(allowed, []string{"vms"}) {
				t.Errorf("keepone's user was allowed to read %q", allowed)
			}
		})
	}
}

func TestFailedSetupIsReportedAndRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFreshCloud(t)
		hook := m.files[hookScript]
		delete(m.files, hookScript)
		runFor(t, time.Minute, m.keepSetUp)
		if failure := m.autoSetup().Failure; !strings.Contains(failure, hookScript) {
			t.Errorf("the failure is %q", failure)
		}
		m.files[hookScript] = hook
		runFor(t, time.Minute, m.keepSetUp)
		if _, restarts := m.restarts(); !restarts || m.autoSetup().Failure != "" {
			t.Errorf("restarts VMs: %t, %+v", restarts, m.autoSetup())
		}
	})
}

func TestOperatorsSetupWaitsForKeeponesOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFreshCloud(t)
		m.cloud.Change(func() { m.cloud.Takes = time.Second })
		join := clock.Go(t.Context(), func(context.Context) { runFor(t, time.Minute, m.keepSetUp) })
		time.Sleep(3 * time.Second)
		if _, err := m.setUp(t, opennebula.SetupRequest{Remove: true}); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
		join()
		if _, restarts := m.restarts(); restarts || m.files[script].Sum == oned.Sum([]byte(scriptText)) {
			t.Error("the setup has not stayed removed")
		}
	})
}

func TestRenewalOfTheProgramChangesNothingElse(t *testing.T) {
	accesstest.InBubble(t, "after an operator has undone a part of the setup", func(t *testing.T) {
		m := newMemoryCloud(t)
		accesstest.Must(m.setUp(t, opennebula.SetupRequest{}))
		delete(m.files, program)
		delete(m.files, script)
		accesstest.Must(m.setUp(t, opennebula.SetupRequest{OnlyProgram: true}))
		_, hasProgram := m.files[program]
		_, hasScript := m.files[script]
		if !hasProgram || hasScript {
			t.Errorf("the program is installed: %t, the script: %t", hasProgram, hasScript)
		}
	})
}
