package repair

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// hypervisors have what really runs on each node.
type hypervisors struct {
	mu    sync.Mutex
	runs  map[core.NodeName][]libvirt.VM
	fails core.NodeName // its libvirt does not answer
}

func (h *hypervisors) set(node core.NodeName, vms ...int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.runs[node] = nil
	for _, id := range vms {
		h.runs[node] = append(h.runs[node], libvirt.VM{ID: id})
	}
}

// listVMs replaces the answers of the nodes to WorkListVMs.
func (h *hypervisors) listVMs(s *Server) {
	call := s.Call
	s.Call = func(ctx context.Context, node core.NodeName, method string, req, resp any) error {
		ask, ok := req.(requests.HolderAsk)
		if !ok || ask.Method != access.WorkListVMs {
			return call(ctx, node, method, req, resp)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		answer := requests.HolderAnswer{Ended: true, Result: accesstest.Must(json.Marshal(access.RunningVMs{VMs: h.runs[node]}))}
		if h.fails == node {
			answer.Error = &rpc.Error{Code: rpc.CodeInternal, Message: "libvirt has not answered for 10s"}
		}
		*resp.(*requests.HolderAnswer) = answer
		return nil
	}
}

// rolledBackCloud is a front-end that was rolled back a minute ago. By its database VM 1 ran on n3, which has rebooted
// since, and VM 2 waits for a host.
func rolledBackCloud(t *testing.T) (*Server, *accesstest.Cluster, *accesstest.Oned, *hypervisors) {
	t.Helper()
	s, cluster, cloud := newCloud(t, core.ReconcileAuto)
	cluster.Change(func(state *core.State) {
		accesstest.Fenced(state, "n1", state.Now.Add(-30*time.Minute))
		state.Machines = map[core.NodeName]core.Machine{"n3": {Booted: state.Now.Add(-20 * time.Minute)}}
		service := state.Services["one"]
		service.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: state.Now.Add(-time.Minute), Epoch: 7}
		state.Services = map[core.ServiceName]core.Service{"one": service}
		state.History = []core.Event{{ID: 1, Kind: core.EventGrant, Service: "one", Epoch: 8, At: state.Now.Add(-time.Minute)}}
	})
	moved, waits := cloud.Add(3, 0), cloud.Add(2, 0)
	moved.State = oned.StatePoweroff
	moved.Current().Action, moved.Current().RunEnd = oned.ActionMonitor, time.Now().Add(-30*time.Second)
	waits.State, waits.Placements = oned.StatePending, nil
	vms := &hypervisors{runs: map[core.NodeName][]libvirt.VM{}}
	vms.listVMs(s)
	return s, cluster, cloud, vms
}

// TestRolledBack: a VM that runs on n2 is not started on n3, where the database has it. Until it is put right,
// OpenNebula's scheduler starts nothing either.
func TestRolledBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud, vms := rolledBackCloud(t)
		vms.set("n2", 1)
		keep(t, s, 10*time.Minute)
		orders := cloud.Taken()
		if slices.ContainsFunc(orders, func(o string) bool { return strings.HasPrefix(o, "vm.") }) || cloud.Hosts[1].State != oned.HostDisabled || cloud.Hosts[2].State != oned.HostDisabled {
			t.Fatalf("did %q; hosts %v and %v", orders, cloud.Hosts[1].State, cloud.Hosts[2].State)
		}
		found, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: "one", Apply: true}, requeststest.Ignore)
		if err != nil || len(found.Findings) != 1 || !strings.Contains(found.Findings[0].Reason, "it runs on n2") {
			t.Fatalf("found %+v, %v", found, err)
		}
		if fenced := cluster.State().Services["one"].TurnedBack; !fenced.Pending() {
			t.Fatal("the comparison counts as done")
		}
		vms.set("n2") // an operator has shut it down
		keep(t, s, time.Minute)
		if cloud.Hosts[1].State != oned.HostMonitored || cloud.Hosts[2].State != oned.HostMonitored || cluster.State().Services["one"].TurnedBack.Pending() {
			t.Errorf("hosts %v and %v, %+v", cloud.Hosts[1].State, cloud.Hosts[2].State, cluster.State().Services["one"].TurnedBack)
		}
		if cloud.VMs[1].State != oned.StateHold { // its disks may have data by now
			t.Errorf("the VM that waited is in state %d", cloud.VMs[1].State)
		}
	})
}

