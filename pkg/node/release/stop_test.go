package release

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// TestForeignMappingIsIgnored: after a service was vacated, a mapping of its image is an
// operator's.
func TestForeignMappingIsIgnored(t *testing.T) {
	r := exampleRecord()
	r.Storage.Kind = KindKRBD
	for _, vacated := range []bool{false, true} {
		r.Marks.Vacated = vacated
		if f, err := (&fakeHost{mapped: true}).host().readFacts(t.TempDir(), r); err != nil || f.Gone() != vacated {
			t.Errorf("vacated %t: %+v, %v", vacated, f, err)
		}
	}
}

// TestStop: a service is vacated only if no step has failed, and every stop ends within its time
// limit (I3, I7).
func TestStop(t *testing.T) {
	gone := Process{PID: 1 << 30, Start: 1}
	for _, tt := range []struct {
		name               string
		breakIt            func(*fakeHost)
		exit               *MapperExit
		contained, vacated bool
	}{
		{"no fault", func(*fakeHost) {}, nil, true, true},
		{"busy for a moment", func(w *fakeHost) { w.busyUnmounts = 3 }, nil, true, true},
		{"everything is gone already", func(w *fakeHost) { *w = fakeHost{} }, nil, true, true},
		{"slow unmount", func(w *fakeHost) { w.slowUnmount = 12 * time.Second }, nil, true, true},
		{"process in D state", func(w *fakeHost) { w.unkillable = true }, nil, false, false},
		{"process hangs until the connection is aborted", func(w *fakeHost) { w.unkillable, w.hangSync, w.fuse = true, true, true }, nil, true, false},
		{"cgroups unreadable", func(w *fakeHost) { w.cgroupsUnreadable = true }, nil, false, false},
		{"link stays up", func(w *fakeHost) { w.linkStaysUp = true }, nil, false, false},
		{"sync hangs", func(w *fakeHost) { w.hangSync = true }, nil, true, false},
		{"sync fails", func(w *fakeHost) { w.syncErr = unix.EIO }, nil, true, false},
		{"file system has errors", func(w *fakeHost) { w.fsError = "counted 1 error" }, nil, true, false},
		{"unmount hangs", func(w *fakeHost) { w.hangUnmount = true }, nil, true, false},
		{"mount stays busy", func(w *fakeHost) { w.busyUnmounts = 1 << 20 }, nil, true, false},
		{"device stays", func(w *fakeHost) { w.deviceStays = true }, nil, true, false},
		{"mapper stays", func(w *fakeHost) { w.mapperRunning = true }, nil, true, false},
		{"mapper's mount stays", func(w *fakeHost) { w.fuse = true }, nil, true, false},
		{"mapper did not flush", func(*fakeHost) {}, &MapperExit{Process: gone, Unlocked: true}, true, false},
		{"mapper did not unlock", func(*fakeHost) {}, &MapperExit{Process: gone, Flushed: true}, true, false},
		{"mapper saw an error", func(*fakeHost) {}, &MapperExit{Process: gone, Flushed: true, Unlocked: true, IOErrors: 1}, true, false},
		{"only the exit report of an earlier mapper", func(*fakeHost) {}, &MapperExit{Process: Process{5, 5}, Flushed: true, Unlocked: true}, true, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, w, o := t.TempDir(), newFakeHost(), Options{}
			tt.breakIt(w)
			saveCleanMapperExit(t, dir)
			if tt.exit != nil {
				if err := saveJSON(filepath.Join(Dir(dir, "one"), "mapper-exit.json"), *tt.exit); err != nil {
					t.Fatal(err)
				}
			}
			synctest.Test(t, func(t *testing.T) {
				started := time.Now()
				res := w.host().stop(t.Context(), dir, exampleRecord(), o.withDefaults())
				if took := time.Since(started); took > o.MaxStopTime() {
					t.Errorf("took %v, bound %v", took, o.MaxStopTime())
				}
				if res.Contained != tt.contained || res.Vacated != tt.vacated {
					t.Errorf("contained %t, vacated %t: %q", res.Contained, res.Vacated, res.Reasons)
				}
				if !res.Vacated && len(res.Reasons) == 0 {
					t.Error("no reason is given")
				}
			})
			marks, err := ReadMarks(dir, "one", 2, 1)
			if err != nil || marks.Vacated != tt.vacated {
				t.Errorf("marks %+v, %v", marks, err)
			}
			if stopped, _, _ := HasTombstone(dir, "one", 2, 1); !stopped {
				t.Error("no tombstone")
			}
		})
	}
}

