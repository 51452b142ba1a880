package repair

import (
	"context"
	"errors"
	"io"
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
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	onecloud "github.com/keepone-ha/keepone/pkg/opennebula/cloud"
)

// summary returns the command of each finding, with what became of it.
func summary(found opennebula.Reconciled) []string {
	var all []string
	for _, f := range found.Findings {
		text := f.Command
		switch {
		case f.Done:
			text += ": done"
		case f.Failure != "":
			text += ": " + f.Failure
		default:
			text += ": " + string(f.Needs)
		}
		all = append(all, text)
	}
	return all
}

// TestReconcile: one call repairs all that is safe, and a second one finds nothing to do.
func TestReconcile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now.Add(-30*time.Minute)) })
		cloud.Add(1, 16) // lost with n1
		cloud.Add(1, 69) // was being backed up on n1
		cloud.Add(2, 2)  // its start was interrupted
		cloud.Add(1, 16).Current().Datastore = onedtest.LocalDatastore
		cloud.Add(3, 3)
		list := func(apply bool) []string {
			t.Helper()
			found, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: "one", Apply: apply}, requeststest.Ignore)
			if err != nil {
				t.Fatal(err)
			}
			return summary(found)
		}
		want := []string{"onevm resched 1: command", "onevm recover --failure 2: command", "onevm resume 4: operator", "onevm recover --retry 3: command"}
		if got := list(false); !reflect.DeepEqual(got, want) {
			t.Fatalf("found %q, want %q", got, want)
		}
		if got := cloud.Taken(); got != nil {
			t.Fatalf("listing changes OpenNebula: %q", got)
		}
		want = []string{
			"onevm resched 1: done", "onevm recover --failure 2: done", "onevm recover --retry 3: done", "onehost enable 1: done",
			": wait", ": wait", // for the scheduler, and for the monitoring of n1
			"onevm resume 4: operator",
		}
		if got := list(true); !reflect.DeepEqual(got, want) {
			t.Errorf("applied %q, want %q", got, want)
		}
		time.Sleep(time.Minute) // OpenNebula notices that n1 is still away
		if got, want := list(true), []string{"onevm resched 2: done", ": wait", "onevm resume 4: operator"}; !reflect.DeepEqual(got, want) {
			t.Errorf("applied %q, want %q", got, want)
		}
		time.Sleep(time.Minute)
		if got, want := cloud.Where(), "n2 RUNNING, n2 RUNNING, n2 RUNNING, n1 UNKNOWN, n3 RUNNING"; got != want {
			t.Errorf("VMs: %s, want %s", got, want)
		}
		cloud.Taken()
		if got := list(true); !reflect.DeepEqual(got, []string{"onevm resume 4: operator"}) || cloud.Taken() != nil {
			t.Errorf("a repetition does %q", got)
		}
		events := 0
		for _, e := range cluster.State().History {
			if e.Kind == core.EventRepair {
				events++
			}
		}
		if events != 5 {
			t.Errorf("%d events for 5 commands", events)
		}
	})
}

// TestReconcileChanged: a VM that has changed since the look is left alone.
func TestReconcileChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now) })
		vm := cloud.Add(1, 16)
		r, err := s.newRepair("one", "root", func(string) {})
		if err != nil {
			t.Fatal(err)
		}
		found, err := r.inspect(t.Context())
		if err != nil || len(found) != 1 {
			t.Fatalf("%+v, %v", found, err)
		}
		cloud.Put(vm, oned.LCMRunning, 3) // the host hook was faster
		if err := r.run(t.Context(), found[0]); !errors.Is(err, onecloud.ErrChanged) || cloud.Taken() != nil {
			t.Fatalf("run = %v", err)
		}
		cloud.Put(vm, oned.LCMUnknown, 1)
		cluster.Change(func(state *core.State) {
			accesstest.SetNode(state, core.Node{Name: "n1", State: core.NodeOnline, BootID: "new"})
		})
		if err := r.run(t.Context(), found[0]); !errors.Is(err, onecloud.ErrChanged) || cloud.Taken() != nil {
			t.Fatalf("the host has booted: run = %v", err)
		}
		cluster.Change(func(state *core.State) { accesstest.SetNode(state, r.facts.State.Nodes["n1"]) })
		if vm.LCM = 3; len(accesstest.Must(r.inspect(t.Context()))) != 1 {
			t.Error("a VM that OpenNebula counts as running on a lost host is not found")
		}
		found = accesstest.Must(r.inspect(t.Context()))
		vm.LCM = 16 // OpenNebula has noticed
		if err := r.run(t.Context(), found[0]); !errors.Is(err, onecloud.ErrChanged) || cloud.Taken() != nil {
			t.Errorf("OpenNebula has corrected it: run = %v", err)
		}
	})
}

