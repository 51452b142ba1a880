package frontend

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/operate/requests/requeststest"
)

const setOffline, setEnabled, removeMark = "host.status 3 2", "host.status 3 0", `host.update 3 KEEPONE_DRAINED="" 1`

// newRebooted returns a front-end whose host n3 was disabled by a drain, and has rebooted since.
func newRebooted(t *testing.T) (*monitored, *onedHost) {
	t.Helper()
	m := newMonitored(t)
	host := m.cloud.hosts[2]
	host.state, host.mark = oned.HostDisabled, "yes"
	host.noAgent = true
	m.cluster.Change(func(state *core.State) {
		state.Machines = map[core.NodeName]core.Machine{"n3": {Booted: m.cluster.Now().Add(-10 * time.Minute)}}
	})
	return m, host
}

// TestUndrainAfterReboot: the monitoring agent has ended with the node. OpenNebula starts it at once only for a host that
// was offline.
func TestUndrainAfterReboot(t *testing.T) {
	for name, c := range map[string]struct {
		state   oned.HostState
		noAgent bool
		want    []string
	}{
		"without an agent":             {oned.HostDisabled, true, []string{setOffline, setEnabled, removeMark}},
		"the agent runs again":         {oned.HostDisabled, false, []string{setEnabled, removeMark}},
		"after an interrupted undrain": {oned.HostOffline, true, []string{setOffline, setEnabled, removeMark}},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, host := newRebooted(t)
			host.state, host.noAgent = c.state, c.noAgent
			m.cluster.request(t, m.Server, core.RequestUndrain)
			if got := m.cloud.taken(); !slices.Equal(got, c.want) || host.state != oned.HostMonitored {
				t.Errorf("%s: did %q, want %q. The host is %s", name, got, c.want, host.state)
			}
		})
	}
}

// TestUndrainWaitsForLogin: keeponed may run before sshd. A roll waits until the host is enabled.
func TestUndrainWaitsForLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newRebooted(t)
		returned := func() error {
			_, err := m.returnHost(t.Context(), root, "n3", requeststest.Ignore)
			return err
		}
		m.refuseLogins("n3")
		if text, done := m.enableHost(t.Context(), root, "n3"); done || !strings.HasPrefix(text, "keepone enables n3 in OpenNebula as soon as") {
			t.Errorf("the undrain says %q", text)
		}
		for began := time.Now(); time.Since(began) < 2*loginWait; time.Sleep(5 * time.Second) {
			if err := returned(); err == nil {
				t.Fatalf("the roll continues after %s", time.Since(began))
			}
		}
		if got := m.cloud.taken(); got != nil {
			t.Errorf("without a login it did %q", got)
		}
		m.refuseLogins()
		time.Sleep(2 * loginEvery)
		if err := returned(); err != nil {
			t.Error(err)
		}
		if got, want := m.cloud.taken(), []string{setOffline, setEnabled, removeMark}; !slices.Equal(got, want) {
			t.Errorf("did %q, want %q", got, want)
		}
	})
}

// TestHostOfDrainedNodeStaysDisabled: neither an undrain that still waits nor a roll enables it.
func TestHostOfDrainedNodeStaysDisabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newRebooted(t)
		m.refuseLogins("n3")
		m.enableHost(t.Context(), root, "n3")
		drainFor(t, m.Server, time.Minute)
		m.cluster.Change(func(s *core.State) { setNode(s, core.Node{Name: "n3", State: core.NodeOnline, Standby: true}) })
		m.refuseLogins()
		time.Sleep(loginWait)
		_, err := m.returnHost(t.Context(), root, "n3", requeststest.Ignore)
		if got := m.cloud.taken(); err != nil || got != nil {
			t.Errorf("did %q, %v", got, err)
		}
	})
}

// TestUndrainStopsAtAFailure: the mark stays, so that a repeated undrain completes the work.
func TestUndrainStopsAtAFailure(t *testing.T) {
	breakEachStep(t, func(t *testing.T) (*Server, *fakeOned, func() error) {
		m, _ := newRebooted(t)
		vm := m.cloud.add(3, oned.LCMRunning)
		vm.resched, vm.pinned = true, "no capacity"
		return m.Server, m.cloud, func() error {
			_, err := m.enableHostHere(t.Context(), "root", guestOrder{Service: "one", Node: "n3"}, requeststest.Silently)
			return err
		}
	}, "ssh")
}