// TestStopOrder: the kill does not wait for a link (I5), and the volume is touched only when the
// service is dead and its link is down.
func TestStopOrder(t *testing.T) {
	dir, w := t.TempDir(), newFakeHost()
	saveCleanMapperExit(t, dir)
	_ = w.host().stop(t.Context(), dir, exampleRecord(), Options{}.withDefaults())
	want := []string{"kill run", "link", "link", "bridge", "sync", "unmount", "forget", "detach", "forget"}
	if len(w.log) != len(want) {
		t.Fatalf("order %v, want %v", w.log, want)
	}
	for i := range want {
		if w.log[i] != want[i] {
			t.Fatalf("order %v, want %v", w.log, want)
		}
	}
}

// TestStopWithEndedContext: a stop with an ended context still kills, and is not vacated without a
// check.
func TestStopWithEndedContext(t *testing.T) {
	dir, w := t.TempDir(), newFakeHost()
	w.hangSync = true
	saveCleanMapperExit(t, dir)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if res := w.host().stop(ctx, dir, exampleRecord(), Options{}.withDefaults()); !res.Contained || res.Vacated {
		t.Errorf("got %+v", res)
	}
}

// TestConcurrentStops: of two stops at once, the second one waits for the first one, and reports
// its result. Otherwise it would cut off what is being written back (I8). It does not wait for one
// that hangs (I7).
func TestConcurrentStops(t *testing.T) {
	for _, tt := range []struct {
		name    string
		ends    bool
		touches bool
	}{
		{"the other stop vacates", true, false},
		{"the other stop hangs", false, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, w, o := t.TempDir(), newFakeHost(), Options{}.withDefaults()
			saveCleanMapperExit(t, dir)
			synctest.Test(t, func(t *testing.T) {
				unlock, err := lockStop(t.Context(), dir, "one")
				if err != nil {
					t.Fatal(err)
				}
				var wait sync.WaitGroup
				wait.Go(func() {
					time.Sleep(3 * time.Second)
					if tt.ends {
						w.mu.Lock()
						w.mounted, w.mapped = false, false
						w.mu.Unlock()
						if err := Mark(dir, "one", 2, 1, MarkVacated, "stopped"); err != nil {
							t.Error(err)
						}
						unlock()
					}
				})
				started := time.Now()
				res := w.host().stop(t.Context(), dir, exampleRecord(), o)
				if took := time.Since(started); took > o.MaxStopTime() {
					t.Errorf("took %v, bound %v", took, o.MaxStopTime())
				}
				wait.Wait()
				if !res.Vacated || slices.Contains(w.log, "sync") != tt.touches || slices.Contains(w.log, "abort") {
					t.Errorf("got %+v by %v", res, w.log)
				}
			})
		})
	}
}

// TestStopAgain: a second stop finds the node clean, but knows that the first one could not write
// back. The kernel reports a lost write only once (I8). Other failures do not count any more.
func TestStopAgain(t *testing.T) {
	for _, tt := range []struct {
		name    string
		breakIt func(*fakeHost)
		vacated bool
	}{
		{"no fault", func(*fakeHost) {}, true},
		{"process in D state", func(w *fakeHost) { w.unkillable = true }, true},
		{"link stays up", func(w *fakeHost) { w.linkStaysUp = true }, true},
		{"sync hangs", func(w *fakeHost) { w.hangSync = true }, false},
		{"sync fails", func(w *fakeHost) { w.syncErr = unix.EIO }, false},
		{"file system has errors", func(w *fakeHost) { w.fsError = "counted 1 error" }, false},
		{"unmount hangs", func(w *fakeHost) { w.hangUnmount = true }, false},
		{"device stays", func(w *fakeHost) { w.deviceStays = true }, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, w := t.TempDir(), newFakeHost()
			tt.breakIt(w)
			saveCleanMapperExit(t, dir)
			synctest.Test(t, func(t *testing.T) {
				_ = w.host().stop(t.Context(), dir, exampleRecord(), Options{}.withDefaults())
				*w = fakeHost{}
				if res := w.host().stop(t.Context(), dir, exampleRecord(), Options{}.withDefaults()); res.Vacated != tt.vacated {
					t.Errorf("vacated %t: %q", res.Vacated, res.Reasons)
				}
			})
		})
	}
}

