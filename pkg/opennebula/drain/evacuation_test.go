package drain

import (
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// TestDrainCountsVMs: a drain says what OpenNebula runs there, and does not depend on the answer.
func TestDrainCountsVMs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		accesstest.ChangeFacts(s.Daemon, func(f *api.Facts) { f.View.Voters = nil }) // no remark about the quorum
		if text, _ := cluster.Request(t, s.Daemon, core.RequestDrain); text != "n3 runs no service, and is on standby" {
			t.Errorf("no guests: %q", text)
		}
		cloud.Add(3, 3)
		cloud.Add(3, 3)
		cloud.Add(2, 3)
		cloud.Add(3, 0).State = 8
		want := "n3 runs no service, and is on standby. OpenNebula still runs 2 virtual machines there, which `keepone drain n3 --guests` migrates"
		if text, _ := cluster.Request(t, s.Daemon, core.RequestDrain); text != want {
			t.Errorf("%q, want %q", text, want)
		}
		cloud.Mute = true
		text, took := cluster.Request(t, s.Daemon, core.RequestDrain)
		if !strings.Contains(text, "has not reported how many") || took > vmsTimeout+time.Second {
			t.Errorf("OpenNebula does not answer: %q after %s", text, took)
		}
	})
}

// TestDrainVMs: the host is disabled before its VMs are migrated, and enabled by the undrain.
func TestDrainVMs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cloud.Add(3, 3)
		cloud.Add(2, 3)
		cloud.Add(3, 3)
		moved, err := s.moveVMs(t.Context(), accesstest.Root, opennebula.MoveRequest{Node: "n3", For: time.Hour}, requeststest.Ignore)
		if err != nil || moved.Moved != 2 || len(moved.Left) != 0 {
			t.Errorf("%+v, %v", moved, err)
		}
		if got, want := cloud.Where(), "n2 RUNNING, n2 RUNNING, n2 RUNNING"; got != want {
			t.Errorf("VMs at the end: %s", got) // a power-off before that would interrupt a migration
		}
		want := []string{`host.update 3 KEEPONE_DRAINED="yes" 1`, "host.status 3 1", "vm.migrate 1 2 1 1 -1 0", "vm.migrate 3 2 1 1 -1 0"}
		if got := cloud.Taken(); !reflect.DeepEqual(got, want) {
			t.Errorf("did %q, want %q", got, want)
		}
		cluster.Change(func(state *core.State) {
			accesstest.SetNode(state, core.Node{Name: "n3", State: core.NodeOnline, Standby: true})
		})
		if text, _ := cluster.Request(t, s.Daemon, core.RequestUndrain); !strings.Contains(text, "OpenNebula uses it as a host again") || cloud.Hosts[2].State != oned.HostMonitored {
			t.Errorf("undrain: %q, host %s", text, cloud.Hosts[2].State)
		}
		cloud.Hosts[2].State = oned.HostDisabled // by an operator
		cluster.Request(t, s.Daemon, core.RequestUndrain)
		if cloud.Hosts[2].State != oned.HostDisabled {
			t.Error("undrain enables a host that an operator has disabled")
		}
	})
}

// TestVMsUnseen: a drain does not end well only because OpenNebula hides its hosts from the user.
func TestVMsUnseen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.Add(3, 3)
		cloud.Group = 1
		moved, err := s.moveVMs(t.Context(), accesstest.Root, opennebula.MoveRequest{Node: "n3", For: time.Hour}, requeststest.Ignore)
		if err == nil || !strings.Contains(err.Error(), "oneuser addgroup USER oneadmin") {
			t.Errorf("%+v, %v", moved, err)
		}
	})
}

