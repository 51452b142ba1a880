//go:build lab

package dmcache

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// real uses this machine's LVM and device mapper, on loop devices.
type real struct {
	t           *testing.T
	disk, image string
	opened      *os.File // see OpenBriefly
}

func TestReal(t *testing.T) {
	_ = exec.Command("modprobe", "dm-mod").Run()
	if err := exec.Command("dmsetup", "version").Run(); err != nil { // the device node may exist without its driver
		t.Skipf("this kernel has no device mapper (dmsetup version: %v): vm/kernel/cache shows it in a virtual machine", err)
	}
	testTable(t, func(t *testing.T) testNode {
		r := &real{t: t}
		r.disk, r.image = r.loop("disk", 420<<20), r.loop("image", 512<<20)
		r.must("vgcreate", "--yes", r.Group(), r.disk)
		t.Cleanup(func() {
			r.must("vgremove", "--force", "--yes", r.Group())
			r.must("losetup", "--detach", r.disk, r.image)
		})
		return r
	})
}

func (r *real) must(argv ...string) string {
	r.t.Helper()
	out, err := program.Run(context.Background(), argv...)
	if err != nil {
		r.t.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

func (r *real) loop(name string, size int64) string {
	path := filepath.Join(r.t.TempDir(), name)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		r.t.Fatal(err)
	}
	if err := os.Truncate(path, size); err != nil {
		r.t.Fatal(err)
	}
	return r.must("losetup", "--find", "--show", "--direct-io=on", path)
}

func (r *real) Run(ctx context.Context, argv ...string) ([]byte, error) {
	out, err := program.Output(ctx, argv...)
	if argv[0] == "lvs" && r.opened != nil {
		_ = r.opened.Close()
		r.opened = nil
	}
	return out, err
}

func (r *real) Deactivate() { r.must("vgchange", "--activate", "n", r.Group()) }

func (r *real) OpenBriefly(name string) {
	file, err := os.Open(filepath.Join("/dev", r.Group(), name))
	if err != nil {
		r.t.Fatal(err)
	}
	r.opened = file
}

func (r *real) Unlink(name string) {
	if err := os.Remove(filepath.Join("/dev", r.Group(), name)); err != nil {
		r.t.Fatal(err)
	}
}

func (r *real) Enlarge() {
	file := r.must("losetup", "--noheadings", "--output", "BACK-FILE", r.image)
	if err := os.Truncate(file, 1<<30); err != nil {
		r.t.Fatal(err)
	}
	r.must("losetup", "--set-capacity", r.image)
}

func (r *real) Group() string { return "keepone-test" }
func (r *real) Image() string { return r.image }

// block is the smallest size for direct I/O.
const block = 4096

func (r *real) Write(text string) {
	path := filepath.Join(r.t.TempDir(), "text")
	if err := os.WriteFile(path, []byte(text+strings.Repeat("\x00", block-len(text))), 0o600); err != nil {
		r.t.Fatal(err)
	}
	r.must("dd", "if="+path, "of="+r.image, "bs=4k", "seek=100", "oflag=direct", "conv=notrunc,fsync", "status=none")
}

func (r *real) Read(device string) string {
	return strings.TrimRight(r.must("dd", "if="+device, "bs=4k", "skip=100", "count=1", "iflag=direct", "status=none"), "\x00")
}

func (r *real) BreakDisk() {
	for _, part := range []string{partMeta, partData} {
		r.must("dmsetup", "wipe_table", r.Group()+"/keepone-one-"+part)
	}
}

func (r *real) Foreign(name string) {
	r.must("lvcreate", "--yes", "--size", "4M", "--name", name, r.Group())
}

func (r *real) Volumes() map[string]int {
	out, err := r.Run(context.Background(), "lvs", "--reportformat", "json", "--units", "b", "--nosuffix", "--options", "lv_name,lv_size", r.Group())
	if err != nil {
		r.t.Fatal(err)
	}
	list, err := parseVolumes(out)
	if err != nil {
		r.t.Fatal(err)
	}
	all := map[string]int{}
	for _, v := range list {
		size, err := strconv.Atoi(v.Size)
		if err != nil {
			r.t.Fatal(err)
		}
		all[v.Name] = size >> 20
	}
	return all
}
