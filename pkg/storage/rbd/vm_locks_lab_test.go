//go:build cgo && lab

package rbd

import (
	"maps"
	"net/netip"
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph/cephtest"
)

func TestVMLocksOfOneMachine(t *testing.T) {
	lost, other := netip.MustParseAddr("127.0.8.1"), netip.MustParseAddr("127.0.8.2")
	onLost, onOther := clientAt(t, lost), clientAt(t, other)
	for name, client := range map[string]*Conn{
		"one-7": onLost, "one-7-12-0": onLost, "one-sys-12-1": onLost, "one-frontend": onLost, "one-8": onOther, "one-9": nil,
	} {
		volume := core.VolumeSpec{Pool: cephtest.Pool, Image: name}
		tool(t, "rbd", "create", volume.Name(), "--size", "4M")
		if client == nil {
			continue
		}
		if err := writeAsVM(openAsVM(t, client, volume)); err != nil {
			t.Fatal(err)
		}
	}
	address, _ := onLost.Address()
	want := map[string][]string{}
	for _, name := range []string{"one-7", "one-7-12-0", "one-sys-12-1"} {
		want[cephtest.Pool+"/"+name] = []string{address}
	}
	c := control(t, "ha")
	got, err := c.VMLocksAt(t.Context(), cephtest.Pool, []netip.Addr{lost})
	if err != nil || !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("found %v, %v", got, err)
	}
	got, err = c.AllLockOwners(append(slices.Collect(maps.Keys(want)), "missing/image"))
	if err == nil || !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the owners are %v, %v", got, err)
	}
	if got, err := c.VMLocksAt(pausedContext{t.Context()}, cephtest.Pool, []netip.Addr{lost}); err == nil {
		t.Errorf("found %v after the deadline", got)
	}
}
