//go:build cgo && lab

package rbd

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ceph/go-ceph/rbd"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/ceph/cephtest"
)

// clientAt returns a client on another host, which has a loopback address of its own.
func clientAt(t *testing.T, host netip.Addr) *Conn {
	t.Helper()
	// A client takes the source address of its first connection. The tests have a network namespace of their own.
	route := func(source string) {
		out, err := exec.Command("ip", "route", "replace", "table", "local", "local", "127.0.0.1", "dev", "lo", "src", source).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	route(host.String())
	defer route("127.0.0.1")
	c := control(t, "mender")
	if address, _ := c.Address(); ceph.ClientIP(address) != host {
		t.Fatalf("the client has the address %s", address)
	}
	return c
}

func openAsVM(t *testing.T, c *Conn, volume core.VolumeSpec) *rbd.Image {
	t.Helper()
	img, err := c.open(volume, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = img.Close() })
	return img
}

func writeAsVM(img *rbd.Image) error {
	_, err := img.WriteAt([]byte("data"), 0)
	return errors.Join(err, img.Flush())
}

func TestBlockedHostCannotWrite(t *testing.T) {
	host := []netip.Addr{netip.MustParseAddr("127.0.7.1")}
	written, unwritten := freshImage(t), freshImage(t)
	images := []string{written.Name(), unwritten.Name(), cephtest.Pool + "/missing", "missing/image"}
	owner, idle := openAsVM(t, clientAt(t, host[0]), written), openAsVM(t, clientAt(t, host[0]), unwritten)
	fencer := control(t, "mender")
	if err := writeAsVM(owner); err != nil {
		t.Fatal(err)
	}

	clients, err := fencer.ImageClients(images, true)
	var summary []string
	for _, image := range images {
		c := clients[image]
		summary = append(summary, fmt.Sprint(c.Missing, len(c.Watchers), len(c.Owners), len(c.Responding)))
	}
	if want := []string{"false 1 1 1", "false 1 0 1", "true 0 0 0", "true 0 0 0"}; err != nil || !slices.Equal(summary, want) {
		t.Fatalf("clients %+v, %v", clients, err)
	}

	tool(t, "ceph", "osd", "blocklist", "add", host[0].String(), "600") // an operator's entry, which would expire
	if err := fencer.BlockHost(t.Context(), ceph.HostBlock{Addresses: host, Images: images}); err != nil {
		t.Fatal(err)
	}
	if writeAsVM(idle) == nil {
		t.Error("a client without a lock has written")
	}
	late := clientAt(t, host[0])
	wantCode(t, late.CheckReadable(cephtest.Pool), fault.CodeBlocklisted)
	if blocked, err := late.BlockedHosts(host); err != nil || !slices.Equal(blocked, host) {
		t.Errorf("the host finds the lasting entries %v, %v", blocked, err)
	}

	if err := late.UnblockHost(t.Context(), host); err != nil {
		t.Fatal(err)
	}
	if err := clientAt(t, host[0]).CheckReadable(cephtest.Pool); err != nil {
		t.Errorf("after the release: %v", err)
	}
	if writeAsVM(owner) == nil {
		t.Error("the old lock owner has written after the release")
	}
}

