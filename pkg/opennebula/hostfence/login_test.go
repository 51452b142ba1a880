package hostfence

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// guardedFront returns the server of b in a cluster in which kvm7 has a guard. own is what b hears of kvm7, and others
// what the other nodes hear.
func guardedFront(l *accesstest.Led, off bool, own core.HostView, others func() core.HostView) *Server {
	state := l.State()
	row, _ := opennebula.Guards.Put(&state, "kvm7", opennebula.Guard{Boot: "k1"})
	l.Apply(row)
	viewOf := func(host func() core.HostView) func(core.State) core.View {
		return func(core.State) core.View { return core.View{Hosts: map[core.NodeName]core.HostView{"kvm7": host()}} }
	}
	s, other := front(l, "b", off, nil), front(l, "a", off, nil)
	s.OwnView, other.OwnView = viewOf(func() core.HostView { return own }), viewOf(others)
	accesstest.ChangeFacts(s.Daemon, func(f *api.Facts) { f.View.Hosts = hostViews{"kvm7": own} })
	s.Call = func(ctx context.Context, _ core.NodeName, _ string, request, response any) error {
		body, _ := json.Marshal(request)
		answer, err := other.ServeHolder(ctx, "b", body)
		if err != nil {
			return err
		}
		body, _ = json.Marshal(answer)
		return json.Unmarshal(body, response)
	}
	return s
}

func TestGuardedHostThatRunsIsNotFenced(t *testing.T) {
	silentFor := func(d time.Duration) core.HostView {
		return core.HostView{Live: core.LiveDown, Silent: d, BootID: "k1"}
	}
	heard, short, long := core.HostView{Live: core.LiveOnline, BootID: "k1"}, silentFor(3*time.Second), silentFor(time.Minute)
	for name, c := range map[string]struct {
		off         bool
		guid        string
		own, others core.HostView
		login       int
		says        string        // empty: the check passes
		takes       time.Duration // if it passes
	}{
		"it hangs":                        {own: long, others: long, login: accesstest.SshFailed, takes: loginTimeout},
		"a node has only just started":    {own: long, others: core.HostView{Silent: time.Second}, login: accesstest.SshFailed, takes: loginTimeout},
		"this node has only just started": {own: core.HostView{Silent: time.Second}, others: long, login: accesstest.SshFailed, says: "for only 1s"},
		"the login works":                 {own: long, others: long, says: "can log in there. Only its guard"},
		"ssh is killed":                   {own: long, others: long, login: access.KilledExit, says: "can't try to log in there"},
		"it has no libvirt":               {own: long, others: long, login: libvirt.NotFound, says: "can log in there"},
		"another node hears it":           {own: long, others: heard, login: accesstest.SshFailed, says: "a receives its heartbeats"},
		"another node has heard it":       {own: long, others: short, login: accesstest.SshFailed, says: "for only 3s"},
		"off":                             {off: true, own: short, others: short, login: accesstest.SshFailed, takes: offLoginTimeout},
		"off by its own BMC":              {off: true, guid: "guid", own: short, others: short, login: accesstest.SshFailed},
		"off, and the login works":        {off: true, own: short, others: short, says: "can log in there. Its BMC or fence device reports off"},
		"off, and another node hears it":  {off: true, guid: "guid", own: short, others: heard, login: accesstest.SshFailed, says: "a receives its heartbeats. Its BMC"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := accesstest.NewLed(t, core.Level)
				l.Has.Spec.Hosts[0].BMC.GUID = c.guid
				s := guardedFront(l, c.off, c.own, func() core.HostView { return c.others })
				accesstest.RespondToLogins(s.Daemon, "kvm7.example.org", func() int { return c.login })
				began := time.Now()
				err := s.checkLost(t.Context(), "one", "kvm7")
				if c.says == "" && (err != nil || time.Since(began) != c.takes) {
					t.Errorf("after %s: %v", time.Since(began), err)
				}
				if c.says != "" && (!rpc.IsRefused(err) || !strings.Contains(err.Error(), c.says)) {
					t.Errorf("%v", err)
				}
			})
		})
	}
}

// Another node has received one heartbeat more of a host that has lost its power.
func TestLastHeartbeatOfAHostThatIsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, silent := time.Now(), core.HostView{Live: core.LiveSuspect}
		s := guardedFront(accesstest.NewLed(t, core.Level), true, silent, func() core.HostView {
			if time.Since(began) < 500*time.Millisecond {
				return core.HostView{Live: core.LiveOnline}
			}
			return silent
		})
		if err := s.checkLost(t.Context(), "one", "kvm7"); err != nil {
			t.Error(err)
		}
	})
}

