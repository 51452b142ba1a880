package dmcache

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// testNode is a node with a volume group and a mapped image. The fake and the real one pass the
// same tests.
type testNode interface {
	Run(ctx context.Context, argv ...string) ([]byte, error)
	Group() string
	Image() string           // the image's device
	Write(text string)       // writes to the image itself, as another node would
	Read(dev string) string  // reads the same place
	BreakDisk()              // makes every request to the cache's disk fail
	Foreign(name string)     // creates a logical volume that was not created by keepone
	Volumes() map[string]int // size in MiB of each logical volume
	Enlarge()                // doubles the image's size
	Deactivate()             // leaves the volume group as it is early in a boot
	OpenBriefly(name string) // opens a logical volume until lvs has reported it once, as udev may
	Unlink(name string)      // removes the link in /dev of an active logical volume
}

func cacheOn(w testNode, epoch core.Epoch, size uint64) Cache {
	name := "keepone-one-" + map[core.Epoch]string{1: "1", 2: "2"}[epoch]
	return Cache{Service: "one", Epoch: epoch, Name: name, Spec: core.CacheSpec{Group: w.Group(), Size: size}, Run: w.Run}
}

const small = 64 << 20

func unguarded(string) (func(), error) { return func() {}, nil }

// wantActive checks that the device is not suspended.
func wantActive(t *testing.T, c Cache) {
	t.Helper()
	if state, err := c.run(t.Context(), "dmsetup", "info", "--columns", "--noheadings", "--options", "suspended", c.Name); err != nil || state != "Active" {
		t.Errorf("it is %s, %v", state, err)
	}
}

// wantSize checks that the device over the image has the image's size.
func wantSize(t *testing.T, w testNode, c Cache) {
	t.Helper()
	sectors, err := c.sectors(t.Context(), w.Image())
	if err != nil {
		t.Fatal(err)
	}
	if table, err := c.run(t.Context(), "dmsetup", "table", c.Name); err != nil || !strings.HasPrefix(table, fmt.Sprintf("0 %d ", sectors)) {
		t.Errorf("the image has %d sectors, the table is %s, %v", sectors, table, err)
	}
}

