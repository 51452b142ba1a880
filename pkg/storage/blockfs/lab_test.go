//go:build lab

package blockfs

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/nstest"
)

// TestMain keeps the mounts private. A namespace that another test creates would get a copy of each, and an unmount here
// would then leave the file system mounted.
func TestMain(m *testing.M) {
	os.Exit(nstest.Main(m, func() (func(), error) { return func() {}, nil }))
}

func newFile(t *testing.T, size int64) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "image")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestMountAndUnmount creates, checks, mounts and unmounts a file system, and finds nothing left.
func TestMountAndUnmount(t *testing.T) {
	for _, fs := range []string{"ext4", "xfs"} {
		t.Run(fs, func(t *testing.T) {
			path := newFile(t, 320<<20)
			dir := filepath.Join(t.TempDir(), "mnt")
			loop, err := Attach(t.Context(), path)
			if err != nil {
				t.Fatal(err)
			}
			for _, err := range []error{
				Format(t.Context(), loop.Device, fs),
				Check(t.Context(), loop.Device, fs),
				Mount(t.Context(), loop.Device, dir, fs),
				loop.Release(),
				os.WriteFile(filepath.Join(dir, "file"), []byte("x"), 0o600),
			} {
				if err != nil {
					t.Error(err)
				}
			}
			if Full(t.Context(), dir) {
				t.Error("an empty volume counts as full")
			}
			if err := Unmount(t.Context(), dir); err != nil {
				t.Error(err)
			}
			if err := Cleared(t.Context(), loop.Device, path); err != nil {
				t.Error(err)
			}
			if err := Unmount(t.Context(), dir); err != nil {
				t.Errorf("unmount of what is not mounted: %v", err)
			}
		})
	}
}

