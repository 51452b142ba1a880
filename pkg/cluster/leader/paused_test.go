package leader

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

var grantOfB = guard.GrantID{Service: "one", Epoch: 1}

// isRenewed reports whether the leader renews the grant for a heartbeat with this state.
func isRenewed(t *testing.T, l *Leader, state guard.ServiceState) bool {
	t.Helper()
	a := heartbeat("b1", 1)
	a.Heartbeat.Services = []guard.HeldService{{GrantID: grantOfB, State: state}}
	ack, ok := l.Acknowledge(a)
	if !ok {
		t.Fatal("no acknowledgement")
	}
	return len(ack.Grants) == 1
}

func TestPausedServiceIsNotRenewedAfterARelease(t *testing.T) {
	f := newFake(t)
	l := f.leader()
	if !isRenewed(t, l, guard.ServicePaused) {
		t.Error("it does not continue")
	}
	f.apply(core.Release{Service: "one", Epoch: 1, Cause: core.CauseSwitchover})
	if isRenewed(t, l, guard.ServicePaused) {
		t.Error("it continues after the release")
	}
	if !isRenewed(t, l, guard.ServiceRunning) {
		t.Error("a running service gets no lease for its shutdown")
	}
}

func TestOnlyRenewalsInARowCountAsLost(t *testing.T) {
	l := newFake(t).leader()
	for _, interrupt := range []func(){func() { isRenewed(t, l, guard.ServiceRunning) }, l.acks.markAllOverdue, func() {}} {
		for range maxRenewalsOfPause {
			isRenewed(t, l, guard.ServicePaused)
		}
		if l.acks.paused.areLost("b", grantOfB) {
			t.Error("lost too early")
		}
		interrupt()
	}
	isRenewed(t, l, guard.ServicePaused)
	if !l.acks.paused.areLost("b", grantOfB) {
		t.Error("not lost")
	}
}
