package daemon

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// bootedAt is a daemon that only has a clock.
type bootedAt struct {
	Daemon
	boot time.Time
}

func (b bootedAt) Now() boottime.Time { return boottime.Time(time.Since(b.boot)) }

// frozenReplica is the State of a node that hears no leader.
type frozenReplica struct {
	Replica
	state core.State
}

func (f frozenReplica) State() core.State { return f.state }

// peerB is a Pacemaker in which the nodes a and b have attributes.
type peerB struct {
	Tools
	isOffline bool
	scoreAt   func(sinceStart time.Duration) string
	began     time.Time
	err       error
}

func (p peerB) ReadStatus(context.Context) (crm.Status, error) {
	attribute := core.ElectionAttribute("one")
	return crm.Status{
		Nodes:      []crm.Node{{Name: "a", Online: true}, {Name: "b", Online: !p.isOffline}},
		Attributes: map[string]map[string]string{"a": {attribute: "1000"}, "b": {attribute: p.scoreAt(time.Since(p.began))}},
	}, p.err
}

func TestHolderWithoutALeaderGivesUpOnlyWhatAnotherNodeCanStart(t *testing.T) {
	always := func(score string) func(time.Duration) string {
		return func(time.Duration) string { return score }
	}
	withdrawn := func(since time.Duration) string {
		if since < 15*time.Second {
			return "100"
		}
		return ""
	}
	for name, c := range map[string]struct {
		mark          release.MarkKind
		peer          peerB
		leaderReturns bool
		givesUp       bool
	}{
		"paused, and b has a leader":  {mark: release.MarkPaused, peer: peerB{scoreAt: always("100")}, givesUp: true},
		"killed, and b has a leader":  {mark: release.MarkContained, peer: peerB{scoreAt: always("100")}, givesUp: true},
		"it still runs":               {peer: peerB{scoreAt: always("100")}},
		"b has no leader either":      {mark: release.MarkPaused, peer: peerB{scoreAt: always("0")}},
		"b's keeponed is dead":        {mark: release.MarkPaused, peer: peerB{scoreAt: withdrawn}},
		"b has left corosync":         {mark: release.MarkPaused, peer: peerB{scoreAt: always("100"), isOffline: true}},
		"Pacemaker does not respond":  {mark: release.MarkPaused, peer: peerB{scoreAt: always("100"), err: errors.New("timeout")}},
		"the leader has just replied": {mark: release.MarkPaused, peer: peerB{scoreAt: always("100")}, leaderReturns: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, runDir := standing(t, &release.Record{Service: "one", Epoch: 5, BootID: "boot/a1", Run: 1})
			if c.mark != "" {
				if err := release.Mark(runDir, "one", 5, 1, c.mark, "1"); err != nil {
					t.Fatal(err)
				}
			}
			state := core.State{Spec: eligible("a"), Services: map[core.ServiceName]core.Service{
				"one": {Grant: &core.Grant{Node: "a", BootID: "boot/a1", Epoch: 5, Run: 1, Phase: core.PhaseRunning}},
			}}
			state.Spec.Manager = core.ManagerPacemaker
			n.Replica, n.Daemon = frozenReplica{state: state}, bootedAt{boot: time.Now()}
			n.Verdicts.Changed = func() {}
			c.peer.began = time.Now()
			go n.WatchIsolation(t.Context(), c.peer)

			time.Sleep(pacemaker.IsolatedAfter - time.Second)
			if !n.Eligible()["one"].OK {
				t.Errorf("%s: it has given up before the others could withdraw their attributes", name)
			}
			time.Sleep(10 * time.Second)
			if c.leaderReturns {
				n.Verdicts.Set(n.Daemon.Now(), Verdict{Eligible: map[core.ServiceName]core.Eligibility{"one": {OK: true}}})
			}
			if got := n.Eligible()["one"]; got.OK == c.givesUp {
				t.Errorf("%s: got %+v, want that it gives up: %t", name, got, c.givesUp)
			}
		})
	}
}
