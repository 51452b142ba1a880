package readahead

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"
)

func openRoot(t *testing.T, dir string) int {
	t.Helper()
	root, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(root) })
	return root
}

// The container's root user controls the names in the list, and what they lead to.
func TestOnlyFilesAndDirectoriesOfTheContainerAreOpened(t *testing.T) {
	volume := t.TempDir()
	rootfs, outside := filepath.Join(volume, "rootfs"), filepath.Join(volume, "outside")
	err := errors.Join(
		os.Mkdir(rootfs, 0o755), os.WriteFile(outside, nil, 0o600), os.WriteFile(rootfs+"/file", nil, 0o600),
		os.Symlink("/file", rootfs+"/link"), os.Symlink(outside, rootfs+"/absolute"), os.Symlink("../outside", rootfs+"/relative"),
		unix.Mkfifo(rootfs+"/pipe", 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}
	root := openRoot(t, rootfs)
	for path, opens := range map[string]bool{
		"/file": true, "/link": true, "/absolute": false, "/relative": false, "/../outside": false, "/pipe": false, "/": true, "/gone": false,
	} {
		fd, _, err := openFile(root, path)
		if (err == nil) != opens {
			t.Errorf("%s: %v", path, err)
		}
		_ = unix.Close(fd)
	}
}

func TestListOfVersion1(t *testing.T) {
	path := filepath.Join(t.TempDir(), ListName)
	const stored = `{"Version":1,"Files":[{"Path":"/a","Parts":[[0,4096],[8192,4096]]},{"Path":"/empty"}]}`
	want := list{{Path: "/a", Parts: []part{{0, 4096}, {8192, 4096}}}, {Path: "/empty"}}
	if err := save(path, want); err != nil {
		t.Fatal(err)
	}
	if text, _ := os.ReadFile(path); string(text) != stored {
		t.Errorf("saved %s", text)
	}
	if got, err := load(path); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("loaded %v, %v", got, err)
	}
	for _, text := range []string{"", stored[:30], `{"Version":2}`} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := load(path); err == nil || got != nil {
			t.Errorf("%q: loaded %v, %v", text, got, err)
		}
	}
}

func TestListIsLimited(t *testing.T) {
	long := list{{Path: "/a", Parts: []part{{-1, 1}, {0, -1}, {0, maxBytes - 1}, {0, 2}, {0, 1}}}}
	long = append(long, make(list, maxFiles)...)
	got := long.limited()
	if len(got) != maxFiles || !reflect.DeepEqual(got[0].Parts, []part{{0, maxBytes - 1}, {0, 1}}) {
		t.Errorf("%d files, the first with the parts %v", len(got), got[0].Parts)
	}
}

func TestCachedParts(t *testing.T) {
	rootfs, page := t.TempDir(), int64(os.Getpagesize())
	path := filepath.Join(rootfs, "sparse")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	const far = 32 << 20 // beyond any large page of the cache
	_, first := f.WriteAt(make([]byte, 2*page), 0)
	_, second := f.WriteAt(make([]byte, page), far)
	var status, directory unix.Stat_t
	if err := errors.Join(first, second, f.Close(), unix.Stat(path, &status), unix.Stat(rootfs, &directory)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Mkdir(filepath.Join(rootfs, "var"), 0o700), os.Link(path, filepath.Join(rootfs, "var/table"))); err != nil {
		t.Fatal(err)
	}
	opened := []openedFile{{"/", directory.Ino}, {"/sparse", status.Ino}, {"/sparse", status.Ino + 1}, {"/deleted", 1}, {"/var/table", status.Ino}}
	want := list{{Path: "/"}, {Path: "/sparse", Parts: []part{{0, 2 * page}, {far, page}}}, {Path: "/var/table", Parts: []part{{0, 2 * page}}}}
	if got := cachedParts(t.Context(), openRoot(t, rootfs), opened); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestReadingFollowsTheContainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pace := newPacer(list{{Path: "/0"}, {Path: "/1"}, {Path: "/2"}, {Path: "/3"}, {Path: "/4"}, {Path: "/5"}}, 1)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var read atomic.Int64
		go func() {
			for i := 0; pace.awaitTurn(ctx, i) == nil; i++ {
				read.Add(1)
			}
		}()
		for _, step := range []struct {
			opened string
			read   int64
		}{
			{"/0", 2},
			{"/not listed", 2},
			{"/2", 4}, // the container has skipped a file
			{"/1", 4},
			{"/4", 6},
		} {
			pace.opened(step.opened)
			synctest.Wait()
			if read.Load() != step.read {
				t.Errorf("after %s: %d files were read, want %d", step.opened, read.Load(), step.read)
			}
		}
	})
}
