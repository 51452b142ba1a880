package release

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestParseLayerName(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		uuid      string
		service   core.ServiceName
		top, ours bool
	}{
		{DeviceMapperName("one", 7) + "\n", "one", true, true},
		{DeviceMapperName("one-7", 12), "one-7", true, true},
		{DeviceMapperName("one", 7) + "-cache", "one", false, true},
		{DeviceMapperName("one-7", 12) + "-cache", "one-7", false, true},
		{"keepone-one", "", false, false},
		{"keepone--7", "", false, false},
		{"keepone-7", "", false, false},
		{"keepone-one-cache-meta", "", false, false},
		{"LVM-keepone-one-7", "", false, false},
		{"", "", false, false},
	} {
		if service, top, ours := parseLayerName(c.uuid); service != c.service || top != c.top || ours != c.ours {
			t.Errorf("%q: %q, top %t, ours %t", c.uuid, service, top, ours)
		}
	}
}

// fakeSysfs has a mapped image with a cache over it, and devices of other volumes.
func fakeSysfs(t *testing.T) kernelDevices {
	t.Helper()
	sys := t.TempDir()
	for path, text := range map[string]string{
		"bus/rbd/devices/0/pool": "rbd\n", "bus/rbd/devices/0/name": "one\n",
		"bus/rbd/devices/0/current_snap": "-\n", "bus/rbd/devices/0/pool_ns": "\n",
		"bus/rbd/devices/1/pool": "rbd\n", "bus/rbd/devices/1/name": "guest\n",
		// A backup of the image, and an image of another pool namespace.
		"bus/rbd/devices/2/pool": "rbd\n", "bus/rbd/devices/2/name": "one\n", "bus/rbd/devices/2/current_snap": "nightly\n",
		"bus/rbd/devices/3/pool": "rbd\n", "bus/rbd/devices/3/name": "one\n", "bus/rbd/devices/3/pool_ns": "test\n",
		"block/dm-0/dm/uuid": "LVM-x\n",
		"block/dm-2/dm/uuid": DeviceMapperName("one", 7) + "-cache\n",
		"block/dm-3/dm/uuid": DeviceMapperName("one", 7) + "\n",
		"block/dm-4/dm/uuid": DeviceMapperName("one-7", 7) + "\n",
	} {
		full := filepath.Join(sys, path)
		if err := os.MkdirAll(filepath.Dir(full), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(full, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return kernelDevices{sys: sys, dev: "/dev"}
}

// TestCacheIsFound: devices over the image are found, and are listed before it (I7).
func TestCacheIsFound(t *testing.T) {
	t.Parallel()
	k := fakeSysfs(t)
	want := deviceQuery{service: "one", kind: KindKRBD, pool: "rbd", image: "one"}
	if got, err := k.Find(t.Context(), want); err != nil || !reflect.DeepEqual(got, []string{"/dev/dm-3", "/dev/dm-2", "/dev/rbd0"}) {
		t.Errorf("found %v, %v", got, err)
	}
	want.image = "gone" // an operator has unmapped it by force
	if got, err := k.Find(t.Context(), want); err != nil || len(got) != 2 {
		t.Errorf("found %v, %v", got, err)
	}
	// A device that belongs to another volume is left alone.
	for _, device := range []string{"/dev/dm-0", "/dev/dm-4", "/dev/dm-9"} {
		if err := k.Detach(t.Context(), device, want); err != nil {
			t.Errorf("%s: %v", device, err)
		}
	}
}

// TestFindRBDByClientAddress: an operator may map the image to repair it, on a node that has a
// record of it. Only the mapping of the recorded client is found. Without a recorded address all of
// them are, because none may stay (I7).
func TestFindRBDByClientAddress(t *testing.T) {
	t.Parallel()
	k := fakeSysfs(t)
	for id, address := range map[string]string{"0": "10.0.0.1:0/42", "5": "10.0.0.1:0/43"} {
		dir := filepath.Join(k.sys, "bus/rbd/devices", id)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		for name, text := range map[string]string{"pool": "rbd", "name": "one", "client_addr": address} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	r := Record{Service: "two", Storage: Storage{Kind: KindKRBD, Pool: "rbd", Image: "one"}}
	h := newFakeHost().host()
	h.devices = k
	for address, want := range map[string][]string{
		"": {"/dev/rbd0", "/dev/rbd5"}, "10.0.0.1:0/42": {"/dev/rbd0"}, "10.0.0.1:0/7": nil,
	} {
		r.Storage.Address = address
		stop := &teardown{host: h, runDir: t.TempDir(), record: r}
		if got, err := k.Find(t.Context(), stop.deviceQuery()); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("client %q: found %v, %v", address, got, err)
		}
		if f, err := h.readFacts(t.TempDir(), r); err != nil || f.MapperAlive != (want != nil) {
			t.Errorf("client %q: %+v, %v", address, f, err)
		}
	}
}

// TestReadBypassesCache: a volume is healthy only if both its top device and the image can be read
// (I8). A cache still answers when the storage client was cut off. The image still answers when the
// device over it refuses everything after a failed write, and XFS records no error for that.
func TestReadBypassesCache(t *testing.T) {
	t.Parallel()
	k := fakeSysfs(t)
	k.readProgram = func() string { return "" }
	k.dev = t.TempDir()
	for _, below := range []string{"rbd0", "dm-2"} {
		if err := os.MkdirAll(filepath.Join(k.sys, "block/dm-3/slaves", below), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		answer []string
		want   error
	}{{[]string{"dm-3"}, unix.ENOENT}, {[]string{"rbd0"}, unix.ENOENT}, {[]string{"dm-3", "rbd0"}, nil}} {
		for _, device := range tt.answer {
			if err := os.WriteFile(filepath.Join(k.dev, device), make([]byte, 8192), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := k.Read(t.Context(), filepath.Join(k.dev, "dm-3")); !errors.Is(err, tt.want) {
			t.Errorf("only %v can be read: got %v", tt.answer, err)
		}
		for _, device := range tt.answer {
			if err := os.Remove(filepath.Join(k.dev, device)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestFileSystemError: mount(8) uses the name of a device mapper device, and sysfs its number.
func TestFileSystemError(t *testing.T) {
	t.Parallel()
	sys := t.TempDir()
	for _, dir := range []string{"dev/block", "fs/ext4/dm-3"} {
		if err := os.MkdirAll(filepath.Join(sys, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("../../devices/virtual/block/dm-3", filepath.Join(sys, "dev/block/253:3")); err != nil {
		t.Fatal(err)
	}
	m := Mount{Major: 253, Minor: 3, Path: "/v/one", Type: "ext4", Source: "/dev/mapper/" + DeviceMapperName("one", 7)}
	for count, broken := range map[string]bool{"0\n": false, "2\n": true} {
		if err := os.WriteFile(filepath.Join(sys, "fs/ext4/dm-3/errors_count"), []byte(count), 0o600); err != nil {
			t.Fatal(err)
		}
		if why := (kernelMounts{sys: sys}).FileSystemError(m); (why != "") != broken {
			t.Errorf("%q: %q", count, why)
		}
	}
}

// TestDirtyCacheStatus: a cache with blocks that are not in the image must not be removed (I8). The
// status lines are from Linux 6.1.
func TestDirtyCacheStatus(t *testing.T) {
	t.Parallel()
	const format = "8 13/2048 128 1221/2048 4655 1667 30 1284 0 1221 %s 2 metadata2 %s 2 migration_threshold 2048 smq 0 rw - "
	for status, want := range map[string]bool{
		fmt.Sprintf(format, "0", "writethrough"): false, fmt.Sprintf(format, "12", "writeback"): true, "Error": false, "Fail": false, "": false,
	} {
		if got := isCacheDirty(status); got != want {
			t.Errorf("%q: %t", status, got)
		}
	}
}
