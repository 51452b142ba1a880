package hostfence

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostsocket"
)

// TestFenceResponse: the host hook starts VMs elsewhere after OK, and so does the Restarter after nil (I3).
func TestFenceResponse(t *testing.T) {
	for name, c := range map[string]struct {
		host     string
		deadBMCs bool
		fails    string
	}{
		"it is proven off":    {host: "c"},
		"its BMC is dead":     {"c", true, "c is not fenced: bmc: no answer"},
		"the host is unknown": {"kvm8", false, "keepone does not know the host"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			l := accesstest.NewLed(t, core.Level)
			l.Silent["c"], l.DeadBMCs = true, c.deadBMCs
			s := front(l, "b", true, nil)
			l.Run(func(ctx context.Context) {
				got := hostRequests{s, "one"}.Fence(ctx, c.host, requeststest.Silently)
				if got.OK != (c.fails == "") || !strings.Contains(got.Text, c.fails) {
					t.Errorf("the hook gets %+v", got)
				}
				err := s.FenceForRestart(ctx, "one", c.host)
				if !accesstest.ErrorContains(err, c.fails) || accesstest.ErrorContains(err, vmsStay) {
					t.Errorf("the Restarter gets %v", err)
				}
			})
		})
	}
}

// TestStateResponse: a proof counts only while nothing contradicts it, and the response says why it does not.
func TestStateResponse(t *testing.T) {
	const switchedOn = "it was fenced, and has been powered on since"
	const unconfirmed = "it was fenced, and its BMC does not confirm now that it is off: it reports nothing (injected failure)"
	for name, c := range map[string]struct {
		host       string
		off, heard bool
		bmc        error
		want       hostsocket.Host
	}{
		"a node is off":         {host: "c", off: true, want: hostsocket.Host{Name: "c", State: "fenced", Fenced: true, Text: "off twice"}},
		"a node is booting":     {host: "c", want: hostsocket.Host{Name: "c", State: "down", Text: switchedOn}},
		"a node is heard again": {host: "c", heard: true, want: hostsocket.Host{Name: "c", State: "online", Text: switchedOn}},
		"a host is on": {
			host: "kvm7.example.org", want: hostsocket.Host{Name: "kvm7", HostName: "kvm7.example.org", State: opennebula.HostNotFenced, Text: switchedOn},
		},
		"the BMC of a host fails": {
			host: "kvm7.example.org", bmc: accesstest.ErrBroken,
			want: hostsocket.Host{Name: "kvm7", HostName: "kvm7.example.org", State: opennebula.HostNotFenced, Text: unconfirmed},
		},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			l := accesstest.NewLed(t, core.Level)
			l.Silent["c"] = true
			l.Run(func(ctx context.Context) {
				accesstest.Must(front(l, "b", true, nil).FenceHost(ctx, "one", c.host, requeststest.Silently))
			})
			l.Silent["c"], l.Has.Now = !c.heard, l.Has.Now.Add(time.Minute)
			handler := hostRequests{front(l, "b", c.off, c.bmc), "one"}
			if list := handler.List(t.Context()); !list.OK || !slices.Contains(list.Hosts, c.want) {
				t.Errorf("list %+v, want %+v", list, c.want)
			}
			verdict := " is not fenced: "
			if c.want.Fenced {
				verdict = " is fenced: "
			}
			if got := handler.State(t.Context(), c.host); got.OK != c.want.Fenced || got.Text != c.want.Name+verdict+c.want.Text {
				t.Errorf("state %+v", got)
			}
		})
	}
}

func TestHostsThatWereNeverFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := accesstest.NewLed(t, core.Level)
		l.Has.Spec.Nodes[0].Witness = true // it runs no VMs
		handler := hostRequests{front(l, "b", true, nil), "one"}
		want := []hostsocket.Host{
			{Name: "b", State: "online"}, {Name: "c", State: "online"}, {Name: "kvm7", HostName: "kvm7.example.org", State: opennebula.HostNotFenced},
		}
		if got := handler.List(t.Context()); !reflect.DeepEqual(got.Hosts, want) {
			t.Errorf("list %+v", got)
		}
		if got := handler.State(t.Context(), "c"); got.OK || got.Text != "c is not fenced" {
			t.Errorf("state of c: %+v", got)
		}
		if got := handler.State(t.Context(), "kvm8"); got.OK || !strings.Contains(got.Text, "does not know the host") {
			t.Errorf("state of an unknown host: %+v", got)
		}
		l.Grant(nil)
		if got := handler.State(t.Context(), "c"); got.OK || !strings.Contains(got.Text, "one is leaving b") {
			t.Errorf("after the service has stopped: %+v", got)
		}
	})
}

// TestListNeedsTheViewOfALeader: any other view may miss that a fenced node runs again (I3).
func TestListNeedsTheViewOfALeader(t *testing.T) {
	for name, change := range map[string]func(*api.Facts){
		"no quorum":    func(f *api.Facts) { f.Quorum = false },
		"a follower's": func(f *api.Facts) { f.FromFollower = true },
		"a new leader": func(f *api.Facts) { f.View.Settled = false },
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _, _ := newCloud(t, "")
			accesstest.ChangeFacts(s.Daemon, change)
			handler := hostRequests{s, "one"}
			if got := handler.List(t.Context()); got.OK || !strings.Contains(got.Text, "there is no leader") {
				t.Errorf("%+v", got)
			}
		})
	}
}

