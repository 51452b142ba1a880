package drain

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// newRebooted returns a front-end whose host n3 was disabled by a drain, and has rebooted since.
func newRebooted(t *testing.T) (*monitored, *accesstest.Host) {
	t.Helper()
	m := newMonitored(t)
	host := m.cloud.Hosts[2]
	host.State, host.Marks[onedtest.MarkDrained] = oned.HostDisabled, "yes"
	host.NoAgent = true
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
		"without an agent":             {oned.HostDisabled, true, []string{accesstest.SetOffline, accesstest.SetEnabled, accesstest.RemoveMark}},
		"the agent runs again":         {oned.HostDisabled, false, []string{accesstest.SetEnabled, accesstest.RemoveMark}},
		"after an interrupted undrain": {oned.HostOffline, true, []string{accesstest.SetOffline, accesstest.SetEnabled, accesstest.RemoveMark}},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, host := newRebooted(t)
			host.State, host.NoAgent = c.state, c.noAgent
			m.cluster.Request(t, m.Daemon, core.RequestUndrain)
			if got := m.cloud.Taken(); !slices.Equal(got, c.want) || host.State != oned.HostMonitored {
				t.Errorf("%s: did %q, want %q. The host is %s", name, got, c.want, host.State)
			}
		})
	}
}

// TestUndrainWaitsForLogin: keeponed may run before sshd. A roll waits until the host is enabled.
func TestUndrainWaitsForLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newRebooted(t)
		returned := func() error {
			_, err := m.returnHost(t.Context(), accesstest.Root, "n3", requeststest.Ignore)
			return err
		}
		m.refuseLogins("n3")
		if text, done := m.enableHost(t.Context(), accesstest.Root, "n3"); done || !strings.HasPrefix(text, "keepone enables n3 in OpenNebula as soon as") {
			t.Errorf("the undrain says %q", text)
		}
		for began := time.Now(); time.Since(began) < 2*loginWait; time.Sleep(5 * time.Second) {
			if err := returned(); err == nil {
				t.Fatalf("the roll continues after %s", time.Since(began))
			}
		}
		if got := m.cloud.Taken(); got != nil {
			t.Errorf("without a login it did %q", got)
		}
		m.refuseLogins()
		time.Sleep(2 * loginEvery)
		if err := returned(); err != nil {
			t.Error(err)
		}
		if got, want := m.cloud.Taken(), []string{accesstest.SetOffline, accesstest.SetEnabled, accesstest.RemoveMark}; !slices.Equal(got, want) {
			t.Errorf("did %q, want %q", got, want)
		}
	})
}

// TestHostOfDrainedNodeStaysDisabled: neither an undrain that still waits nor a roll enables it.
func TestHostOfDrainedNodeStaysDisabled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newRebooted(t)
		m.refuseLogins("n3")
		m.enableHost(t.Context(), accesstest.Root, "n3")
		drainFor(t, m.Server, time.Minute)
		m.cluster.Change(func(s *core.State) {
			accesstest.SetNode(s, core.Node{Name: "n3", State: core.NodeOnline, Standby: true})
		})
		m.refuseLogins()
		time.Sleep(loginWait)
		_, err := m.returnHost(t.Context(), accesstest.Root, "n3", requeststest.Ignore)
		if got := m.cloud.Taken(); err != nil || got != nil {
			t.Errorf("did %q, %v", got, err)
		}
	})
}

// TestUndrainStopsAtAFailure: the mark stays, so that a repeated undrain completes the work.
func TestUndrainStopsAtAFailure(t *testing.T) {
	accesstest.BreakEachStep(t, func(t *testing.T) (*access.Daemon, *accesstest.Oned, func() error) {
		m, _ := newRebooted(t)
		vm := m.cloud.Add(3, oned.LCMRunning)
		vm.Resched, vm.Unplaceable = true, "no capacity"
		return m.Daemon, m.cloud, func() error {
			_, err := m.enableHostHere(t.Context(), "root", vmOrder{Service: "one", Node: "n3"}, requeststest.Silently)
			return err
		}
	}, "ssh")
}

