package hostfence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

type hostViews = map[core.NodeName]core.HostView

// newGuardCloud returns the server of n2 in a cluster with the standalone host kvm1. views contains what each node
// hears of kvm1. The other nodes are unreachable.
func newGuardCloud(t *testing.T, views hostViews) (*Server, *accesstest.Cluster) {
	t.Helper()
	s, cluster, _ := newCloud(t, "")
	cluster.Change(func(state *core.State) {
		state.Cluster = "test"
		state.Spec.Hosts = []core.HostSpec{{Name: "kvm1", HostName: "hypervisor.example.org", BMC: &core.BMCSpec{}}}
		accesstest.SetNode(state, core.Node{Name: "n1", State: core.NodeDown})
	})
	s.Guards.Port = 7000
	s.Guards.KeyOf = func(core.NodeName) ([]byte, error) { return make([]byte, len(guard.Key{})), nil }
	s.OwnView = func(core.State) core.View { return core.View{Hosts: hostViews{"kvm1": views["n2"]}} }
	s.Call = func(_ context.Context, node core.NodeName, _ string, _, response any) error {
		if node != "n3" {
			t.Errorf("%s is asked, which is this node or is down", node)
		}
		view, reachable := views[node]
		if !reachable {
			return errors.New("no route to host")
		}
		*response.(*requests.HolderAnswer) = requests.HolderAnswer{Ended: true, Result: accesstest.Must(json.Marshal(view))}
		return nil
	}
	return s, cluster
}

func guardStep(ctx context.Context, s *Server, action opennebula.HostGuardAction) (opennebula.HostGuard, error) {
	return s.hostGuard(ctx, accesstest.Root, opennebula.HostGuardRequest{Names: []string{"kvm1"}, Action: action}, nil)
}

func storedGuards(s *Server) map[string]core.BootID {
	state := s.Cluster.State()
	boots := map[string]core.BootID{}
	for name, row := range opennebula.Guards.All(&state) {
		boots[name] = row.Value.Boot
	}
	return boots
}

func TestHostOfAGuardRequest(t *testing.T) {
	for name, c := range map[string]struct {
		names []string
		want  core.NodeName
		fails string
	}{
		"by its name":               {names: []string{"kvm1"}, want: "kvm1"},
		"by its name in OpenNebula": {names: []string{"10.0.0.9", "hypervisor.example.org"}, want: "kvm1"},
		"a node":                    {names: []string{"n3", "kvm1"}, fails: "n3 is a node of the cluster"},
		"an unknown host":           {names: []string{"kvm9"}, fails: "no [[host]] with the name kvm9"},
		"no name":                   {fails: "names no host"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _ := newGuardCloud(t, nil)
			got, err := s.hostGuard(t.Context(), accesstest.Root, opennebula.HostGuardRequest{Names: c.names, Action: opennebula.GuardConf}, nil)
			if got.Name != c.want || !accesstest.ErrorContains(err, c.fails) {
				t.Errorf("%q, %v", got.Name, err)
			}
		})
	}
}

// TestGuardSendsOnEachLink: the guard needs one socket for each link, of that link's address family.
func TestGuardSendsOnEachLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster := newGuardCloud(t, nil)
		for i := range cluster.Has.Spec.Nodes {
			cluster.Has.Spec.Nodes[i].Links = []netip.Addr{netip.MustParseAddr(fmt.Sprint("10.0.0.", i+1)), netip.MustParseAddr(fmt.Sprint("fd00::", i+1))}
		}
		conf, err := guard.ParseConf([]byte(accesstest.Must(guardStep(t.Context(), s, opennebula.GuardConf)).Conf))
		if err != nil || len(conf.Peers) != 3 {
			t.Fatalf("%+v, %v", conf, err)
		}
		if got := fmt.Sprint(conf.Links, conf.Peers[2].Links); got != "[0.0.0.0:0 [::]:0] [10.0.0.3:7000 [fd00::3]:7000]" {
			t.Errorf("its links and those of n3: %s", got)
		}
	})
}

func TestGuardConfIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newGuardCloud(t, nil)
		s.Guards.KeyOf = func(core.NodeName) ([]byte, error) { return nil, accesstest.ErrBroken }
		if _, err := guardStep(t.Context(), s, opennebula.GuardConf); !errors.Is(err, accesstest.ErrBroken) {
			t.Errorf("without a key: %v", err)
		}
	})
}

// TestGuardIsAddedWhenAllNodesHearIt: a node that does not hear the guard would later take the host for lost.
func TestGuardIsAddedWhenAllNodesHearIt(t *testing.T) {
	heard := core.HostView{Live: core.LiveOnline, BootID: "k1"}
	for name, c := range map[string]struct {
		views hostViews
		fails string
	}{
		"all hear it":         {views: hostViews{"n2": heard, "n3": heard}},
		"n3 does not respond": {views: hostViews{"n2": heard}},
		"n3 does not hear it": {hostViews{"n2": heard, "n3": {}}, "do not reach n3."},
		"no node hears it":    {hostViews{"n2": {}, "n3": {}}, "do not reach n2, n3."},
		"its boot is unknown": {hostViews{"n2": {Live: core.LiveOnline}}, "do not reach"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _ := newGuardCloud(t, c.views)
			began := time.Now()
			_, err := guardStep(accesstest.Within(t, time.Minute), s, opennebula.GuardAdd)
			if !accesstest.ErrorContains(err, c.fails) || (storedGuards(s)["kvm1"] == "k1") != (c.fails == "") {
				t.Errorf("%v; guards %v", err, storedGuards(s))
			}
			if took := time.Since(began); err != nil && (took < firstHeartbeatTimeout || took > 2*firstHeartbeatTimeout) {
				t.Errorf("it has waited for %s", took)
			}
		})
	}
}

func TestWaitForAGuardIsCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newGuardCloud(t, hostViews{"n2": {}, "n3": {}})
		began := time.Now()
		if _, err := guardStep(accesstest.Within(t, time.Second), s, opennebula.GuardAdd); err == nil || time.Since(began) != time.Second {
			t.Errorf("%v after %s", err, time.Since(began))
		}
	})
}

// TestGuardStepsCanBeRepeated: a second add keeps the stored boot, because the restart of VMs must notice the new one.
func TestGuardStepsCanBeRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newGuardCloud(t, hostViews{"n2": {Live: core.LiveOnline, BootID: "k2"}})
		accesstest.PutRow(t, s.Daemon, opennebula.Guards, "kvm1", opennebula.Guard{Boot: "k1"})
		if _, err := guardStep(t.Context(), s, opennebula.GuardAdd); err != nil || storedGuards(s)["kvm1"] != "k1" {
			t.Errorf("add: %v; guards %v", err, storedGuards(s))
		}
		for range 2 {
			if _, err := guardStep(t.Context(), s, opennebula.GuardRemove); err != nil || len(storedGuards(s)) > 0 {
				t.Errorf("remove: %v; guards %v", err, storedGuards(s))
			}
		}
	})
}

func TestLeaderForgetsGuardsOfRemovedHosts(t *testing.T) {
	for node, want := range map[core.NodeName][]string{"n1": {"kvm1"}, "n2": {"kvm1", "kvm2"}} { // n1 leads
		accesstest.InBubble(t, string(node), func(t *testing.T) {
			s, _ := newGuardCloud(t, nil)
			s.Node, s.Cluster = node, accesstest.BusyCluster{Cluster: s.Cluster}
			accesstest.PutRow(t, s.Daemon, opennebula.Guards, "kvm1", opennebula.Guard{})
			accesstest.InBackground(t, s.forgetGuards)
			time.Sleep(1500 * time.Millisecond)
			accesstest.PutRow(t, s.Daemon, opennebula.Guards, "kvm2", opennebula.Guard{})
			time.Sleep(time.Second)
			if got := slices.Sorted(maps.Keys(storedGuards(s))); !slices.Equal(got, want) {
				t.Errorf("guards of %q, want %q", got, want)
			}
		})
	}
}

// TestDoubtfulReportOfOff: such a report does not replace the checks that the host does not run.
func TestDoubtfulReportOfOff(t *testing.T) {
	silent := core.HostView{Live: core.LiveDown, Silent: time.Second, BootID: "k1"}
	for name, c := range map[string]struct {
		others core.HostView
		change func(*Server, *core.BMCSpec)
		says   string
	}{
		"the reading has failed": {silent, func(s *Server, _ *core.BMCSpec) {
			s.IsOff = func(context.Context, core.NodeName) (bool, error) { return true, accesstest.ErrBroken }
		}, "for only 1s"},
		"a fence device has no GUID": {silent, func(_ *Server, bmc *core.BMCSpec) {
			bmc.GUID, bmc.Devices = "guid", []core.FenceDevice{{}}
		}, "can log in there"},
		"the daemon stops while a node hears it": {core.HostView{Live: core.LiveOnline}, func(_ *Server, bmc *core.BMCSpec) {
			bmc.GUID = "guid"
		}, context.DeadlineExceeded.Error()},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster := newGuardCloud(t, hostViews{"n2": silent, "n3": c.others})
			accesstest.PutRow(t, s.Daemon, opennebula.Guards, "kvm1", opennebula.Guard{Boot: "k1"})
			accesstest.RespondToLogins(s.Daemon, "hypervisor.example.org", func() int { return 0 })
			c.change(s, cluster.Has.Spec.Hosts[0].BMC)
			if err := s.checkLost(accesstest.Within(t, time.Second), "one", "kvm1"); !accesstest.ErrorContains(err, c.says) {
				t.Errorf("%v, want %q", err, c.says)
			}
		})
	}
}

func TestGuardedHostOfARemovedServiceIsNotFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newGuardCloud(t, hostViews{"n2": {}, "n3": {}})
		accesstest.PutRow(t, s.Daemon, opennebula.Guards, "kvm1", opennebula.Guard{Boot: "k1"})
		if err := s.checkLost(t.Context(), "removed", "kvm1"); !accesstest.ErrorContains(err, "no service") {
			t.Error(err)
		}
	})
}

func TestRemovalRevokesTheKeyOfAGuard(t *testing.T) {
	s, _ := newGuardCloud(t, nil)
	for range 2 {
		if answer, err := guardStep(t.Context(), s, opennebula.GuardRemove); err != nil {
			t.Errorf("%+v, %v", answer, err)
		}
	}
	if state := s.Cluster.State(); state.HostKeyGeneration("kvm1") != 2 {
		t.Errorf("the key was revoked %d times", state.HostKeyGeneration("kvm1"))
	}
}
