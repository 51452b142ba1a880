package install

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/install/dialogue"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
)

// besideACloud returns an unattended init whose Ceph has the pools of a cloud.
func besideACloud(t *testing.T, isAdmin bool) *firstNode {
	t.Helper()
	c := console.New(strings.NewReader(""), io.Discard, io.Discard)
	answers, err := dialogue.New(c, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	return &firstNode{c: c, a: answers, ceph: cephPlan{isAdmin: isAdmin, pools: []cephcli.Pool{
		{Name: ".mgr", Uses: []string{"mgr"}, Size: 4},
		{Name: "scratch", Uses: []string{"rbd"}, Size: 1},
		{Name: "one", Uses: []string{"rbd"}, Size: 3},
		{Name: "rbd", Uses: []string{"rbd"}, Size: 3},
		{Name: "coded", Uses: []string{"rbd"}, Size: 6, Erased: true},
	}}}
}

// The key of libvirt on every host may read and write the pool of the VMs.
func TestInitCreatesAPoolForKeeponeAlone(t *testing.T) {
	f := besideACloud(t, true)
	pool, err := f.choosePool(t.Context())
	if err != nil || pool != "keepone" || !f.ceph.newPool || !f.ceph.initPool || !f.ceph.needUser {
		t.Errorf("pool %q, %v, %+v", pool, err, f.ceph)
	}
	if got := f.ceph.replication(); got != "with 3 replicas and the CRUSH rule of the pool one" {
		t.Errorf("the new pool is created %s", got)
	}
}

func TestInitLeavesThePoolToTheScriptWithoutTheAdminKey(t *testing.T) {
	f := besideACloud(t, false)
	pool, err := f.choosePool(t.Context())
	if err != nil || pool != "keepone" || !f.ceph.later || f.ceph.newPool || f.ceph.initPool {
		t.Errorf("pool %q, %v, %+v", pool, err, f.ceph)
	}
}

func TestInitCreatesNoPoolWithoutConsent(t *testing.T) {
	for _, given := range []map[string]string{{"ceph-pool": "kepone"}, {"ceph-create-pool": "false"}} {
		f := besideACloud(t, true)
		f.a.Given = given
		if _, err := f.choosePool(t.Context()); !errors.Is(err, console.ErrRefused) {
			t.Errorf("%v: %v", given, err)
		}
	}
}
