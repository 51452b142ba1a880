//go:build lab

package release

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// writingContainer starts an init that appends to a file all the time, and returns the size of that file.
func (l *lab) writingContainer() (size func() int64) {
	l.t.Helper()
	file := filepath.Join(l.t.TempDir(), "beats")
	l.cloneFlags = unix.CLONE_NEWPID
	init := l.start(l.record.Cgroups.Container, nil, "sh", "-c", "exec 3>>"+file+"; trap 'echo >&3' USR1; echo ready; while :; do echo >&3; sleep 0.01; done")
	l.cloneFlags = 0
	go func() { _ = init.Wait() }()
	var err error
	if l.record.Init, err = ProcessOf(init.Process.Pid); err != nil {
		l.t.Fatal(err)
	}
	l.record.HaltSignal = int(unix.SIGUSR1)
	l.save()
	return func() int64 {
		time.Sleep(200 * time.Millisecond) // a process that runs writes many times meanwhile
		info, err := os.Stat(file)
		if err != nil {
			l.t.Fatal(err)
		}
		return info.Size()
	}
}

func (l *lab) pause() {
	l.t.Helper()
	if err := Pause(l.t.Context(), l.runDir, l.record, time.Minute); err != nil {
		l.t.Fatal(err)
	}
}

func TestLabPausedContainerRunsOnlyWhenResumed(t *testing.T) {
	l := newLab(t)
	l.volume()
	size := l.writingContainer()
	l.pause()
	paused := size()
	if size() != paused || !IsFrozen(l.record) {
		t.Error("the paused container runs")
	}
	if err := Resume(t.Context(), l.runDir, l.record, time.Hour, withLease); err != nil {
		t.Fatal(err)
	}
	if err := waitFor(t.Context(), 10*time.Second, func() (bool, error) { return size() > paused, nil }); err != nil {
		t.Errorf("the container does not continue: %v", err)
	}
	l.pause()
	paused = size()
	if result := l.stop(shortTimeouts()); !result.Vacated || size() != paused {
		t.Error("the container was not vacated, or has run during its stop")
	}
}

func TestLabPauseKillsProcessesOfOtherCgroups(t *testing.T) {
	l := newLab(t)
	l.writingContainer()
	shell := l.start(l.record.Cgroups.Mapper, nil, "nsenter", "--pid", "--target", strconv.Itoa(l.record.Init.PID), "sh", "-c", "echo ready; exec sleep 600")
	outsider, err := ProcessOf(shell.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = shell.Wait() }()
	l.pause()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := outsider.Wait(ctx); err != nil {
		t.Error(err)
	}
	if alive, err := l.record.Init.Alive(); !alive {
		t.Errorf("the init was killed too: %v", err)
	}
}
