//go:build lab

package release

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// frozenNow reports whether the volume is frozen, by a write that waits.
func (l *lab) frozenNow() bool {
	l.t.Helper()
	m, err := system().volumeMount(l.record)
	if err != nil {
		l.t.Fatal(err)
	}
	fd, err := openVolume(m.Path, strconv.Itoa(int(m.Major)), strconv.Itoa(int(m.Minor)))
	if err != nil {
		l.t.Fatal(err)
	}
	defer func() { _ = unix.Close(fd) }()
	// Only one process can freeze it.
	err = unix.IoctlSetInt(fd, ioctlFreeze, 0)
	if err == nil {
		err = thawVolume(fd)
		if err != nil {
			l.t.Fatal(err)
		}
		return false
	}
	return errors.Is(err, unix.EBUSY)
}

func (l *lab) wantThawed() {
	l.t.Helper()
	for began := time.Now(); l.frozenNow(); time.Sleep(5 * time.Millisecond) {
		if time.Since(began) > 10*time.Second {
			l.t.Fatal("still frozen")
		}
	}
}

// callers returns the processes that make a call for this lab's service.
func (l *lab) callers(call string) (pids []int) {
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		text, _ := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		if pid, err := strconv.Atoi(e.Name()); err == nil && strings.HasPrefix(string(text), childName+"\x00"+call+"\x00") && strings.Contains(string(text), l.runDir) {
			pids = append(pids, pid)
		}
	}
	return pids
}

func (l *lab) kill(call string, signal unix.Signal) {
	l.t.Helper()
	pids := l.callers(call)
	if len(pids) != 1 {
		l.t.Fatalf("processes that call %s: %v", call, pids)
	}
	if err := unix.Kill(pids[0], signal); err != nil {
		l.t.Fatal(err)
	}
}

// TestLabFreeze: the file system is frozen while the caller works, and thawed at the end, whichever
// process dies or hangs.
func TestLabFreeze(t *testing.T) {
	l := newLab(t)
	l.volume()
	record := filepath.Join(Dir(l.runDir, "one"), FrozenFile)
	for _, test := range []struct {
		name   string
		during func()
		held   bool
	}{
		{"quick", func() {}, true},
		{"too slow", func() { time.Sleep(2 * freezeTimeout) }, false},
		{"freezer killed", func() { l.kill(callFreeze, unix.SIGKILL) }, false},
		{"freezer hangs", func() {
			l.kill(callFreeze, unix.SIGSTOP)
			l.wantThawed()
			l.kill(callFreeze, unix.SIGCONT)
		}, false},
		{"spare killed", func() { l.kill(callSpare, unix.SIGKILL) }, true},
		{"both killed", func() {
			l.kill(callSpare, unix.SIGKILL)
			l.kill(callFreeze, unix.SIGKILL)
			if !l.frozenNow() {
				t.Error("thawed without any process")
			}
		}, false},
		{"thawed by a stop", func() {
			if err := ThawLeft(t.Context(), l.runDir, "one"); err != nil {
				t.Error(err)
			}
		}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			l.write()
			var took time.Duration
			err := ErrThawed
			const most = 20 // a busy machine may need longer than the limit
			for n := 0; n == 0 || test.held && errors.Is(err, ErrThawed) && n < most; n++ {
				took, err = Freeze(t.Context(), l.runDir, l.record, func() error {
					if _, err := os.Stat(record); err != nil && !test.held {
						t.Error(err)
					}
					if !l.frozenNow() && !test.held {
						t.Error("not frozen")
					}
					test.during()
					return nil
				})
				t.Logf("frozen for %v: %v", took, err)
			}
			if test.held != (err == nil) || !test.held && !errors.Is(err, ErrThawed) {
				t.Errorf("held: %v", err)
			}
			l.wantThawed()
			if _, err := os.Stat(record); err == nil {
				t.Error("the record is still there")
			}
		})
	}
	if res := l.stop(shortTimeouts()); !res.Vacated {
		t.Error("not vacated")
	}
}

// TestLabStopThaws: a stop ends also if every process that could thaw the file system has died
// (I7), and if an operator has frozen it.
func TestLabStopThaws(t *testing.T) {
	for _, recorded := range []bool{true, false} {
		l := newLab(t)
		l.volume()
		l.container()
		l.write()
		if recorded {
			if err := os.WriteFile(filepath.Join(Dir(l.runDir, "one"), FrozenFile), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		l.run("fsfreeze", "--freeze", l.record.Storage.Mount)
		if res := l.stop(shortTimeouts()); !res.Contained || !res.Vacated {
			t.Errorf("recorded %t: not vacated", recorded)
		}
	}
}