// TestNamesAreDurable copies the device after each change of a file name, as a power cut would
// leave it, and finds the change in the copy. Each change must end with a flush, since the device
// may have a cache.
func TestNamesAreDurable(t *testing.T) {
	for _, fs := range []string{"ext4", "xfs"} {
		t.Run(fs, func(t *testing.T) {
			path, dir := newFile(t, 320<<20), filepath.Join(t.TempDir(), "mnt")
			loop, err := Attach(t.Context(), path)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = loop.Release() }()
			if err := errors.Join(Format(t.Context(), loop.Device, fs), Mount(t.Context(), loop.Device, dir, fs)); err != nil {
				t.Fatal(err)
			}
			at := func(name string) string { return filepath.Join(dir, name) }
			for _, name := range []string{"deleted", "renamed", "replaced", "replacing"} {
				if err := os.WriteFile(at(name), []byte(name), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			syncAll(t, dir)
			var cuts []string
			for _, change := range []func() error{
				func() error { return os.Remove(at("deleted")) },
				func() error { return os.Rename(at("renamed"), at("new name")) },
				func() error { return os.Rename(at("replacing"), at("replaced")) },
				func() error { return os.Mkdir(at("folder"), 0o700) },
				func() error { return os.Link(at("new name"), at("folder/link")) },
				func() error { return os.WriteFile(at("folder/made"), nil, 0o600) },
			} {
				flushes := flushed(t, loop.Device)
				if err := change(); err != nil {
					t.Fatal(err)
				}
				if flushed(t, loop.Device) == flushes {
					t.Errorf("change %d: no flush", len(cuts))
				}
				cuts = append(cuts, cutCopy(t, path))
			}
			if err := Unmount(t.Context(), dir); err != nil {
				t.Fatal(err)
			}
			for i, want := range []string{
				"renamed replaced replacing", "new name replaced replacing", "new name replaced",
				"folder new name replaced", "folder folder/link new name replaced", "folder folder/link folder/made new name replaced",
			} {
				if got := names(t, cuts[i], fs); got != want {
					t.Errorf("after change %d: %q, want %q", i, got, want)
				}
			}
		})
	}
}

func syncAll(t *testing.T, dir string) {
	t.Helper()
	f, err := os.Open(dir)
	if err == nil {
		err = errors.Join(unix.Syncfs(int(f.Fd())), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// flushed returns the number of flushes that the device has completed, the 16th field of its stat
// file.
func flushed(t *testing.T, device string) string {
	t.Helper()
	text, err := os.ReadFile("/sys/block/" + filepath.Base(device) + "/stat")
	fields := strings.Fields(string(text))
	if err != nil || len(fields) < 16 {
		t.Fatalf("%q, %v", text, err)
	}
	return fields[15]
}

// cutCopy copies the content of the device as a sparse file.
func cutCopy(t *testing.T, path string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "cut")
	if out, err := exec.CommandContext(t.Context(), "cp", "--sparse=always", path, to).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return to
}

// names lists the files in an image, in order.
func names(t *testing.T, image, fs string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "mnt")
	loop, err := Attach(t.Context(), image)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = loop.Release() }()
	if err := Mount(t.Context(), loop.Device, dir, fs); err != nil {
		t.Fatal(err)
	}
	var all []string
	err = filepath.WalkDir(dir, func(path string, _ os.DirEntry, err error) error {
		if name := strings.TrimPrefix(path, dir+"/"); path != dir && name != "lost+found" {
			all = append(all, name)
		}
		return err
	})
	if err := errors.Join(err, Unmount(t.Context(), dir)); err != nil {
		t.Fatal(err)
	}
	return strings.Join(all, " ")
}

func TestBusy(t *testing.T) {
	path, dir := newFile(t, 32<<20), filepath.Join(t.TempDir(), "mnt")
	loop, err := Attach(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = loop.Release() }()
	if err := Format(t.Context(), loop.Device, "ext4"); err != nil {
		t.Fatal(err)
	}
	if err := Mount(t.Context(), loop.Device, dir, "ext4"); err != nil {
		t.Fatal(err)
	}
	f, err := os.Create(filepath.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	if err := Unmount(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "busy") {
		t.Errorf("unmount under a user: %v", err)
	}
	_ = f.Close()
	if err := Unmount(t.Context(), dir); err != nil {
		t.Error(err)
	}
}

func TestBroken(t *testing.T) {
	path, dir := newFile(t, 32<<20), filepath.Join(t.TempDir(), "mnt")
	loop, err := Attach(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = loop.Release() }()
	if err := Check(t.Context(), loop.Device, "ext4"); code(err) != fault.CodeFileSystem {
		t.Errorf("check of zeros: %v", err)
	}
	for _, fs := range []string{"ext4", "xfs"} {
		if err := Mount(t.Context(), loop.Device, dir, fs); code(err) != fault.CodeFileSystem {
			t.Errorf("mount of zeros: %v", err)
		} else {
			t.Log(err)
		}
	}
}

// TestXFSCopy: a snapshot or a restored copy has the UUID of the volume. The node can mount both.
func TestXFSCopy(t *testing.T) {
	path := newFile(t, 320<<20)
	loop, err := Attach(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(Format(t.Context(), loop.Device, "xfs"), loop.Release(), Cleared(t.Context(), loop.Device, path)); err != nil {
		t.Fatal(err)
	}
	for _, image := range []string{cutCopy(t, path), path} {
		dir := filepath.Join(t.TempDir(), "mnt")
		loop, err := Attach(t.Context(), image)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = loop.Release() }()
		if err := Mount(t.Context(), loop.Device, dir, "xfs"); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = Unmount(t.Context(), dir) }()
	}
}

// TestNewerFileSystem: e2fsck refuses a feature that it does not know, and the error advises no
// repair.
func TestNewerFileSystem(t *testing.T) {
	path := newFile(t, 32<<20)
	if out, err := exec.CommandContext(t.Context(), "mkfs.ext4", "-q", "-O", "^metadata_csum", path).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	const incompatible = 1024 + 0x60 // in the superblock; no feature uses its highest byte
	_, err = f.WriteAt([]byte{0x40}, incompatible+3)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	loop, err := Attach(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = loop.Release() }()
	wantCause(t, "check", Check(t.Context(), loop.Device, "ext4"), fault.CodeFileSystem, "newer e2fsprogs", false)
	wantCause(t, "mount", Mount(t.Context(), loop.Device, filepath.Join(t.TempDir(), "mnt"), "ext4"), fault.CodeFileSystem, "journalctl -k", false)
}

func backed(device, path string) bool {
	text, err := os.ReadFile("/sys/block/" + strings.TrimPrefix(device, "/dev/") + "/loop/backing_file")
	return err == nil && strings.TrimSpace(string(text)) == path
}

// TestKeep: a device that is kept stays attached after its last user and after an unmount, until
// Drop.
func TestKeep(t *testing.T) {
	path, dir := newFile(t, 32<<20), filepath.Join(t.TempDir(), "mnt")
	loop, err := Attach(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	if err := Format(t.Context(), loop.Device, "ext4"); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{loop.Keep(), loop.Release()} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if !backed(loop.Device, path) {
		t.Fatal("it went with its last user")
	}
	for _, err := range []error{Mount(t.Context(), loop.Device, dir, "ext4"), Unmount(t.Context(), dir)} {
		if err != nil {
			t.Error(err)
		}
	}
	if !backed(loop.Device, path) {
		t.Fatal("it went with its mount")
	}
	file, err := os.OpenFile(loop.Device, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	again := &Loop{Device: loop.Device, file: file}
	for _, err := range []error{again.Drop(), again.Drop(), again.Release(), Cleared(t.Context(), loop.Device, path)} {
		if err != nil {
			t.Error(err)
		}
	}
	if backed(loop.Device, path) {
		t.Error("it was dropped, and stays")
	}
}

// TestDropBeforeRelease: an activation that fails after Keep detaches the device again.
func TestDropBeforeRelease(t *testing.T) {
	path := newFile(t, 32<<20)
	loop, err := Attach(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{loop.Keep(), loop.Drop(), loop.Release(), Cleared(t.Context(), loop.Device, path)} {
		if err != nil {
			t.Error(err)
		}
	}
}

// TestPrivate: on a node whose mounts propagate, as with systemd, a mount in a private directory
// does not. It can be unmounted after another file system was mounted beside it.
func TestPrivate(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("mounting needs root")
	}
	shared := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(unix.Mount("tmpfs", shared, "tmpfs", 0, ""))
	defer func() { _ = unix.Unmount(shared, unix.MNT_DETACH) }()
	must(unix.Mount("", shared, "", unix.MS_SHARED, ""))
	dir, first, second := filepath.Join(shared, "dir"), filepath.Join(shared, "dir/first"), filepath.Join(shared, "dir/second")
	must(errors.Join(os.MkdirAll(first, 0o700), os.MkdirAll(second, 0o700)))
	bound, err := MakePrivate(dir)
	if err != nil || !bound {
		t.Fatalf("bound %t, %v", bound, err)
	}
	must(unix.Mount("tmpfs", first, "tmpfs", 0, ""))
	must(privateParent(second)) // as Mount does
	must(unix.Unmount(first, 0))
	must(Unmount(t.Context(), dir))
	if again, err := MakePrivate(second); err != nil || !again {
		t.Errorf("below a shared mount again: bound %t, %v", again, err)
	}
	must(Unmount(t.Context(), second))

	// Mounts of a cluster manager are not hidden: otherwise its service could be neither written
	// back nor unmounted.
	must(unix.Mount("tmpfs", first, "tmpfs", 0, ""))
	must(os.WriteFile(filepath.Join(first, "config"), nil, 0o600))
	must(privateParent(second))
	if _, err := os.Stat(filepath.Join(first, "config")); err != nil {
		t.Errorf("covered: %v", err)
	}
	must(unix.Unmount(first, 0))
}