func TestWhatAnUndrainDoes(t *testing.T) {
	const enabled = "OpenNebula uses it as a host again"
	for name, c := range map[string]struct {
		change func(*monitored, *accesstest.Host)
		orders []string
		says   string
	}{
		"an operator has enabled the host": {func(_ *monitored, h *accesstest.Host) { h.State = oned.HostMonitored }, []string{accesstest.RemoveMark}, ""},
		"the node has not rebooted": {func(m *monitored, h *accesstest.Host) {
			m.cluster.Has.Machines, m.cloud.StoresNone = nil, true
		}, []string{accesstest.SetEnabled, accesstest.RemoveMark}, enabled},
		"the host has no libvirt": {
			func(m *monitored, _ *accesstest.Host) { accesstest.RespondWith(m.Daemon, libvirt.NotFound, "", nil) }, []string{accesstest.SetOffline, accesstest.SetEnabled, accesstest.RemoveMark}, enabled,
		},
		"the node is not a host": {func(_ *monitored, h *accesstest.Host) { h.ID, h.Name = 0, "kvm9" }, nil, ""},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m, host := newRebooted(t)
			c.change(m, host)
			text, done := m.enableHost(t.Context(), accesstest.Root, "n3")
			accesstest.Expect(t, m.cloud.Taken(), nil, c.orders...)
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
		cloud.Add(3, oned.LCMRunning)
		cloud.Add(2, oned.LCMRunning)
		cloud.Add(3, oned.LCMUnknown)
		cloud.Add(3, oned.LCMRunning).State = oned.StatePoweroff
		for _, vm := range cloud.VMs {
			vm.Resched, vm.Unplaceable = true, "no capacity"
		}
		cloud.Add(3, oned.LCMRunning)
		err := stayHere(t.Context(), accesstest.Must(s.Client("one")), 3)
		accesstest.Expect(t, cloud.Taken(), err, "vm.action unresched 1")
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
		accesstest.InBubble(t, name, func(t *testing.T) {
			m, _ := newRebooted(t)
			m.refuseLogins("n3")
			ctx, began, first := accesstest.Within(t, c.patience), time.Now(), make(chan error)
			go func() {
				_, err := m.enableHostHere(ctx, "root", vmOrder{Service: "one", Node: "n3"}, requeststest.Silently)
				first <- err
			}()
			synctest.Wait()
			text, done := m.enableHost(t.Context(), accesstest.Root, "n3")
			if done || text != waitsForLogin("n3") || time.Since(began) > 0 {
				t.Errorf("the second request: %q after %s", text, time.Since(began))
			}
			if err := <-first; !accesstest.ErrorContains(err, c.says) || time.Since(began) != c.takes {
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
		accesstest.Intercept(s.Daemon, cloud, func(string) error {
			if calls.Add(1) == 1 {
				return accesstest.ErrBroken
			}
			return nil
		})
		text, done := s.enableHost(t.Context(), accesstest.Root, "n3")
		if done || !strings.HasSuffix(text, "repeat `keepone undrain n3`") {
			t.Errorf("%q, %t", text, done)
		}
	})
}

func TestUndrainLeavesAHostThatWasEnabledDuringItsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, host := newRebooted(t)
		m.refuseLogins("n3")
		m.enableHost(t.Context(), accesstest.Root, "n3")
		synctest.Wait()
		host.State, host.Marks[onedtest.MarkDrained] = oned.HostMonitored, ""
		m.refuseLogins()
		time.Sleep(loginWait)
		if got := m.cloud.Taken(); got != nil {
			t.Errorf("did %q", got)
		}
	})
}

// The front-end is stopped when the migration is given up, so no undrain reaches it.
func TestHostIsEnabledAfterAnAbandonedMigration(t *testing.T) {
	for _, byPlan := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			m := newMonitored(t)
			m.IsPlanActive = func(*core.State) bool { return byPlan }
			drainFor(t, m.Server, time.Minute)
			m.IsPlanActive = func(*core.State) bool { return false }
			m.KeepHostsEnabled(accesstest.Within(t, time.Minute))
			if got := m.cloud.Taken(); slices.Contains(got, accesstest.SetEnabled) != byPlan {
				t.Errorf("by a plan: %t, did %q", byPlan, got)
			}
			m.KeepHostsEnabled(accesstest.Within(t, abandonedAfter))
			if state := m.cloud.Hosts[2].State; state != oned.HostMonitored {
				t.Errorf("by a plan: %t, the host stays %s", byPlan, state)
			}
		})
	}
}