func TestSilentNodeWithALoginIsNotFenced(t *testing.T) {
	for login, refused := range map[int]bool{0: true, accesstest.SshFailed: false} {
		synctest.Test(t, func(t *testing.T) {
			s, cluster, cloud := newCloud(t, "")
			cloud.Host(1).Name = "n1.example.org"
			accesstest.RespondToLogins(s.Daemon, "n1.example.org", func() int { return login })
			_, err := s.FenceHost(t.Context(), "one", "n1", requeststest.Silently)
			if rpc.IsRefused(err) != refused || (len(cluster.State().Requests) == 0) != refused {
				t.Errorf("ssh exits with %d: %v, requests %+v", login, err, cluster.State().Requests)
			}
		})
	}
}

// The node has resumed from a pause, and its guard has stopped the container.
func TestLoginThatIsNotTriedHasNotFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newCloud(t, "")
		s.FrontEnds.Run = func(context.Context, core.ServiceName, oned.User, []string, io.Reader) (int, string, error) {
			return -1, "", errors.New("the container does not run")
		}
		if err := s.checkLost(t.Context(), "one", "n1"); !accesstest.ErrorContains(err, "can't try to log in there") {
			t.Errorf("%v", err)
		}
	})
}

func TestLoginIsRepeatedWhenTheNetworkIsBack(t *testing.T) {
	for second, says := range map[int64]string{0: "can log in there", access.KilledExit: "can't try to log in there"} {
		synctest.Test(t, func(t *testing.T) {
			s, cluster, _ := newCloud(t, "")
			var exit atomic.Int64
			exit.Store(accesstest.SshFailed)
			cluster.SetLost("no carrier")
			time.AfterFunc(time.Minute, func() {
				exit.Store(second)
				cluster.SetLost("")
			})
			accesstest.RespondToLogins(s.Daemon, "n1", func() int { return int(exit.Load()) })
			if err := s.checkLost(t.Context(), "one", "n1"); !accesstest.ErrorContains(err, says) {
				t.Errorf("second login exits with %d: %v", second, err)
			}
		})
	}
}

// pausedClock is the clock of a node that is paused once, when the first of its timers expires.
type pausedClock struct {
	pause     time.Duration
	wasPaused atomic.Bool
}

func (*pausedClock) Now() time.Time { return time.Now() }

func (c *pausedClock) Await(ctx context.Context, d time.Duration, until func() bool) error {
	began := time.Now()
	for ctx.Err() == nil && (until == nil || !until()) {
		if time.Since(began) >= d {
			if !c.wasPaused.Swap(true) {
				time.Sleep(c.pause)
			}
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	return ctx.Err()
}

func (*pausedClock) Within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, d)
}

func (*pausedClock) Go(ctx context.Context, f func(context.Context)) func() {
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return running.Wait
}

func TestLoginIsRepeatedAfterAPause(t *testing.T) {
	for pause, refused := range map[time.Duration]bool{0: false, 5 * time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			s, _, _ := newCloud(t, "")
			var logins atomic.Int64
			s.FrontEnds.Run = func(ctx context.Context, _ core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
				if !slices.Contains(argv, "ssh") {
					return 1, "", nil
				}
				if logins.Add(1) > 1 {
					return libvirt.NotFound, "", nil
				}
				<-ctx.Done()
				time.Sleep(time.Second) // until the program is killed
				return -1, "", ctx.Err()
			}
			ctx := clock.With(t.Context(), &pausedClock{pause: pause})
			err := s.checkLoginFails(ctx, "one", "n1", s.beginLogin("one", "n1"), "")
			if accesstest.ErrorContains(err, "can log in there") != refused {
				t.Errorf("after a pause of %s: %v", pause, err)
			}
			time.Sleep(time.Minute)
		})
	}
}

func TestNodeThatIsProvenOffNeedsNoLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := accesstest.NewLed(t, core.Level)
		l.Silent["c"] = true
		l.Apply(core.AddProof{Node: "c", Proof: core.Proof{Kind: core.ProofBMCOff, BootID: "c1"}})
		s := front(l, "b", true, nil)
		accesstest.RespondToLogins(s.Daemon, "c", func() int { return accesstest.SshFailed })
		began := time.Now()
		if err := s.checkLost(t.Context(), "one", "c"); err != nil || time.Since(began) > 0 {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

func TestEarlyLoginCountsOnlyWhileItIsRecent(t *testing.T) {
	for wait, refused := range map[time.Duration]bool{loginTimeout: false, earlyLoginValid: true} {
		synctest.Test(t, func(t *testing.T) {
			s, _, _ := newCloud(t, "")
			var exit atomic.Int64
			exit.Store(accesstest.SshFailed)
			accesstest.RespondToLogins(s.Daemon, "n1", func() int { return int(exit.Load()) })
			s.PrepareFence(t.Context(), "one", "n1")
			time.Sleep(wait)
			exit.Store(0)
			began := time.Now()
			if err := s.checkLost(t.Context(), "one", "n1"); (err != nil) != refused || time.Since(began) >= time.Second {
				t.Errorf("%s after the early login: %v after %s", wait, err, time.Since(began))
			}
		})
	}
}
