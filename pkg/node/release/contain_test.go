package release

import (
	"os/exec"
	"testing"
	"testing/synctest"
	"time"
)

// TestKillWithLockedLinks: while a network driver holds the kernel's lock on links, the processes
// are killed, but the service is not contained (I5). However often that is tried, only one call
// waits for the lock, and its late result counts.
func TestKillWithLockedLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeHost()
		w.linksLocked = make(chan struct{})
		h, dir := w.host(), t.TempDir()
		for range 5 {
			if c := h.contain(t.Context(), dir, exampleRecord(), "test", time.Second, false); c.Done || w.running {
				t.Errorf("contained %t, runs %t: %v", c.Done, w.running, c.Reasons)
			}
		}
		if n := w.waitingForLinks.Load(); n != 1 {
			t.Errorf("%d calls wait in the kernel", n)
		}
		close(w.linksLocked)
		synctest.Wait()
		if c := h.contain(t.Context(), dir, exampleRecord(), "test", time.Second, false); !c.Done {
			t.Errorf("not contained: %v", c.Reasons)
		}
	})
}

// TestKillWithLockedCgroups: while a process that waits for its disk holds the kernel's lock on
// cgroups, the container's init is still killed, and its PID namespace with it (I5).
func TestKillWithLockedCgroups(t *testing.T) {
	child := exec.Command("sleep", "60")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	died := make(chan struct{})
	go func() { defer close(died); _ = child.Wait() }()
	defer func() { _ = child.Process.Kill(); <-died }()
	r, w := exampleRecord(), newFakeHost()
	var err error
	if r.Init, err = ProcessOf(child.Process.Pid); err != nil {
		t.Fatal(err)
	}
	w.cgroupsLocked = make(chan struct{})
	defer close(w.cgroupsLocked)
	contained := make(chan ContainResult, 1)
	go func() { contained <- w.host().contain(t.Context(), t.TempDir(), r, "test", time.Second, false) }()
	select {
	case c := <-contained:
		if alive, err := r.Init.Alive(); c.Done || alive || err != nil {
			t.Errorf("contained %t, init alive %t, %v: %v", c.Done, alive, err, c.Reasons)
		}
	case <-time.After(20 * time.Second):
		t.Error("it waits for the lock")
	}
}

// TestMissingLinkIsDown: a link is removed with its container. That is noticed without the lock on
// links.
func TestMissingLinkIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeHost()
		w.linksLocked, w.linkGone = make(chan struct{}), true
		if c := w.host().contain(t.Context(), t.TempDir(), exampleRecord(), "test", time.Second, false); !c.Done || c.Took > 0 {
			t.Errorf("contained %t after %s: %v", c.Done, c.Took, c.Reasons)
		}
		close(w.linksLocked)
	})
}

// TestStopKillsInit: an init that LXC has put outside of the cgroup is killed too. The service is
// contained only when it has exited (I5).
func TestStopKillsInit(t *testing.T) {
	child := exec.Command("sleep", "60")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	died := make(chan struct{})
	go func() {
		defer close(died)
		_ = child.Wait()
	}()
	defer func() { _ = child.Process.Kill(); <-died }()
	r := exampleRecord()
	init, err := ProcessOf(child.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	r.Init = init
	if c := newFakeHost().host().contain(t.Context(), t.TempDir(), r, "stopped", defaultContainTimeout, false); !c.Done {
		t.Errorf("not contained: %q", c.Reasons)
	}
	if alive, err := init.Alive(); alive || err != nil {
		t.Errorf("init is alive: %t, %v", alive, err)
	}
}

// TestContainDyingProcess: a killed process that waits for its disk never runs again, so the guard
// counts it as contained (I5). A stop that unmounts the volume next does not. A process that was
// not killed may continue.
func TestContainDyingProcess(t *testing.T) {
	for _, tt := range []struct{ dying, linkUp, killed, done bool }{
		{dying: true, killed: true, done: true},
		{dying: true, killed: false, done: false},
		{dying: false, killed: true, done: false},
		{dying: true, linkUp: true, killed: true, done: false},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newFakeHost()
			w.unkillable, w.dying, w.linkStaysUp = true, tt.dying, tt.linkUp
			c := w.host().contain(t.Context(), t.TempDir(), exampleRecord(), "stopped", defaultContainTimeout, tt.killed)
			if c.Done != tt.done || len(c.Reasons) == 0 {
				t.Errorf("%+v: %+v", tt, c)
			}
		})
	}
}

func TestKillPending(t *testing.T) {
	t.Parallel()
	for status, want := range map[string]bool{
		"Name:\tx\nSigPnd:\t0000000000000100\nShdPnd:\t0000000000000000\n": true,
		"Name:\tx\nSigPnd:\t0000000000004000\nShdPnd:\t0000000000000100\n": false, // the process has not passed the signal to its threads yet
		"Name:\tSigPnd: 100\n": false,
		"":                     false,
	} {
		if killPending(status) != want {
			t.Errorf("%q: %t", status, !want)
		}
	}
}
