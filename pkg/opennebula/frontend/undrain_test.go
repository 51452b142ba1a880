package frontend

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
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