// TestStopAfterInterruptedUnmap: the kernel removes a device before its client releases the lock.
// If a stop died between the two, the next stop finds no device, and the lock may still be held.
func TestStopAfterInterruptedUnmap(t *testing.T) {
	r := exampleRecord()
	r.Storage = Storage{Mount: "/m", Kind: KindKRBD, Device: "/dev/rbd0", Pool: "rbd", Image: "one"}
	for name, died := range map[string]bool{"died": true, "did not": false} {
		dir := t.TempDir()
		if died {
			if err := Mark(dir, r.Service, r.Epoch, r.Run, MarkUnmapping, "stop"); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 {
			w := fakeHost{}
			if res := w.host().stop(t.Context(), dir, r, Options{}.withDefaults()); res.Vacated == died || !res.Contained {
				t.Errorf("%s: contained %t, vacated %t: %q", name, res.Contained, res.Vacated, res.Reasons)
			}
		}
	}
}

// TestStopAfterInterruptedMap: if `rbd map` is killed, the kernel may drop its client without releasing
// the lock. Only the mapper's marks show that.
func TestStopAfterInterruptedMap(t *testing.T) {
	r := exampleRecord()
	r.Storage = Storage{Mount: "/m", Kind: KindKRBD, Pool: "rbd", Image: "one"}
	for name, tt := range map[string]struct {
		marks   []MarkKind
		vacated bool
	}{
		"before the lock":            {nil, true},
		"during the lock":            {[]MarkKind{MarkLocking}, false},
		"after the lock":             {[]MarkKind{MarkLocking, MarkLockKnown}, true},
		"during the second attempt":  {[]MarkKind{MarkLocking, MarkLockKnown, MarkLocking}, false},
		"the second attempt settles": {[]MarkKind{MarkLocking, MarkLocking, MarkLockKnown}, true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, kind := range tt.marks {
				if err := Mark(dir, r.Service, r.Epoch, r.Run, kind, ""); err != nil {
					t.Fatal(err)
				}
			}
			for range 2 {
				w := fakeHost{}
				res := w.host().stop(t.Context(), dir, r, Options{}.withDefaults())
				if res.Vacated != tt.vacated || !res.Contained {
					t.Errorf("contained %t, vacated %t: %q", res.Contained, res.Vacated, res.Reasons)
				}
			}
		})
	}
}

// TestMapIsInterruptedDuringStop: the mapper starts `rbd map` and dies after the stop has first read the marks.
func TestMapIsInterruptedDuringStop(t *testing.T) {
	dir := t.TempDir()
	r := exampleRecord()
	r.Storage = Storage{Mount: "/m", Kind: KindKRBD, Pool: "rbd", Image: "one"}
	w := newFakeHost()
	w.after = func() {
		if w.log[len(w.log)-1] != "sync" {
			return
		}
		if err := Mark(dir, r.Service, r.Epoch, r.Run, MarkLocking, ""); err != nil {
			t.Error(err)
		}
	}
	if res := w.host().stop(t.Context(), dir, r, Options{}.withDefaults()); res.Vacated {
		t.Error("vacated although the lock may be left")
	}
}

// TestLockMarksKeepTheReason: the agent reports the reason of the newest mark as the cause of a stop.
func TestLockMarksKeepTheReason(t *testing.T) {
	dir := t.TempDir()
	err := errors.Join(
		Mark(dir, "one", 3, 1, MarkContained, LeaseEnded),
		Mark(dir, "one", 3, 1, MarkLocking, ""),
		Mark(dir, "one", 3, 1, MarkLockKnown, ""),
	)
	if err != nil {
		t.Fatal(err)
	}
	marks, err := ReadMarks(dir, "one", 3, 1)
	if err != nil || marks.Reason != LeaseEnded {
		t.Errorf("reason %q, error %v", marks.Reason, err)
	}
}

// TestOldMapperExitWithKernelMapping: a volume that the kernel maps has no mapper. The exit report
// of a mapper from before the change does not count.
func TestOldMapperExitWithKernelMapping(t *testing.T) {
	dir := t.TempDir()
	saveCleanMapperExit(t, dir)
	bad := MapperExit{Process: Process{PID: 1 << 30, Start: 1}, IOErrors: 1}
	if err := saveJSON(filepath.Join(Dir(dir, "one"), "mapper-exit.json"), bad); err != nil {
		t.Fatal(err)
	}
	r := exampleRecord()
	r.Epoch, r.Storage = 3, Storage{Mount: "/m", Kind: KindKRBD, Device: "/dev/rbd0", Pool: "rbd", Image: "one", Address: "10.0.0.1:0/7"}
	if res := newFakeHost().host().stop(t.Context(), dir, r, Options{}.withDefaults()); !res.Vacated {
		t.Errorf("not vacated: %q", res.Reasons)
	}
	w := newFakeHost()
	w.mapperRunning = true // the process that maps the volume is still running
	if res := w.host().stop(t.Context(), t.TempDir(), r, Options{}.withDefaults()); res.Vacated {
		t.Error("vacated although a process is mapping the volume")
	}
}

