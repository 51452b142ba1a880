package release

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

func withLease() bool { return true }

func TestPauseAndResume(t *testing.T) {
	w, dir, r := newFakeHost(), t.TempDir(), exampleRecord()
	r.Network.MAC = "02:00:00:00:00:01"
	wantMarks := func(want Marks) {
		t.Helper()
		if got, err := ReadMarks(dir, r.Service, r.Epoch, r.Run); err != nil || got != want {
			t.Errorf("marks %+v, %v", got, err)
		}
	}
	w.after = func() { wantMarks(Marks{Paused: true, PausedAt: time.Minute}) } // whenever the guard dies
	if err := w.host().pause(t.Context(), dir, r, time.Minute); err != nil {
		t.Fatal(err)
	}
	if err := w.host().resume(t.Context(), dir, r, time.Hour, withLease); err != nil {
		t.Fatal(err)
	}
	wantMarks(Marks{PausedAt: time.Minute, ResumedAt: time.Hour})
	if got := strings.Join(slices.Compact(w.log), " "); got != "freeze link unpin up continue" {
		t.Error(got)
	}
}

func TestPauseFails(t *testing.T) {
	for name, spoil := range map[string]func(w *fakeHost, dir string){
		"the freeze fails":        func(w *fakeHost, _ string) { w.freezeErr = unix.ENOENT },
		"the link stays up":       func(w *fakeHost, _ string) { w.linkStaysUp = true },
		"a process is outside":    func(w *fakeHost, _ string) { w.outsiderErr = errors.New("outside") },
		"a stop begins meanwhile": func(w *fakeHost, dir string) { w.after = func() { _ = WriteTombstone(dir, "one", 2, 1, "stop") } },
	} {
		synctest.Test(t, func(t *testing.T) {
			w, dir := newFakeHost(), t.TempDir()
			spoil(w, dir)
			if err := w.host().pause(t.Context(), dir, exampleRecord(), time.Minute); err == nil {
				t.Errorf("%s: no error", name)
			}
		})
	}
}

func TestNoThawAfterAStopOrTheLease(t *testing.T) {
	for _, isStopped := range []bool{true, false} {
		w, dir, isLeased := newFakeHost(), t.TempDir(), true
		w.frozen = true
		w.after = func() { // while the link comes up
			isLeased = isStopped
			if isStopped {
				_ = WriteTombstone(dir, "one", 2, 1, "stop")
			}
		}
		err := w.host().resume(t.Context(), dir, exampleRecord(), time.Hour, func() bool { return isLeased })
		if err == nil || !w.frozen {
			t.Errorf("stopped %t: frozen %t, %v", isStopped, w.frozen, err)
		}
	}
}

func TestOnlyPausedRunsAreAbandoned(t *testing.T) {
	w, dir, r := newFakeHost(), t.TempDir(), exampleRecord()
	if err := errors.Join(r.Save(dir), AbandonPaused(dir), w.host().pause(t.Context(), dir, r, time.Minute), AbandonPaused(dir)); err != nil {
		t.Fatal(err)
	}
	if err := w.host().resume(t.Context(), dir, r, time.Hour, withLease); err == nil || slices.Contains(w.log, "up") {
		t.Errorf("%v, %v", w.log, err)
	}
}

func TestStopOfPausedContainer(t *testing.T) {
	for _, unkillable := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w, r := newFakeHost(), exampleRecord()
			w.frozen, w.unkillable = true, unkillable
			r.Init, r.HaltSignal = Process{PID: 1 << 30, Start: 1}, int(unix.SIGPWR)
			result := w.host().stopContainer(t.Context(), t.TempDir(), r, Options{ShutdownTimeout: time.Minute}.withDefaults())
			if slices.ContainsFunc(result.Steps, func(s Step) bool { return s.Name == "halt" }) {
				t.Error("the stop waits for a shutdown")
			}
			if w.frozen != unkillable || result.Contained == unkillable {
				t.Errorf("unkillable %t: frozen %t, %+v", unkillable, w.frozen, result)
			}
		})
	}
}

func TestLinkIsNotDownWhileItMayComeUp(t *testing.T) {
	h, hangs := newFakeHost().host(), make(chan struct{})
	call, _ := h.calls.start(linkUpCall("veth1", 17), func() error { <-hangs; return nil })
	if err := h.setLinkDown("veth1"); err == nil {
		t.Error("the link counts as down")
	}
	close(hangs)
	<-call.returned
	if err := h.setLinkDown("veth1"); err != nil {
		t.Error(err)
	}
}

// Kernels before 5.14 have no cgroup.kill.
func TestKillOneByOneKeepsTheFreeze(t *testing.T) {
	dir, tree := t.TempDir(), cgroupFS{signal: func(int, unix.Signal) error { return unix.EPERM }}
	for file, text := range map[string]string{"cgroup.freeze": "1\n", "cgroup.procs": "7\n"} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := tree.Kill(dir); err == nil || !tree.IsFrozen(dir) {
		t.Errorf("frozen %t, %v", tree.IsFrozen(dir), err)
	}
}
