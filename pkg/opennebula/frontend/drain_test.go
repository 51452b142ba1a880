package frontend

import (
	"context"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/requests/requeststest"
)

// request asks for a drain or undrain of n3, which the cluster answers at once.
func (c *clouded) request(t *testing.T, s *Server, kind core.RequestKind) (text string, took time.Duration) {
	t.Helper()
	began := time.Now()
	s.Cluster = answeredAtOnce{c}
	defer func() {
		synctest.Wait() // work that the answer did not wait for still reads it
		s.Cluster = c
	}()
	answer, err := s.Do(t.Context(), root, op.Request{Kind: kind, Node: "n3"}, requeststest.Ignore)
	if err != nil || answer.State != core.RequestDone {
		t.Errorf("%s: %+v, %v", kind, answer, err)
	}
	return answer.Text, time.Since(began)
}

// answeredAtOnce answers requests about a node without a leader.
type answeredAtOnce struct{ *clouded }

func (c answeredAtOnce) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	outcome, err := c.clouded.Propose(ctx, command)
	c.Change(func(s *core.State) {
		requests := append([]core.Request(nil), s.Requests...)
		for i := range requests {
			if requests[i].State == core.RequestOpen {
				requests[i].State, requests[i].Answer = core.RequestDone, "n3 is empty and on standby"
			}
		}
		s.Requests = requests
	})
	return outcome, err
}

// TestDrainCountsGuests: a drain says what OpenNebula runs there, and does not depend on the answer.
func TestDrainCountsGuests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		changeFacts(s, func(f *op.Facts) { f.View.Voters = nil }) // no remark about the quorum
		if text, _ := cluster.request(t, s, core.RequestDrain); text != "n3 is empty and on standby" {
			t.Errorf("no guests: %q", text)
		}
		cloud.add(3, 3)
		cloud.add(3, 3)
		cloud.add(2, 3)
		cloud.add(3, 0).state = 8
		want := "n3 is empty and on standby. OpenNebula still runs 2 virtual machines there, which `keepone drain n3 --guests` migrates"
		if text, _ := cluster.request(t, s, core.RequestDrain); text != want {
			t.Errorf("%q, want %q", text, want)
		}
		cloud.mute = true
		text, took := cluster.request(t, s, core.RequestDrain)
		if !strings.Contains(text, "has not reported how many") || took > guestsTimeout+time.Second {
			t.Errorf("OpenNebula does not answer: %q after %s", text, took)
		}
	})
}

// TestDrainGuests: the host is disabled before its VMs are migrated, and enabled by the undrain.
func TestDrainGuests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cloud.add(3, 3)
		cloud.add(2, 3)
		cloud.add(3, 3)
		moved, err := s.moveGuests(t.Context(), root, opennebula.Guests{Node: "n3", For: time.Hour}, requeststest.Ignore)
		if err != nil || moved.Moved != 2 || len(moved.Left) != 0 {
			t.Errorf("%+v, %v", moved, err)
		}
		if got, want := cloud.where(), "n2 RUNNING, n2 RUNNING, n2 RUNNING"; got != want {
			t.Errorf("VMs at the end: %s", got) // a power-off before that would interrupt a migration
		}
		want := []string{`host.update 3 KEEPONE_DRAINED="yes" 1`, "host.status 3 1", "vm.action resched 1", "vm.action resched 3"}
		if got := cloud.taken(); !reflect.DeepEqual(got, want) {
			t.Errorf("did %q, want %q", got, want)
		}
		cluster.Change(func(state *core.State) { setNode(state, core.Node{Name: "n3", State: core.NodeOnline, Standby: true}) })
		if text, _ := cluster.request(t, s, core.RequestUndrain); !strings.Contains(text, "OpenNebula uses it as a host again") || cloud.hosts[2].state != oned.HostMonitored {
			t.Errorf("undrain: %q, host %s", text, cloud.hosts[2].state)
		}
		cloud.hosts[2].state = oned.HostDisabled // by an operator
		cluster.request(t, s, core.RequestUndrain)
		if cloud.hosts[2].state != oned.HostDisabled {
			t.Error("undrain enables a host that an operator has disabled")
		}
	})
}

// TestGuestsUnseen: a drain does not end well only because OpenNebula hides its hosts from the user.
func TestGuestsUnseen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.add(3, 3)
		cloud.group = 1
		moved, err := s.moveGuests(t.Context(), root, opennebula.Guests{Node: "n3", For: time.Hour}, requeststest.Ignore)
		if err == nil || !strings.Contains(err.Error(), "oneuser addgroup USER oneadmin") {
			t.Errorf("%+v, %v", moved, err)
		}
	})
}