// A standalone host has no key of keepone, and finds its entry with rbd and the key of its VMs.
func TestHostNoticesTheRefusal(t *testing.T) {
	c, here := control(t, "mender"), []netip.Addr{netip.MustParseAddr("127.0.0.1")}
	defer func() { _ = c.UnblockHost(t.Context(), here) }()
	dir, key := t.TempDir(), tool(t, "ceph", "auth", "get-key", "client.ha")
	virsh := fmt.Sprintf("#!/bin/sh\n[ \"$5\" = readable ] && echo %s\n", key)
	if err := os.WriteFile(filepath.Join(dir, "virsh"), []byte(virsh), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for _, want := range []bool{false, true} {
		for _, secret := range []string{"readable", "private"} {
			login := libvirt.CephLogin{Pool: cephtest.Pool, Config: cluster.Client("ha").Conf, User: "ha", Secret: secret}
			if isRefused, err := (libvirt.Host{Run: libvirt.Here}).IsRefusedByCeph(t.Context(), login); isRefused != want || err != nil {
				t.Errorf("with a %s secret: refused: %t, %v", secret, isRefused, err)
			}
		}
		if err := c.BlockHost(t.Context(), ceph.HostBlock{Addresses: here}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestIPv6HostIsBlocked(t *testing.T) {
	c, host := control(t, "mender"), []netip.Addr{netip.MustParseAddr("2001:db8::7")}
	err := c.BlockHost(t.Context(), ceph.HostBlock{Addresses: host})
	before, _ := c.BlockedHosts(host)
	err = errors.Join(err, c.UnblockHost(t.Context(), host))
	if after, _ := c.BlockedHosts(host); err != nil || len(before) != 1 || len(after) != 0 {
		t.Errorf("blocked %v, then %v: %v", before, after, err)
	}
}

// pausedContext has a deadline in the past, and a timer that has not fired yet.
type pausedContext struct{ context.Context }

func (pausedContext) Deadline() (time.Time, bool) { return time.Now().Add(-time.Second), true }

func TestBlocklistIsNotChangedAfterTheDeadline(t *testing.T) {
	c, host := control(t, "mender"), []netip.Addr{netip.MustParseAddr("192.0.2.77")}
	wantBlocked := func(want int, err error) {
		t.Helper()
		if blocked, _ := c.BlockedHosts(host); len(blocked) != want {
			t.Errorf("blocked %v, after %v", blocked, err)
		}
	}
	wantBlocked(0, c.BlockHost(pausedContext{t.Context()}, ceph.HostBlock{Addresses: host}))
	wantBlocked(1, c.BlockHost(t.Context(), ceph.HostBlock{Addresses: host}))
	wantBlocked(1, c.UnblockHost(pausedContext{t.Context()}, host))
}

func TestPermissionToUnblock(t *testing.T) {
	wantCode(t, control(t, "ha").CheckMayUnblock(), fault.CodeNoCap)
	if err := control(t, "mender").CheckMayUnblock(); err != nil {
		t.Error(err)
	}
}

// The pool's number of placement groups is no power of two. They are inactive while the pool needs a second OSD.
func TestBlockWaitsForEveryPlacementGroup(t *testing.T) {
	const pool, groups = "probed", 11
	tool(t, "ceph", "osd", "pool", "create", pool, fmt.Sprint(groups))
	image := freshImage(t, "--size", "4M", "--data-pool", pool)
	c := control(t, "mender")
	objects, err := c.probeObjects(pool)
	if err != nil || len(objects) != groups {
		t.Fatalf("objects %v, %v", objects, err)
	}
	for group, object := range objects {
		var placed struct{ PGID string }
		err := c.query(map[string]any{"prefix": "osd map", "pool": pool, "object": object}, &placed)
		if err != nil || !strings.HasSuffix(placed.PGID, fmt.Sprintf(".%x", group)) {
			t.Errorf("the object for group %d is in %s, %v", group, placed.PGID, err)
		}
	}
	block := ceph.HostBlock{Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.78")}, Images: []string{image.Name()}}
	tool(t, "ceph", "osd", "pool", "set", pool, "size", "2")
	tool(t, "ceph", "osd", "pool", "set", pool, "min_size", "2")
	wantCode(t, c.BlockHost(t.Context(), block), fault.CodeCephAway)
	tool(t, "ceph", "osd", "pool", "set", pool, "size", "1", "--yes-i-really-mean-it")
	if err := c.BlockHost(t.Context(), block); err != nil {
		t.Error(err)
	}
}

func TestOSDThatRespondsIsNotMarkedDown(t *testing.T) {
	c, here := control(t, "admin"), []netip.Addr{netip.MustParseAddr("127.0.0.1")}
	marked, err := c.OSDsUp(storage.OSDs{At: here, MarkSilentDown: true})
	if err != nil || len(marked.OSDs) > 0 {
		t.Fatalf("marked %+v, %v", marked, err)
	}
	if osds, err := c.osdsAt(here); err != nil || len(osds.Up) != 1 {
		t.Errorf("up: %v, %v", osds.Up, err)
	}
}