func TestWhatAnUndrainDoes(t *testing.T) {
	const enabled = "OpenNebula uses it as a host again"
	for name, c := range map[string]struct {
		change func(*monitored, *onedHost)
		orders []string
		says   string
	}{
		"an operator has enabled the host": {func(_ *monitored, h *onedHost) { h.state = oned.HostMonitored }, []string{removeMark}, ""},
		"the node has not rebooted": {func(m *monitored, h *onedHost) {
			m.cluster.Has.Machines, m.cloud.storesNone = nil, true
		}, []string{setEnabled, removeMark}, enabled},
		"the host has no libvirt": {
			func(m *monitored, _ *onedHost) { respondWith(m.Server, libvirt.NotFound, "", nil) }, []string{setOffline, setEnabled, removeMark}, enabled,
		},
		"the node is not a host": {func(_ *monitored, h *onedHost) { h.id, h.name = 0, "kvm9" }, nil, ""},
	} {
		inBubble(t, name, func(t *testing.T) {
			m, host := newRebooted(t)
			c.change(m, host)
			text, done := m.enableHost(t.Context(), root, "n3")
			expect(t, m.cloud.taken(), nil, c.orders...)
			if !done || text != c.says {
				t.Errorf("%q, %t", text, done)
			}
		})
	}
}

// TestUndrainCancelsOnlyItsMigrations: the scheduler may have to move other VMs for other reasons.
func TestUndrainCancelsOnlyItsMigrations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.add(3, oned.LCMRunning)
		cloud.add(2, oned.LCMRunning)
		cloud.add(3, oned.LCMUnknown)
		cloud.add(3, oned.LCMRunning).state = oned.StatePoweroff
		for _, vm := range cloud.vms {
			vm.resched, vm.pinned = true, "no capacity"
		}
		cloud.add(3, oned.LCMRunning)
		err := stayHere(t.Context(), must(s.frontEnd("one")), 3)
		expect(t, cloud.taken(), err, "vm.action unresched 1")
	})
}

// TestUndrainThatWaitsForALogin: a second request starts no second attempt, and the first one ends with advice.
func TestUndrainThatWaitsForALogin(t *testing.T) {
	for name, c := range map[string]struct {
		patience, takes time.Duration
		says            string
	}{
		"until its timeout":   {time.Hour, loginWait, "n3 stays disabled in OpenNebula"},
		"until it is stopped": {3 * time.Second, 3 * time.Second, context.DeadlineExceeded.Error()},
	} {
		inBubble(t, name, func(t *testing.T) {
			m, _ := newRebooted(t)
			m.refuseLogins("n3")
			ctx, began, first := within(t, c.patience), time.Now(), make(chan error)
			go func() {
				_, err := m.enableHostHere(ctx, "root", guestOrder{Service: "one", Node: "n3"}, requeststest.Silently)
				first <- err
			}()
			synctest.Wait()
			text, done := m.enableHost(t.Context(), root, "n3")
			if done || text != waitsForLogin("n3") || time.Since(began) > 0 {
				t.Errorf("the second request: %q after %s", text, time.Since(began))
			}
			if err := <-first; !errorContains(err, c.says) || time.Since(began) != c.takes {
				t.Errorf("the first request: %v after %s", err, time.Since(began))
			}
		})
	}
}

// TestUndrainWithSeveralFrontEnds: it is done only if each of them is. Their order is random.
func TestUndrainWithSeveralFrontEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cluster.Has.Spec.Services[1].Probes = cluster.Has.Spec.Services[0].Probes
		var calls atomic.Int64
		intercept(s, cloud, func(string) error {
			if calls.Add(1) == 1 {
				return errBroken
			}
			return nil
		})
		text, done := s.enableHost(t.Context(), root, "n3")
		if done || !strings.HasSuffix(text, "repeat `keepone undrain n3`") {
			t.Errorf("%q, %t", text, done)
		}
	})
}

func TestUndrainLeavesAHostThatWasEnabledDuringItsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, host := newRebooted(t)
		m.refuseLogins("n3")
		m.enableHost(t.Context(), root, "n3")
		synctest.Wait()
		host.state, host.mark = oned.HostMonitored, ""
		m.refuseLogins()
		time.Sleep(loginWait)
		if got := m.cloud.taken(); got != nil {
			t.Errorf("did %q", got)
		}
	})
}

// The front-end is stopped when the migration is given up, so no undrain reaches it.
func TestHostIsEnabledAfterAnAbandonedMigration(t *testing.T) {
	for _, byPlan := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			m := newMonitored(t)
			m.HasPlan = func(*core.State) bool { return byPlan }
			drainFor(t, m.Server, time.Minute)
			m.HasPlan = nil
			m.keepHostsEnabled(within(t, time.Minute))
			if got := m.cloud.taken(); slices.Contains(got, setEnabled) != byPlan {
				t.Errorf("by a plan: %t, did %q", byPlan, got)
			}
			m.keepHostsEnabled(within(t, abandonedAfter))
			if state := m.cloud.hosts[2].state; state != oned.HostMonitored {
				t.Errorf("by a plan: %t, the host stays %s", byPlan, state)
			}
		})
	}
}