// TestRolledBackUnasked: without the answer of one node nothing starts, until an operator has looked there.
func TestRolledBackUnasked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud, vms := rolledBackCloud(t)
		vms.fails = "n2"
		keep(t, s, 10*time.Minute)
		if orders := cloud.Taken(); slices.ContainsFunc(orders, func(o string) bool { return strings.HasPrefix(o, "vm.") }) {
			t.Fatalf("did %q", orders)
		}
		found, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: "one"}, requeststest.Ignore)
		if text := strings.Join(summary(found), "; "); err != nil || !strings.Contains(text, "keepone opennebula reconcile one --checked n2: operator") {
			t.Fatalf("found %q, %v", text, err)
		}
		if _, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: "one", Checked: []string{"n9"}}, requeststest.Ignore); !rpc.IsRefused(err) {
			t.Errorf("an unknown host: %v", err)
		}
		if _, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: "one", Checked: []string{"n2"}}, requeststest.Ignore); err != nil || cluster.State().Services["one"].TurnedBack.Pending() {
			t.Errorf("after an operator has looked: %v, %+v", err, cluster.State().Services["one"].TurnedBack)
		}
	})
}

// TestOperatorEnablesHost: a host that an operator has enabled is not disabled again.
func TestOperatorEnablesHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud, vms := rolledBackCloud(t)
		vms.set("n2", 1)
		keep(t, s, time.Minute)
		cloud.Mu.Lock()
		cloud.Hosts[2].State = oned.HostMonitored
		cloud.Mu.Unlock()
		keep(t, s, time.Minute)
		if cloud.Hosts[1].State != oned.HostDisabled || cloud.Hosts[2].State != oned.HostMonitored {
			t.Errorf("hosts %v and %v", cloud.Hosts[1].State, cloud.Hosts[2].State)
		}
	})
}

// TestHoldIsCompleted: a host is disabled although the first attempt fails, or the volume has the mark of an
// earlier rollback.
func TestHoldIsCompleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud, vms := rolledBackCloud(t)
		vms.set("n2", 1)
		cloud.Hosts[1].Refuses, cloud.Hosts[2].Marks[onedtest.MarkHeld] = 1, "12345"
		keep(t, s, 2*time.Second)
		if cloud.Hosts[1].State != oned.HostDisabled || cloud.Hosts[2].State != oned.HostDisabled {
			t.Errorf("hosts %v and %v", cloud.Hosts[1].State, cloud.Hosts[2].State)
		}
	})
}

// TestHoldDuringComparison: the hosts are disabled while a look waits for the hypervisors. In the end they are
// enabled again.
func TestHoldDuringComparison(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud, _ := rolledBackCloud(t)
		call := s.Call
		s.Call = func(ctx context.Context, node core.NodeName, method string, req, resp any) error {
			time.Sleep(2 * holdEvery)
			return call(ctx, node, method, req, resp)
		}
		var looks sync.WaitGroup
		looks.Go(func() { _, _ = accesstest.Must(s.newRepair("one", "root", requeststest.Silently)).inspect(t.Context()) })
		keep(t, s, time.Minute)
		looks.Wait()
		if cloud.Hosts[1].State != oned.HostMonitored || cloud.Hosts[2].State != oned.HostMonitored || cluster.State().Services["one"].TurnedBack.Pending() {
			t.Errorf("hosts %v and %v, %+v", cloud.Hosts[1].State, cloud.Hosts[2].State, cluster.State().Services["one"].TurnedBack)
		}
	})
}

// TestHostsOutside: a host that does not run keepone is asked from the front-end's container.
func TestHostsOutside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud, _ := rolledBackCloud(t)
		cloud.AddHost("kvm7")
		answer, failure := "one-1\n", error(nil)
		s.FrontEnds.Run = func(_ context.Context, _ core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
			switch {
			case !slices.Contains(argv, "kvm7"):
				return 0, "", nil
			case strings.Contains(argv[len(argv)-1], "ps -e"):
				return 0, "keepone-end\n", failure
			case strings.Contains(argv[len(argv)-1], "dumpxml"):
				return 0, "<domain type='kvm'>\n<name>one-1</name>\n</domain>\n", failure
			}
			return 0, answer, failure
		}
		look := func() string {
			found, err := s.reconcile(t.Context(), accesstest.Root, opennebula.Reconcile{Service: "one"}, requeststest.Ignore)
			if err != nil {
				t.Fatal(err)
			}
			var all []string
			for _, f := range found.Findings {
				all = append(all, f.Reason)
			}
			return strings.Join(all, "; ")
		}
		if got := look(); !strings.Contains(got, "it runs on kvm7") {
			t.Error(got)
		}
		failure = errors.New("the container is gone")
		if got := look(); !strings.Contains(got, "keepone has to know which VMs run there") || !strings.Contains(got, "the container is gone") {
			t.Error(got)
		}
	})
}

