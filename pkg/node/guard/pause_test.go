package guard

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestPausedServiceContinues(t *testing.T) {
	onFakeMachine(t, func(m *fakeMachine) {
		for range 2 { // each pause has the whole time
			m.after(defaultLease-time.Millisecond, "running")
			m.after(time.Millisecond, "frozen")
			m.after(core.MaxPause-time.Second, "frozen")
			m.change(func() {
				if held := m.sent[len(m.sent)-1].Services; !slices.Equal(held, []HeldService{{grantOne, ServicePaused}}) {
					m.t.Errorf("the heartbeat reports %v", held)
				}
				if m.watchdog.petted != len(m.sent) {
					m.t.Errorf("the watchdog was petted %d times in %d heartbeats", m.watchdog.petted, len(m.sent))
				}
				m.leader = renews
			})
			m.after(defaultHeartbeat, "running")
			m.change(func() { m.leader = noLeader })
		}
	})
}

func TestServiceThatCannotBePausedIsKilled(t *testing.T) {
	for name, change := range map[string]func(*fakeMachine){
		"keeponed has not marked it": func(m *fakeMachine) { m.record.Marks.Pausable = false },
		"the freeze fails":           func(m *fakeMachine) { m.err = errors.New("failed") },
		"it is being fenced":         func(m *fakeMachine) { m.leader = refuses },
	} {
		t.Run(name, func(t *testing.T) {
			onFakeMachine(t, func(m *fakeMachine) {
				m.change(func() { change(m) })
				m.after(defaultLease, "killed")
			})
		})
	}
}

func TestPauseEndsInAKill(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fakeMachine)
		within time.Duration
	}{
		"the leader refuses":       {func(m *fakeMachine) { m.leader = refuses }, defaultHeartbeat},
		"another program thaws it": {func(m *fakeMachine) { m.container = "running" }, defaultHeartbeat},
		"the thaw fails":           {func(m *fakeMachine) { m.leader, m.err = renews, errors.New("failed") }, defaultHeartbeat},
		"no leader returns":        {func(*fakeMachine) {}, core.MaxPause},
	} {
		t.Run(name, func(t *testing.T) {
			onFakeMachine(t, func(m *fakeMachine) {
				m.after(defaultLease, "frozen")
				m.change(func() { c.change(m) })
				m.after(c.within, "killed")
				m.change(func() { m.leader, m.err = renews, nil })
				m.after(time.Minute, "killed")
			})
		})
	}
}

// The leader did not know of the pause when it sent this acknowledgement. The lease that it gives must not make the next
// guard forget the pause either.
func TestLateAckEndsNoPause(t *testing.T) {
	onFakeMachine(t, func(m *fakeMachine) {
		m.after(defaultLease, "frozen")
		m.change(func() {
			m.acks = renews(m.sent[len(m.sent)-2])
			m.acks[0].Maintenance = time.Hour
		})
		m.after(time.Second, "frozen")
		m.restartGuard()
		m.after(defaultHeartbeat, "frozen")
		m.change(func() { m.leader = renews })
		m.after(defaultHeartbeat, "running")
	})
}

func TestNextGuardKeepsTheLimitOfAPause(t *testing.T) {
	onFakeMachine(t, func(m *fakeMachine) {
		m.after(defaultLease+time.Minute, "frozen")
		m.restartGuard()
		m.after(core.MaxPause-time.Minute-time.Second, "frozen")
		m.after(time.Second, "killed")
		m.change(func() {
			if m.watchdog.stopped != 0 {
				m.t.Error("the first guard has stopped the watchdog")
			}
		})
	})
}

func TestLongHeartbeatKeepsPausedServices(t *testing.T) {
	long := HeldService{GrantID: GrantID{Service: core.ServiceName(strings.Repeat("x", maxName))}}
	paused := HeldService{grantOne, ServicePaused}
	h := Heartbeat{Node: "n1", Services: append(slices.Repeat([]HeldService{long}, 30), paused)}
	datagram, err := (&udpLinks{}).encode(&h, &Key{})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := DecodeHeartbeat(datagram, &Key{}); err != nil || !slices.Contains(got.Services, paused) {
		t.Errorf("%v, %v", got.Services, err)
	}
}
