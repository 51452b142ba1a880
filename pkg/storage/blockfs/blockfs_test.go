package blockfs

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

func code(err error) fault.Code {
	var failure *fault.Failure
	if errors.As(err, &failure) {
		return failure.Code
	}
	return ""
}

func TestBounded(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	block, calls := make(chan struct{}), 0
	for range 3 {
		err := bounded(ctx, "unmount", func() error { calls++; <-block; return nil })
		if code(err) != fault.CodeUnknown {
			t.Fatalf("hang: %v", err)
		}
	}
	close(block)
	for hangs := true; hangs; {
		_, hangs = hanging.Load("unmount")
	}
	if calls != 1 {
		t.Errorf("%d calls hung where one did", calls)
	}
	want := errors.New("no")
	if err := bounded(t.Context(), "mount", func() error { return want }); !errors.Is(err, want) {
		t.Fatalf("error: %v", err)
	}
}

// TestContainerOptions: a change that a program in the container was told is done must survive a
// power cut. TestNamesAreDurable tests the kernel's part.
func TestContainerOptions(t *testing.T) {
	t.Parallel()
	for fs, want := range map[string]string{"ext4": "errors=remount-ro,data_err=abort,max_batch_time=0", "xfs": "nouuid"} {
		flags, options := containerOptions(fs)
		if flags&unix.MS_DIRSYNC == 0 {
			t.Errorf("%s: a deleted file can be back after a power cut", fs)
		}
		if options != want {
			t.Errorf("%s: options %q, want %q", fs, options, want)
		}
	}
}

const mountTable = `25 1 254:1 / / rw,relatime shared:1 - ext4 /dev/vda1 rw
30 25 0:25 / /run rw shared:5 - tmpfs tmpfs rw
41 25 254:2 / /var/lib/keepone rw,relatime - ext4 /dev/vdb rw
42 41 254:3 / /var/lib/keepone/with\040space rw,relatime master:7 shared:9 - ext4 /dev/vdc rw
`

func parseMounts(t *testing.T, text string) []*mountinfo.Info {
	t.Helper()
	mounts, err := mountinfo.GetMountsFromReader(strings.NewReader(text), nil)
	if err != nil {
		t.Fatal(err)
	}
	return mounts
}

func TestSharedAt(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]bool{
		"/srv": true, "/run/x": true, "/running": true, "/var/lib/keepone/volumes": false,
		"/var/lib/keepone": false, "/var/lib/keepone/with space/x": true, "/var/lib/keeponex": true,
	} {
		if got := sharedAt(parseMounts(t, mountTable), path); got != want {
			t.Errorf("%s: shared %v, want %v", path, got, want)
		}
	}
	if sharedAt(nil, "/x") || sharedAt(parseMounts(t, "25 1 254:1 / / rw - ext4 /dev/vda1 rw\n"), "/x") {
		t.Error("shared by no mount at all")
	}
	if sharedAt(parseMounts(t, mountTable+"43 30 0:26 / /run rw - tmpfs tmpfs rw\n"), "/run/x") {
		t.Error("shared by a mount that a private one hides")
	}
}

func TestMountedBelow(t *testing.T) {
	t.Parallel()
	for path, want := range map[string]bool{
		"/var/lib/keepone": true, "/var/lib": true, "/var/lib/keepone/with space": false, "/run": false, "/ru": false,
	} {
		if got := mountedBelow(parseMounts(t, mountTable), path); got != want {
			t.Errorf("%s: %v, want %v", path, got, want)
		}
	}
}

func TestUnknownFileSystem(t *testing.T) {
	t.Parallel()
	if err := Format(t.Context(), "/dev/none", "btrfs"); code(err) != fault.CodeFileSystem {
		t.Errorf("make: %v", err)
	}
	if err := Check(t.Context(), "/dev/none", "xfs"); err != nil {
		t.Errorf("check of xfs: %v", err)
	}
}