// up puts a cache over the image. The end of the test removes it.
func up(t *testing.T, w testNode, epoch core.Epoch) (Cache, string) {
	t.Helper()
	c := cacheOn(w, epoch, small)
	if err := c.Prepare(t.Context()); err != nil {
		t.Fatal(err)
	}
	device, err := c.Activate(t.Context(), w.Image())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Remove(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return c, device
}

// warm reads until the cache answers.
func warm(t *testing.T, w testNode, c Cache, device string) {
	t.Helper()
	for began := time.Now(); time.Since(began) < time.Minute; {
		for range 10 {
			w.Read(device)
		}
		if s, err := ReadStatus(t.Context(), w.Run, c.Name); err != nil || s.Problem != "" {
			t.Fatalf("%+v, %v", s, err)
		} else if s.Used > 0 && s.ReadHits >= 10 {
			return
		}
	}
	t.Fatal("nothing is cached")
}

func testTable(t *testing.T, fresh func(*testing.T) testNode) {
	for name, test := range map[string]func(*testing.T, testNode){
		"begins empty": func(t *testing.T, w testNode) { // I6
			w.Write("old")
			c, device := up(t, w, 1)
			warm(t, w, c, device)
			if err := c.Remove(t.Context()); err != nil {
				t.Fatal(err)
			}
			w.Write("new")
			if _, device = up(t, w, 2); w.Read(device) != "new" {
				t.Errorf("an older cache hides what another node wrote: %q", w.Read(device))
			}
		},
		"its disk fails": func(t *testing.T, w testNode) {
			w.Write("text")
			c, device := up(t, w, 1)
			warm(t, w, c, device)
			w.BreakDisk()
			if got := w.Read(device); got != "text" {
				t.Errorf("read %q", got)
			}
			if s, err := ReadStatus(t.Context(), w.Run, c.Name); err != nil || s.Problem == "" {
				t.Errorf("no problem is reported: %+v, %v", s, err)
			}
		},
		"no volume but its own": func(t *testing.T, w testNode) {
			w.Foreign("keepone-one-data")
			c := cacheOn(w, 1, small)
			if err := c.Prepare(t.Context()); err == nil || !strings.Contains(err.Error(), "was not created by keepone") {
				t.Errorf("%v", err)
			}
			if w.Volumes()["keepone-one-data"] != 4 {
				t.Errorf("it was changed: %v", w.Volumes())
			}
		},
		"another size": func(t *testing.T, w testNode) {
			for _, size := range []uint64{small, small, 2 * small} {
				c := cacheOn(w, 1, size)
				if err := c.Prepare(t.Context()); err != nil {
					t.Fatal(err)
				}
				if got := w.Volumes(); got["keepone-one-data"] != int(size>>20) || got["keepone-one-meta"] < 8 || len(got) != 2 {
					t.Errorf("asked for %d MiB: %v", size>>20, got)
				}
			}
		},
		"in use": func(t *testing.T, w testNode) {
			up(t, w, 1)
			c := cacheOn(w, 2, small)
			if err := c.Prepare(t.Context()); err == nil || !strings.Contains(err.Error(), "in use") {
				t.Errorf("two caches on one disk: %v", err)
			}
		},
		"inactive after a boot": func(t *testing.T, w testNode) { // I6
			w.Write("old")
			c, device := up(t, w, 1)
			warm(t, w, c, device)
			if err := c.Remove(t.Context()); err != nil {
				t.Fatal(err)
			}
			w.Deactivate()
			w.Write("new")
			if _, device = up(t, w, 2); w.Read(device) != "new" {
				t.Errorf("an older cache hides what another node wrote: %q", w.Read(device))
			}
		},
		"inactive with another size": func(t *testing.T, w testNode) {
			if err := cacheOn(w, 1, 2*small).CreateVolumes(t.Context()); err != nil {
				t.Fatal(err)
			}
			w.Deactivate()
			up(t, w, 1)
			if got := w.Volumes(); got["keepone-one-data"] != small>>20 {
				t.Errorf("asked for %d MiB: %v", small>>20, got)
			}
		},
		"opened by udev": func(t *testing.T, w testNode) {
			if err := cacheOn(w, 1, small).CreateVolumes(t.Context()); err != nil {
				t.Fatal(err)
			}
			w.OpenBriefly("keepone-one-data")
			up(t, w, 1)
		},
		"its link is missing": func(t *testing.T, w testNode) { // I6
			c := cacheOn(w, 1, small)
			if err := c.CreateVolumes(t.Context()); err != nil {
				t.Fatal(err)
			}
			w.Unlink("keepone-one-meta")
			if err := c.Prepare(t.Context()); err == nil || !strings.Contains(err.Error(), "No such file") {
				t.Errorf("the cache can't have been emptied: %v", err)
			}
		},
		"grows": func(t *testing.T, w testNode) {
			w.Write("text")
			c, device := up(t, w, 1)
			warm(t, w, c, device)
			w.Enlarge()
			w.Write("new") // the volume writes past its cache while that is created again (I6)
			for range 2 {  // the second call finds nothing to do
				if noCache, err := c.Grow(t.Context(), w.Image(), unguarded); noCache != "" || err != nil {
					t.Fatalf("%q, %v", noCache, err)
				}
				wantSize(t, w, c)
			}
			warm(t, w, c, device)
			if got := w.Read(device); got != "new" {
				t.Errorf("read %q", got)
			}
		},
		"its growth is interrupted": func(t *testing.T, w testNode) { // I8
			c, _ := up(t, w, 1)
			before, err := c.run(t.Context(), "dmsetup", "table", c.Name)
			if err != nil {
				t.Fatal(err)
			}
			for _, step := range [][]string{{"load", c.Name, "--table", multipathTable(2048, w.Image())}, {"suspend", "--nolockfs", c.Name}} {
				if _, err := c.run(t.Context(), append([]string{"dmsetup"}, step...)...); err != nil {
					t.Fatal(err)
				}
			}
			for range 2 {
				if err := Resume(t.Context(), w.Run, c.Name); err != nil {
					t.Fatal(err)
				}
				if after, err := c.run(t.Context(), "dmsetup", "table", c.Name); err != nil || after != before {
					t.Errorf("its paths were not checked, and it has the new table: %s, %v", after, err)
				}
				wantActive(t, c)
			}
		},
		"grows without its cache": func(t *testing.T, w testNode) {
			w.Write("text")
			c, device := up(t, w, 1)
			c.Spec.Size = 1 << 40 // does not fit into the group
			w.Enlarge()
			if noCache, err := c.Grow(t.Context(), w.Image(), unguarded); noCache == "" || err != nil {
				t.Fatalf("%q, %v", noCache, err)
			}
			wantSize(t, w, c)
			if got := w.Read(device); got != "text" {
				t.Errorf("read %q", got)
			}
		},
		"a failed volume stays failed": func(t *testing.T, w testNode) { // I8
			c, _ := up(t, w, 1)
			status, err := c.run(t.Context(), "dmsetup", "status", c.Name)
			if err != nil {
				t.Fatal(err)
			}
			for _, field := range strings.Fields(status) {
				if strings.Contains(field, ":") {
					if _, err := c.run(t.Context(), "dmsetup", "message", c.Name, "0", "fail_path "+field); err != nil {
						t.Fatal(err)
					}
				}
			}
			w.Enlarge()
			if _, err := c.Grow(t.Context(), w.Image(), unguarded); !errors.Is(err, ErrVolumeFailed) {
				t.Errorf("it grows: %v", err)
			}
			if status, err := c.run(t.Context(), "dmsetup", "status", c.Name); err != nil || hasActivePath(status) {
				t.Errorf("requests are sent to the image again: %s, %v", status, err)
			}
			wantActive(t, c)
		},
		"no space": func(t *testing.T, w testNode) {
			c := cacheOn(w, 1, 1<<40)
			if err := c.Prepare(t.Context()); err == nil {
				t.Error("a terabyte fits into the group")
			}
			if _, err := c.Activate(t.Context(), w.Image()); err == nil || errors.Is(err, ErrNotRemoved) {
				t.Errorf("a cache without its volumes: %v", err)
			}
			w.Write("text")
			if got := w.Read(w.Image()); got != "text" {
				t.Errorf("the image has %q", got)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { test(t, fresh(t)) })
	}
}