func TestCheckVolume(t *testing.T) {
	for _, tt := range []struct {
		name    string
		w       *fakeHost
		want    bool
		certain bool
	}{
		{"healthy", &fakeHost{mounted: true}, false, false},
		{"mapped only", &fakeHost{}, false, false},
		{"file system has errors", &fakeHost{mounted: true, fsError: "counted 1 error"}, true, true},
		{"cut off", &fakeHost{mounted: true, readErr: unix.EIO}, true, true},
		{"hangs", &fakeHost{readErr: context.DeadlineExceeded}, true, false},
		{"the read can't be started", &fakeHost{readErr: errors.New("start read: out of memory")}, true, false},
	} {
		if problem, certain := tt.w.host().checkVolume(t.Context(), exampleRecord()); (problem != "") != tt.want || certain != tt.certain {
			t.Errorf("%s: %q, certain %t", tt.name, problem, certain)
		}
	}
	r := exampleRecord()
	r.Storage.Device = ""
	if problem, _ := (&fakeHost{}).host().checkVolume(t.Context(), r); problem == "" {
		t.Error("an unknown device is reported as healthy")
	}
}

func TestStopContainerKeepsTheVolume(t *testing.T) {
	dir, w := t.TempDir(), newFakeHost()
	res := w.host().stopContainer(t.Context(), dir, exampleRecord(), Options{}.withDefaults())
	if !res.Contained || res.Vacated || !w.mounted || !w.mapped {
		t.Errorf("got %+v, world %+v", res, w)
	}
}

// TestStopContainerBeforeUnmount: when another program unmounts the volume next, a volume that does
// not answer is cut off and marked dirty, so that neither a process nor the unmount hangs (I7, I8).
func TestStopContainerBeforeUnmount(t *testing.T) {
	for _, tt := range []struct {
		name             string
		breakIt          func(*fakeHost)
		contained, dirty bool
	}{
		{"no fault", func(*fakeHost) {}, true, false},
		{"sync hangs", func(w *fakeHost) { w.hangSync = true }, true, true},
		{"sync fails", func(w *fakeHost) { w.syncErr = unix.EIO }, true, true},
		{"process hangs until the connection is aborted", func(w *fakeHost) { w.unkillable, w.hangSync = true, true }, true, true},
		{"process in D state", func(w *fakeHost) { w.unkillable, w.fuse = true, false }, false, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, w, o := t.TempDir(), newFakeHost(), Options{UnmountFollows: true}
			w.fuse = true
			tt.breakIt(w)
			saveCleanMapperExit(t, dir)
			synctest.Test(t, func(t *testing.T) {
				started := time.Now()
				res := w.host().stopContainer(t.Context(), dir, exampleRecord(), o.withDefaults())
				if took := time.Since(started); took > o.MaxStopContainerTime() {
					t.Errorf("took %v, bound %v", took, o.MaxStopContainerTime())
				}
				if res.Contained != tt.contained || res.Vacated || !w.mounted || !w.mapped || w.aborted != (tt.dirty && tt.contained) {
					t.Errorf("got %+v, world %+v", res, w)
				}
			})
			if marks, err := ReadMarks(dir, "one", 2, 1); err != nil || marks.Dirty != tt.dirty {
				t.Errorf("marks %+v, %v", marks, err)
			}
		})
	}
}

// TestStopWithIncompleteRecord: a starter that died early leaves an incomplete record. What may
// have been mapped by an unknown process is not vacated.
func TestStopWithIncompleteRecord(t *testing.T) {
	for _, tt := range []struct {
		name    string
		change  func(*Record, *fakeHost)
		vacated bool
	}{
		{"nothing was mapped", func(r *Record, _ *fakeHost) { r.Storage.Device = "" }, true},
		{"a storage client was opened", func(r *Record, _ *fakeHost) { r.Storage.Address = "10.0.0.1:0/7" }, false},
		{"a device was mapped", func(*Record, *fakeHost) {}, false},
		{"an unknown mapper", func(r *Record, w *fakeHost) { r.Storage.Device, w.mapperRunning = "", true }, false},
		{"unknown kind", func(r *Record, _ *fakeHost) { r.Storage = Storage{Mount: "/m"} }, false},
		{"cgroups unreadable", func(r *Record, w *fakeHost) { w.cgroupsUnreadable = true }, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r, w := exampleRecord(), &fakeHost{}
			tt.change(&r, w)
			synctest.Test(t, func(t *testing.T) {
				res := w.host().stop(t.Context(), t.TempDir(), r, Options{}.withDefaults())
				if res.Vacated != tt.vacated {
					t.Errorf("vacated %t: %q", res.Vacated, res.Reasons)
				}
			})
		})
	}
}