// TestWhenAFenceIsRequestedAgain: a caller follows the last request while its result is pending or recent.
func TestWhenAFenceIsRequestedAgain(t *testing.T) {
	refused := rpc.Refuse("maintenance mode")
	const later = stateLag + time.Second
	for name, c := range map[string]struct {
		stored core.Request
		err    error
		age    time.Duration
		again  bool
	}{
		"it is open":                   {stored: core.Request{Token: "ours", State: core.RequestOpen}, age: time.Hour},
		"it has just been done":        {stored: core.Request{Token: "ours", State: core.RequestDone}, age: time.Second},
		"it was done earlier":          {stored: core.Request{Token: "ours", State: core.RequestDone}, age: later, again: true},
		"it has just been refused":     {err: refused, age: time.Second},
		"it was refused earlier":       {err: refused, age: later, again: true},
		"another node's is open":       {stored: core.Request{Token: "theirs", State: core.RequestOpen}, err: refused, again: true},
		"there was no leader":          {err: rpc.ErrNoLeader, again: true},
		"State lags behind its commit": {age: time.Second},
		"State has never shown it":     {age: later, again: true},
	} {
		c.stored.Kind, c.stored.Node = core.RequestHostFence, "c"
		cluster := requeststest.Fixed{Has: core.State{Now: core.Time(c.age), Requests: []core.Request{c.stored}}}
		last := hostFence{token: "ours", ended: make(chan struct{}), err: c.err}
		close(last.ended)
		if got := last.isOver(cluster, "c", last.at.Add(c.age)); got != c.again {
			t.Errorf("%s: another request: %t", name, got)
		}
	}
}

// TestFenceAnnouncesItsWatch: only a host without heartbeats is watched, which takes long.
func TestFenceAnnouncesItsWatch(t *testing.T) {
	for name, c := range map[string]struct {
		host             string
		guarded, watched bool
	}{
		"a node":                 {host: "n1"},
		"a host with a guard":    {host: "kvm1", guarded: true},
		"a host without a guard": {host: "kvm1", watched: true},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster := newGuardCloud(t, hostViews{"n2": {}, "n3": {}})
			cluster.Has.Spec.Hosts[0].HostName = ""
			if c.guarded {
				accesstest.PutRow(t, s.Daemon, opennebula.Guards, "kvm1", opennebula.Guard{})
			}
			said := ""
			_, _ = s.FenceHost(accesstest.Within(t, time.Second), "one", c.host, func(text string) { said += text })
			if strings.Contains(said, "watching for at least") != c.watched {
				t.Errorf("said %q", said)
			}
		})
	}
}

// TestFailedRequestForAFence: a refusal is tried once more, because it may be due to another node's request. A missing
// leader is waited for. A host that runs is never tried again.
func TestFailedRequestForAFence(t *testing.T) {
	const patience = 20 * time.Second
	for name, c := range map[string]struct {
		login  int
		commit error
		takes  time.Duration
		says   string
		waits  bool
	}{
		"the host runs":      {login: 0, takes: 300 * time.Millisecond, says: "because it runs"},
		"the leader refuses": {login: accesstest.SshFailed, commit: accesstest.ErrBroken, takes: loginTimeout + hostFenceAgain, says: accesstest.ErrBroken.Error()},
		"there is no leader": {login: accesstest.SshFailed, commit: rpc.ErrNoLeader, takes: patience, says: "n1 is not fenced: ", waits: true},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _, _ := newCloud(t, "")
			s.Cluster = accesstest.InterceptedCluster{Cluster: s.Cluster, Before: func(string) error { return c.commit }}
			accesstest.RespondToLogins(s.Daemon, "n1", func() int { return c.login })
			began, said := time.Now(), ""
			_, err := s.FenceHost(accesstest.Within(t, patience), "one", "n1", func(text string) { said += text })
			if !accesstest.ErrorContains(err, c.says) || time.Since(began) != c.takes || strings.Contains(said, "not fenced yet") != c.waits {
				t.Errorf("%v after %s; said %q", err, time.Since(began), said)
			}
		})
	}
}

func TestCallerStopsWaitingForAFence(t *testing.T) {
	for name, c := range map[string]struct {
		after time.Duration
		says  string
	}{
		"during the login": {time.Second, "c is not fenced: commit request"},
		"during the fence": {2 * loginTimeout, "c is not fenced yet. `keepone status` shows its fence"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			l := accesstest.NewLed(t, core.Level) // its leader decides nothing
			l.Silent["c"] = true
			s := front(l, "b", true, nil)
			accesstest.RespondToLogins(s.Daemon, "c", func() int { return accesstest.SshFailed })
			_, err := s.FenceHost(accesstest.Within(t, c.after), "one", "c", requeststest.Silently)
			if !accesstest.ErrorContains(err, c.says) || !errors.Is(err, context.DeadlineExceeded) {
				t.Error(err)
			}
		})
	}
}
