package hostfence

import (
	"net/netip"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

func TestVMsThatHaveWorkedGetTheirOwnWait(t *testing.T) {
	var w workingVMs
	working, failed := core.Impact{WorkingDisk: "one/one-1"}, core.Impact{Failure: "timed out"}
	for _, check := range []struct {
		second int64
		silent time.Duration
		found  core.Impact
		want   bool
	}{
		{second: 0},
		{second: 30, found: working},
		{second: 60, want: true},
		{second: 90, found: failed},
		{second: 120, want: true},
		{second: 179, want: true},
		{second: 180},
		{second: 200, found: working},
		{second: 1000}, // another silence
		{second: 1100, found: working},
		{second: 1170, silent: time.Minute}, // heard since
		{second: 1200, found: working},
		{second: 1230, silent: 2 * time.Minute, want: true},
	} {
		of := vmCheck{machine: "a", at: time.Unix(check.second, 0), silent: check.silent, patience: time.Minute}
		if got := w.note(of, check.found).WorkedRecently; got != check.want {
			t.Errorf("at %d s: %t", check.second, got)
		}
	}
}

func TestClientsThatMayBeTheVM(t *testing.T) {
	state := core.State{Spec: core.Spec{Nodes: []core.NodeSpec{
		{Name: "a", Links: []netip.Addr{netip.MustParseAddr("192.0.2.1")}},
		{Name: "b", Links: []netip.Addr{netip.MustParseAddr("192.0.2.2")}},
	}}}
	const own, other, unknown = "192.0.2.1:0/1", "192.0.2.2:0/1", "192.0.2.9:0/1"
	for name, c := range map[string]struct {
		client string
		owners []string
		want   bool
	}{
		"at its address":                 {own, nil, true},
		"the lock owner behind a router": {unknown, []string{unknown}, true},
		"the target of a migration":      {other, []string{other}, false},
		"a mirror beside the lock owner": {unknown, []string{own}, false},
		"a backup on another node":       {other, nil, false},
		"no lock and no known address":   {unknown, nil, true},
	} {
		if got := mayBeClientOf(&state, "a", c.client, c.owners, nil); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
	masqueraded := opennebula.HostAddresses{Obstacle: opennebula.FenceObstacle{Kind: opennebula.FenceUnknownAddress}}
	put, err := opennebula.CephAddresses.Put(&state, "a", masqueraded)
	if err != nil {
		t.Fatal(err)
	}
	state.Tables = map[core.TableName]map[string]core.Row{put.Table: {put.Key: {Value: put.Value}}}
	if !mayBeClientOf(&state, "a", other, []string{other}, nil) {
		t.Error("the lock owner does not count, although another node masquerades the machine")
	}
}

func TestMirrorOfAnUnlockedDiskIsNoWorkingVM(t *testing.T) {
	const mirror, silent, vm = "192.0.2.9:0/1", "192.0.2.1:0/1", "192.0.2.1:0/2"
	clients := map[string]ceph.ImageClients{
		"one/locked":   {Owners: []string{silent}, Responding: []string{mirror}},
		"one/unlocked": {Responding: []string{mirror}},
	}
	if disk := firstWorkingDisk(&core.State{}, "h1", clients); disk != "" {
		t.Errorf("the mirror of %s counts as a VM", disk)
	}
	clients["one/unlocked"] = ceph.ImageClients{Responding: []string{mirror, vm}}
	if disk := firstWorkingDisk(&core.State{}, "h1", clients); disk != "one/unlocked" {
		t.Errorf("a VM that has not written yet is missed: got %q", disk)
	}
}

func TestVMWithTheOldLockOfAnotherMachineIsNoMirror(t *testing.T) {
	state := core.State{Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "a", Links: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}}}}
	clients := map[string]ceph.ImageClients{
		"one/restarted": {Owners: []string{"192.0.2.1:0/1"}, Responding: []string{"192.0.2.9:0/1"}},
		"one/unlocked":  {Responding: []string{"192.0.2.9:0/2"}},
	}
	if disk := firstWorkingDisk(&state, "h1", clients); disk != "one/unlocked" {
		t.Errorf("the VMs on a host with a new address are missed: got %q", disk)
	}
}

func TestFailedProbesOfAnEarlierSilenceDoNotCount(t *testing.T) {
	var probes failedProbes
	for _, check := range []struct {
		second, silent int64
		wantFailure    bool
	}{
		{second: 60, silent: 60, wantFailure: true},
		{second: 130, silent: 60, wantFailure: true}, // heard since
		{second: 190, silent: 120},
	} {
		of := vmCheck{machine: "a", at: time.Unix(check.second, 0), silent: time.Duration(check.silent) * time.Second, patience: time.Minute}
		if got := probes.limit(of, core.Impact{Failure: "timed out"}); (got.Failure != "") != check.wantFailure {
			t.Errorf("at %d s: failure %q", check.second, got.Failure)
		}
	}
}
