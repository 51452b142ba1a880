package hostfence

import (
	"net/netip"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func TestVMsThatHaveWorkedGetTheirOwnWait(t *testing.T) {
	var w workingVMs
	working, failed := core.Impact{WorkingDisk: "one/one-1"}, core.Impact{Failure: "timed out"}
	for _, check := range []struct {
		second int64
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
	} {
		if got := w.note("a", check.found, time.Minute, time.Unix(check.second, 0)).WorkedRecently; got != check.want {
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
		if got := mayBeClientOf(&state, "a", c.client, c.owners); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
	masqueraded := opennebula.HostAddresses{Obstacle: opennebula.FenceObstacle{Kind: opennebula.FenceUnknownAddress}}
	put, err := opennebula.CephAddresses.Put(&state, "a", masqueraded)
	if err != nil {
		t.Fatal(err)
	}
	state.Tables = map[core.TableName]map[string]core.Row{put.Table: {put.Key: {Value: put.Value}}}
	if !mayBeClientOf(&state, "a", other, []string{other}) {
		t.Error("the lock owner does not count, although another node masquerades the machine")
	}
}