// TestGuestsThatStay: the wait ends, with the reason of each VM. A VM that OpenNebula has lost is never
// started elsewhere (I3).
func TestGuestsThatStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.add(3, 3)
		cloud.add(3, 3).pinned = "No host meets SCHED_REQUIREMENTS"
		cloud.add(3, 16)
		began := time.Now()
		moved, err := s.moveGuests(t.Context(), root, opennebula.Guests{Node: "n3", For: time.Hour}, requeststest.Ignore)
		want := opennebula.GuestsMoved{Moved: 1, Left: []opennebula.GuestLeft{
			{VM: 2, Name: "vm2", State: "RUNNING", Reason: "No host meets SCHED_REQUIREMENTS", Service: "one"},
			{VM: 3, Name: "vm3", State: "UNKNOWN", Reason: "OpenNebula does not know whether it runs. Check with `virsh list`", Service: "one"},
		}}
		if err != nil || !reflect.DeepEqual(moved, want) || time.Since(began) > 10*time.Minute {
			t.Errorf("%+v, %v after %s", moved, err, time.Since(began))
		}
		if got, want := cloud.where(), "n2 RUNNING, n3 RUNNING, n3 UNKNOWN"; got != want {
			t.Errorf("VMs: %s, want %s", got, want)
		}
	})
}

// TestGuestsWaitForScheduler: after a migration that has failed, OpenNebula 7 moves no VM for more than 5
// minutes.
func TestGuestsWaitForScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		vm := cloud.add(3, 3)
		vm.pinned = "a migration has failed"
		time.AfterFunc(5*time.Minute+20*time.Second, func() {
			cloud.mu.Lock()
			defer cloud.mu.Unlock()
			vm.pinned = ""
		})
		if moved, err := s.moveGuests(t.Context(), root, opennebula.Guests{Node: "n3", For: time.Hour}, requeststest.Ignore); err != nil || moved.Moved != 1 || len(moved.Left) > 0 {
			t.Errorf("%+v, %v", moved, err)
		}
	})
}

// TestUndrainAfterTimeout: VMs that could not leave a node stay there after its undrain.
func TestUndrainAfterTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		vm := cloud.add(3, 3)
		vm.pinned = "No host meets SCHED_REQUIREMENTS"
		if moved, err := s.moveGuests(t.Context(), root, opennebula.Guests{Node: "n3", For: time.Minute}, requeststest.Ignore); err != nil || len(moved.Left) != 1 {
			t.Fatalf("%+v, %v", moved, err)
		}
		cluster.request(t, s, core.RequestUndrain)
		vm.pinned = ""
		time.Sleep(time.Minute)
		if got, want := cloud.where(), "n3 RUNNING"; got != want {
			t.Errorf("VMs: %s, want %s", got, want)
		}
	})
}

// TestGuestsOfLostNode: VMs of a node that is not online may run, so OpenNebula must not move them (I3).
func TestGuestsOfLostNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cloud.add(1, 16)
		cloud.add(3, 3)
		cluster.live["n3"] = core.LiveDown
		for _, node := range []core.NodeName{"n1", "n3", "n9"} {
			if _, err := s.moveGuests(t.Context(), root, opennebula.Guests{Node: node, For: time.Hour}, requeststest.Ignore); !api.IsRefused(err) {
				t.Errorf("%s: %v", node, err)
			}
		}
		if got := cloud.taken(); got != nil {
			t.Errorf("did %q", got)
		}
	})
}

// TestGuestsWhileFrontEndMoves: the next holder continues.
func TestGuestsWhileFrontEndMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		for range 3 {
			cloud.add(3, 3)
		}
		go func() {
			time.Sleep(3 * time.Second)
			cloud.mu.Lock()
			cloud.mute = true
			cloud.mu.Unlock()
			time.Sleep(time.Minute)
			cluster.Change(func(state *core.State) {
				one := state.Services["one"]
				grant := *one.Grant
				grant.Node = "n1"
				one.Grant = &grant
				state.Services = map[core.ServiceName]core.Service{"one": one}
			})
			cloud.mu.Lock()
			cloud.mute = false
			cloud.mu.Unlock()
		}()
		moved, err := s.moveGuests(t.Context(), root, opennebula.Guests{Node: "n3", For: time.Hour}, requeststest.Ignore)
		if err != nil || len(moved.Left) != 0 || strings.Contains(cloud.where(), "n3") {
			t.Errorf("%+v, %v; VMs: %s", moved, err, cloud.where())
		}
	})
}
