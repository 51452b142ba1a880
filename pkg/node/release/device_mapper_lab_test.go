//go:build lab

package release

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestLabDeviceMapper removes devices of this kernel's device mapper.
func TestLabDeviceMapper(t *testing.T) {
	_ = exec.Command("modprobe", "dm-mod").Run()
	if err := exec.Command("dmsetup", "version").Run(); err != nil { // /dev/mapper/control may exist without the driver
		t.Skipf("this kernel has no device mapper (dmsetup version: %v): vm/kernel/cache tests it in a virtual machine", err)
	}
	run := func(argv ...string) string {
		t.Helper()
		out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v: %s", argv, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	loop := func(size int64) string {
		path := filepath.Join(t.TempDir(), "disk")
		f, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := f.Truncate(size); err != nil {
			t.Fatal(err)
		}
		_ = f.Close()
		device := run("losetup", "--find", "--show", path)
		t.Cleanup(func() { run("losetup", "--detach", device) })
		return device
	}
	meta, data, image := loop(16<<20), loop(64<<20), loop(128<<20)
	k := kernelDevices{sys: "/sys", dev: "/dev"}
	want := deviceQuery{service: "lab", kind: KindKRBD, pool: "none", image: "none"}
	top, below := DeviceMapperName("lab", 3), DeviceMapperName("lab", 3)+"-cache"
	for _, mode := range []string{"writethrough", "writeback"} {
		run("dd", "if=/dev/zero", "of="+meta, "bs=1M", "count=1", "conv=fsync")
		run("dmsetup", "create", below, "--uuid", below, "--table", "0 262144 cache "+meta+" "+data+" "+image+" 64 1 "+mode+" smq 0")
		run("dmsetup", "create", top, "--uuid", top, "--table",
			"0 262144 multipath 2 queue_mode bio 0 2 1 round-robin 0 1 0 /dev/mapper/"+below+" round-robin 0 1 0 "+image)
		for range 20 { // until the blocks are cached, and then written to
			run("dd", "if=/dev/zero", "of=/dev/mapper/"+top, "bs=32k", "count=8", "oflag=direct", "conv=notrunc")
		}
		found, err := k.Find(t.Context(), want)
		if err != nil || len(found) != 2 {
			t.Fatalf("%s: found %v, %v", mode, found, err)
		}
		if err := k.Abort(t.Context(), want); err != nil {
			t.Errorf("%s: %v", mode, err)
		}
		if out, err := exec.Command("dd", "if="+found[0], "of=/dev/null", "iflag=direct", "count=8").CombinedOutput(); err == nil {
			t.Errorf("%s: it can be read after Abort: %s", mode, out)
		}
		if err := k.Detach(t.Context(), found[1], want); err == nil {
			t.Errorf("%s: the lower device was removed first", mode)
		}
		if err := k.Detach(t.Context(), found[0], want); err != nil {
			t.Errorf("%s: %v", mode, err)
		}
		err = k.Detach(t.Context(), found[1], want)
		if back := mode == "writeback"; back != (err != nil) {
			t.Errorf("%s: detached: %v; %s", mode, err, run("dmsetup", "status"))
		}
		if left, _ := k.Find(t.Context(), want); len(left) > 0 {
			run("dmsetup", "remove", "--retry", below)
		}
	}
}