// changing changes a VM while it commits the record of an order.
type changing struct {
	*accesstest.Cluster
	change func()
}

func (c changing) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	c.change()
	return c.Cluster.Propose(ctx, command)
}

// TestReconcileRecreate: a recreation deletes the disks of a VM that runs, so the VM is checked again
// right before it.
func TestReconcileRecreate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now.Add(-30*time.Minute)) })
		vm := cloud.Add(1, 1)
		s.FrontEnds.Run = func(context.Context, core.ServiceName, oned.User, []string, io.Reader) (int, string, error) {
			cloud.Put(vm, oned.LCMRunning, 3) // an operator was faster
			return 0, "", nil
		}
		found, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: "one", Apply: true}, requeststest.Ignore)
		if want := []string{"onevm recover --recreate 1: " + onecloud.ErrChanged.Error()}; err != nil || !reflect.DeepEqual(summary(found), want) {
			t.Errorf("%q, %v", summary(found), err)
		}
		if got := cloud.Taken(); got != nil {
			t.Errorf("did %q", got)
		}
	})
}

// TestReconcileFencesLast: a fence may take minutes, and nothing waits for it that does not need it.
func TestReconcileFencesLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cluster.Change(func(state *core.State) {
			accesstest.SetNode(state, core.Node{Name: "n1", State: core.NodeDown, BootID: "boot of n1"})
		})
		cloud.Add(1, 16)
		cloud.Add(2, 1)
		found, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: "one", Apply: true}, requeststest.Ignore)
		want := []string{"onevm recover --retry 2: done", "keepone fence n1: done", "onevm resched 1: done", ": wait"} // for the scheduler
		if err != nil || !reflect.DeepEqual(summary(found), want) {
			t.Errorf("%q, %v, want %q", summary(found), err, want)
		}
	})
}

// TestReconcileLogin: a user who sees no hosts must not read that nothing is left to repair.
func TestReconcileLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		ask := func() string {
			_, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: "one"}, requeststest.Ignore)
			if !rpc.IsRefused(err) {
				t.Errorf("%v", err)
			}
			return err.Error()
		}
		cloud.Refuse = 256 // a failed login
		if text := ask(); !strings.Contains(text, "keepone service shell one") {
			t.Errorf("wrong password: %s", text)
		}
		cloud.Refuse, cloud.Group = 0, 1
		if text := ask(); !strings.Contains(text, "oneuser addgroup USER oneadmin") {
			t.Errorf("another group: %s", text)
		}
	})
}

// TestReconcileSlowly: looking takes a small part of the time of an oned that is busy.
func TestReconcileSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, core.ReconcileAuto)
		cloud.Add(2, 3)
		cloud.Takes = 5 * time.Second
		keep(t, s, 20*time.Minute)
		time.Sleep(cloud.Takes) // the last call ends
		cloud.Mu.Lock()
		defer cloud.Mu.Unlock()
		if busy := time.Duration(cloud.Calls) * cloud.Takes; busy > 5*time.Minute {
			t.Errorf("oned was busy for %s of 20 minutes", busy)
		}
	})
}

func TestReconcileRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cloud.Add(1, 16)
		for service, want := range map[core.ServiceName]string{"other": "has not found OpenNebula", "third": "no service"} {
			if _, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: service, Apply: true}, requeststest.Ignore); !rpc.IsRefused(err) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", service, err)
			}
		}
		s.Facts = func(ctx context.Context) api.Facts { f := cluster.Facts(ctx); f.Quorum = false; return f }
		if _, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: "one", Apply: true}, requeststest.Ignore); rpc.CodeOf(err) != rpc.CodeNoQuorum {
			t.Errorf("without a quorum: %v", err)
		}
		if got := cloud.Taken(); got != nil {
			t.Errorf("did %q", got)
		}
	})
}

// keep runs KeepReconciled for a time, as one daemon does.
func keep(t *testing.T, s *Server, lasts time.Duration) {
	t.Helper()
	ctx, end := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); s.KeepReconciled(ctx) }()
	time.Sleep(lasts)
	end()
	<-ended
}

// TestReconcileAuto: after a failover every VM runs again, also one whose host was not fenced before. A
// restart of the daemon repeats nothing.
func TestReconcileAuto(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, core.ReconcileAuto)
		cluster.Change(func(state *core.State) {
			accesstest.SetNode(state, core.Node{Name: "n1", State: core.NodeDown, BootID: "boot of n1"})
		})
		cloud.Add(1, 16)
		cloud.Add(2, 1)
		keep(t, s, 20*time.Second)
		keep(t, s, 3*time.Minute)
		if got, want := cloud.Where(), "n2 RUNNING, n2 RUNNING"; got != want {
			t.Errorf("VMs: %s, want %s", got, want)
		}
		if got, want := cloud.Taken(), []string{"vm.recover 2 2", "vm.action resched 1"}; !reflect.DeepEqual(got, want) {
			t.Errorf("did %q, want %q", got, want)
		}
		fences := 0
		for _, r := range cluster.State().Requests {
			if r.Kind == core.RequestHostFence {
				fences++
			}
		}
		if fences != 1 {
			t.Errorf("%d requests to fence n1", fences)
		}
	})
}

// TestReconcileReport: by default the status only says what is left, until it is repaired.
func TestReconcileReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, core.ReconcileReport)
		cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now.Add(-30*time.Minute)) })
		vm := cloud.Add(1, 16)
		ctx, end := context.WithCancel(t.Context())
		defer end()
		go s.KeepReconciled(ctx)
		time.Sleep(2 * time.Hour)
		left := s.RepairsLeft()
		if one := left["one"]; len(left) != 1 || one.Count != 1 || !strings.Contains(one.First, "VM vm1 on n1 (UNKNOWN): its host is off") {
			t.Errorf("left = %+v", left)
		}
		cloud.Mu.Lock()
		cloud.Put(vm, oned.LCMRunning, 3)
		cloud.Mu.Unlock()
		time.Sleep(leftEvery + time.Minute)
		if left := s.RepairsLeft()["one"]; left.Count != 0 || cloud.Taken() != nil {
			t.Errorf("left = %+v", left)
		}
	})
}

// TestReconcileInterrupted: what is left to do ends with maintenance mode, and with a move of the
// front-end.
func TestReconcileInterrupted(t *testing.T) {
	for name, interrupt := range map[string]func(*core.State){
		"maintenance mode": func(state *core.State) { state.Maintenance.On = true },
		"a failover":       func(state *core.State) { state.Services = nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			s, cluster, cloud := newCloud(t, core.ReconcileAuto)
			cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now.Add(-30*time.Minute)) })
			cloud.Add(1, 16)
			cloud.Add(1, 16)
			s.Cluster = changing{cluster, func() { cluster.Change(interrupt) }} // with the record of the commands
			keep(t, s, 5*time.Minute)
			if got := cloud.Taken(); got != nil {
				t.Errorf("%s: did %q", name, got)
			}
		})
	}
}

// TestReconcileInMaintenance: keepone changes nothing in maintenance mode.
func TestReconcileInMaintenance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, core.ReconcileAuto)
		cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now); state.Maintenance.On = true })
		cloud.Add(1, 16)
		keep(t, s, 10*time.Minute)
		if got := cloud.Taken(); got != nil {
			t.Errorf("did %q", got)
		}
	})
}