// TestVMsThatStay: the wait ends, with the reason of each VM. A VM that OpenNebula has lost is never
// started elsewhere (I3).
func TestVMsThatStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.Add(3, 3)
		cloud.Add(3, 3).Unplaceable = "No host meets SCHED_REQUIREMENTS"
		cloud.Add(3, 16)
		began := time.Now()
		moved, err := s.moveVMs(t.Context(), accesstest.Root, opennebula.MoveRequest{Node: "n3", For: time.Hour}, requeststest.Ignore)
		want := opennebula.VMsMoved{Moved: 1, Left: []opennebula.VMLeft{
			{VM: 2, Name: "vm2", State: "RUNNING", Reason: "No host meets SCHED_REQUIREMENTS", Service: "one"},
			{VM: 3, Name: "vm3", State: "UNKNOWN", Reason: "OpenNebula does not know whether it runs. Check with `virsh list`", Service: "one"},
		}}
		if err != nil || !reflect.DeepEqual(moved, want) || time.Since(began) > 10*time.Minute {
			t.Errorf("%+v, %v after %s", moved, err, time.Since(began))
		}
		if got, want := cloud.Where(), "n2 RUNNING, n3 RUNNING, n3 UNKNOWN"; got != want {
			t.Errorf("VMs: %s, want %s", got, want)
		}
	})
}

// TestVMsWaitForScheduler: after a migration that has failed, OpenNebula 7 moves no VM for more than 5
// minutes.
func TestVMsWaitForScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		vm := cloud.Add(3, 3)
		vm.Unplaceable = "a migration has failed"
		time.AfterFunc(5*time.Minute+20*time.Second, func() {
			cloud.Mu.Lock()
			defer cloud.Mu.Unlock()
			vm.Unplaceable = ""
		})
		if moved, err := s.moveVMs(t.Context(), accesstest.Root, opennebula.MoveRequest{Node: "n3", For: time.Hour}, requeststest.Ignore); err != nil || moved.Moved != 1 || len(moved.Left) > 0 {
			t.Errorf("%+v, %v", moved, err)
		}
	})
}

// TestUndrainAfterTimeout: VMs that could not leave a node stay there after its undrain.
func TestUndrainAfterTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		vm := cloud.Add(3, 3)
		vm.Unplaceable = "No host meets SCHED_REQUIREMENTS"
		if moved, err := s.moveVMs(t.Context(), accesstest.Root, opennebula.MoveRequest{Node: "n3", For: time.Minute}, requeststest.Ignore); err != nil || len(moved.Left) != 1 {
			t.Fatalf("%+v, %v", moved, err)
		}
		cluster.Request(t, s.Daemon, core.RequestUndrain)
		vm.Unplaceable = ""
		time.Sleep(time.Minute)
		if got, want := cloud.Where(), "n3 RUNNING"; got != want {
			t.Errorf("VMs: %s, want %s", got, want)
		}
	})
}

// TestVMsOfLostNode: VMs of a node that is not online may run, so OpenNebula must not move them (I3).
func TestVMsOfLostNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cloud.Add(1, 16)
		cloud.Add(3, 3)
		cluster.Live["n3"] = core.LiveDown
		for _, node := range []core.NodeName{"n1", "n3", "n9"} {
			if _, err := s.moveVMs(t.Context(), accesstest.Root, opennebula.MoveRequest{Node: node, For: time.Hour}, requeststest.Ignore); !rpc.IsRefused(err) {
				t.Errorf("%s: %v", node, err)
			}
		}
		if got := cloud.Taken(); got != nil {
			t.Errorf("did %q", got)
		}
	})
}

// TestVMsWhileFrontEndMoves: the next holder continues.
func TestVMsWhileFrontEndMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		for range 3 {
			cloud.Add(3, 3)
		}
		go func() {
			time.Sleep(3 * time.Second)
			cloud.Mu.Lock()
			cloud.Mute = true
			cloud.Mu.Unlock()
			time.Sleep(time.Minute)
			cluster.Change(func(state *core.State) {
				one := state.Services["one"]
				grant := *one.Grant
				grant.Node = "n1"
				one.Grant = &grant
				state.Services = map[core.ServiceName]core.Service{"one": one}
			})
			cloud.Mu.Lock()
			cloud.Mute = false
			cloud.Mu.Unlock()
		}()
		moved, err := s.moveVMs(t.Context(), accesstest.Root, opennebula.MoveRequest{Node: "n3", For: time.Hour}, requeststest.Ignore)
		if err != nil || len(moved.Left) != 0 || strings.Contains(cloud.Where(), "n3") {
			t.Errorf("%+v, %v; VMs: %s", moved, err, cloud.Where())
		}
	})
}