// TestMovedWhileAsking: OpenNebula moves a VM of a lost host while the hypervisors are asked. The operator is not
// told to shut it down.
func TestMovedWhileAsking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now.Add(-30*time.Minute)) })
		vm := cloud.Add(1, oned.LCMUnknown)
		(&hypervisors{runs: map[core.NodeName][]libvirt.VM{"n3": {{ID: vm.ID}}}}).listVMs(s)
		call := s.Call
		s.Call = func(ctx context.Context, node core.NodeName, method string, req, resp any) error {
			cloud.Mu.Lock()
			cloud.Put(vm, oned.LCMRunning, 3)
			cloud.Mu.Unlock()
			return call(ctx, node, method, req, resp)
		}
		found, err := accesstest.Must(s.newRepair("one", "root", requeststest.Silently)).inspect(t.Context())
		if err != nil || len(found) != 1 || found[0].Needs != opennebula.NeedsWait {
			t.Errorf("found %+v, %v", found, err)
		}
	})
}

// TestRolledBackIsReported: the status names a VM that runs elsewhere at once. Users see it as off meanwhile.
func TestRolledBackIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _, vms := rolledBackCloud(t)
		vms.set("n2", 1)
		keep(t, s, 10*time.Second)
		if left := s.RepairsLeft()["one"]; left.Count != 1 || !strings.Contains(left.First, "it runs on n2") {
			t.Errorf("%+v", left)
		}
	})
}

// TestDeletedVMIsNotStartedAfterARollback: the database has VMs 1 and 2 as running on n3. VM 1 was deleted after the
// snapshot. n3 is lost after the comparison.
func TestDeletedVMIsNotStartedAfterARollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud, vms := rolledBackCloud(t)
		cloud.VMs = nil
		deleted, running := cloud.Add(3, oned.LCMRunning), cloud.Add(3, oned.LCMRunning)
		vms.set("n3", running.ID)
		keep(t, s, time.Minute)
		state := cluster.State()
		if list := opennebula.UnconfirmedOf(&state, "one"); !slices.Equal(list.VMs, []int{deleted.ID}) || state.Services["one"].TurnedBack.Pending() {
			t.Fatalf("%+v, %+v", list, state.Services["one"].TurnedBack)
		}
		cloud.Taken()
		cloud.Mu.Lock()
		deleted.LCM, running.LCM = oned.LCMUnknown, oned.LCMUnknown
		cloud.Mu.Unlock()
		cluster.Change(func(state *core.State) {
			accesstest.Fenced(state, "n3", state.Now)
			state.Machines = nil
			cluster.Live["n3"] = core.LiveDown
		})
		keep(t, s, 15*time.Second)
		if orders := cloud.Taken(); !slices.Equal(orders, []string{"vm.action resched 2"}) {
			t.Errorf("did %q", orders)
		}
	})
}

// TestUnconfirmedVMIsWatchedUntilItRuns: an operator starts the VM hours after the rollback.
// With the leader's clock, a VM that was started before the rollback would seem to have been started after it.
func TestTimesOfOpenNebulaAreComparedWithTheClockOfItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _, _ := rolledBackCloud(t)
		accesstest.ChangeFacts(s.Daemon, func(f *api.Facts) { f.At = f.At.Add(-50 * time.Hour) })
		r := accesstest.Must(s.newRepair("one", "", nil))
		accesstest.Must(r.inspect(t.Context()))
		if skew := time.Since(r.facts.Wall); skew > time.Minute {
			t.Errorf("the comparison uses a clock that is %s behind", skew)
		}
	})
}

func TestUnconfirmedVMIsWatchedUntilItRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud, vms := rolledBackCloud(t)
		cloud.VMs = nil
		cloud.Add(3, oned.LCMRunning)
		time.Sleep(reconcileFor)
		time.AfterFunc(30*time.Minute+unconfirmedEvery/2, func() {
			if left := s.RepairsLeft()["one"]; left.Count != 0 {
				t.Errorf("the status names it twice: %+v", left)
			}
			vms.set("n3", 1)
		})
		keep(t, s, 30*time.Minute+2*unconfirmedEvery)
		if state := cluster.State(); !opennebula.UnconfirmedOf(&state, "one").IsEmpty() {
			t.Errorf("%+v", opennebula.UnconfirmedOf(&state, "one"))
		}
	})
}
