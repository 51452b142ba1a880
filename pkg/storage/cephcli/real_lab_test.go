//go:build lab

package cephcli

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/storage/ceph/cephtest"
)

func TestMain(m *testing.M) {
	os.Exit(nstest.Main(m, func() (func(), error) { return func() {}, nil }))
}

// TestRealCeph creates a pool and a user, and uses the pool as that user.
func TestRealCeph(t *testing.T) {
	cluster, err := cephtest.Start(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cluster.Stop() })
	settings := cluster.Client("admin")
	admin := Client{Conf: settings.Conf, Keyring: settings.Keyring, User: settings.User}
	ctx := t.Context()
	if monitors, err := admin.Monitors(ctx); err != nil || !slices.Equal(monitors, []string{"127.0.0.1"}) {
		t.Errorf("monitors: %v, %v", monitors, err)
	}
	for range 2 { // the second time it exists
		if err := admin.CreatePool(ctx, "vms"); err != nil {
			t.Fatal(err)
		}
	}
	pools, err := admin.Pools(ctx)
	if err != nil || len(pools) != 2 || !pools[0].HasImages() || !pools[1].HasImages() {
		t.Errorf("pools: %+v, %v", pools, err)
	}

	own := admin
	own.User, own.Keyring = "keepone", filepath.Join(t.TempDir(), "keyring")
	put := func(pool string) string {
		t.Helper()
		text, err := admin.PutUser(ctx, "keepone", Caps{Mon: `profile rbd, allow command "osd down"`, OSD: "profile rbd pool=" + pool, Mgr: "allow r"})
		if err == nil {
			err = os.WriteFile(own.Keyring, []byte(text), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	first := put("vms")
	if err := own.CheckPool(ctx, "vms"); err != nil {
		t.Error(err)
	}
	if err := own.CheckPool(ctx, "rbd"); !errors.Is(err, ErrDenied) {
		t.Errorf("a pool without a cap: %v", err)
	}
	if put("rbd") != first {
		t.Error("the user has another key")
	}
	if err := errors.Join(own.CheckPool(ctx, "vms"), own.CheckPool(ctx, "rbd")); err != nil {
		t.Error(err)
	}
	if _, err := own.Pools(ctx); err != nil {
		t.Errorf("keepone's own user can't list the pools: %v", err)
	}
	if _, err := own.PutUser(ctx, "other", Caps{}); !errors.Is(err, ErrDenied) {
		t.Errorf("keepone's user may create users: %v", err)
	}
	unknown := own
	unknown.User = "unknown"
	if _, err := unknown.Pools(ctx); !errors.Is(err, ErrDenied) {
		t.Errorf("an unknown user: %v", err)
	}
}

// TestRealPools: CreatePool and its script give a new pool the same replication, and the key of another pool can't use it.
func TestRealPools(t *testing.T) {
	cluster, err := cephtest.Start(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cluster.Stop() })
	settings := cluster.Client("admin")
	admin := Client{Conf: settings.Conf, Keyring: settings.Keyring, User: settings.User}
	ctx := t.Context()
	run := func(command string) string {
		t.Helper()
		out, err := admin.ceph(ctx, strings.Fields(command)...)
		if err != nil {
			t.Fatalf("ceph %s: %v", command, err)
		}
		return strings.TrimSpace(string(out))
	}
	// The only OSD can serve a pool with two copies, because one is enough for writes.
	run("osd crush rule create-replicated fast default osd")
	run("osd pool create one 8 --rule fast --size 2")
	run("osd pool application enable one rbd")
	run("osd pool create files 8 --size 3")
	run("osd pool application enable files cephfs")

	script := CreatePoolsScript([]string{"by-script", cephtest.Pool})
	if out, err := program.Run(ctx, "env", "CEPH_CONF="+filepath.Join(cluster.Dir, "ceph.conf"), "sh", "-ec", script); err != nil {
		t.Fatalf("run the script: %v: %s", err, out)
	}
	if err := errors.Join(admin.CreatePool(ctx, "keepone"), admin.ShortenReadLease(ctx, "keepone"), admin.CreatePool(ctx, cephtest.Pool)); err != nil {
		t.Fatal(err)
	}
	for pool, want := range map[string]string{
		"keepone":     "size: 2, min_size: 1, crush_rule: fast",
		"by-script":   "size: 2, min_size: 1, crush_rule: fast",
		cephtest.Pool: "size: 1, min_size: 1, crush_rule: replicated_rule",
	} {
		get := "osd pool get " + pool
		if got := run(get+" size") + ", " + run(get+" min_size") + ", " + run(get+" crush_rule"); got != want {
			t.Errorf("pool %s has %s, expected %s", pool, got, want)
		}
	}

	for line := range strings.Lines(run("osd pool ls detail")) {
		isNew := strings.Contains(line, "'keepone'") || strings.Contains(line, "'by-script'")
		if strings.Contains(line, "read_lease_interval 3") != isNew {
			t.Errorf("only the new pools must have a short read lease: %s", line)
		}
	}

	libvirt := Client{Conf: admin.Conf, Keyring: filepath.Join(t.TempDir(), "keyring"), User: "libvirt"}
	text, err := admin.PutUser(ctx, libvirt.User, Caps{Mon: "profile rbd", OSD: "profile rbd pool=one", Mgr: "allow r"})
	if err := errors.Join(err, os.WriteFile(libvirt.Keyring, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := libvirt.CheckPool(ctx, "keepone"); !errors.Is(err, ErrDenied) {
		t.Errorf("the key of the VMs' pool: %v", err)
	}
	for pool, want := range map[string]bool{"one": true, "keepone": false} {
		users, err := admin.UsersOfPool(ctx, pool)
		if err != nil || !slices.Contains(users, "admin") || slices.Contains(users, "libvirt") != want {
			t.Errorf("users of pool %s: %v, %v", pool, users, err)
		}
	}
}
