//go:build lab

package release

import (
	"errors"
	"fmt"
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

// kill sends a signal to the process that makes a call for this lab's service.
func (l *lab) kill(call string, signal unix.Signal) error {
	pids := l.callers(call)
	if len(pids) != 1 {
		return fmt.Errorf("processes that call %s: %v", call, pids)
	}
	return unix.Kill(pids[0], signal)
}

// freezeCase is a fault during a freeze.
type freezeCase struct {
	name  string
	fault func() error // needs a freeze that still lasts
	then  func()       // follows the fault, also if that came too late
	held  bool
}

// errTooLate means that a busy machine did not get to a fault before the freeze ended by itself.
var errTooLate = errors.New("the freeze had reached its timeout before the fault")

// inject causes the fault of a case in a freeze that has just begun.
func (l *lab) inject(c freezeCase, record string) error {
	if c.then != nil {
		defer c.then()
	}
	info, err := os.Stat(record) // written just before the freezer starts its timer
	if err != nil {
		return errors.Join(errTooLate, err)
	}
	if !l.frozenNow() {
		err = errors.New("not frozen")
	} else if c.fault != nil {
		err = c.fault()
	}
	if time.Since(info.ModTime()) >= freezeTimeout {
		return errors.Join(errTooLate, err)
	}
	return err
}

// TestLabFreeze: the file system is frozen while the caller works, and thawed at the end, whichever
// process dies or hangs.
func TestLabFreeze(t *testing.T) {
	l := newLab(t)
	l.volume()
	record := filepath.Join(Dir(l.runDir, "one"), FrozenFile)
	for _, c := range []freezeCase{
		{name: "quick", held: true},
		{name: "too slow", then: func() { time.Sleep(2 * freezeTimeout) }},
		{name: "freezer killed", fault: func() error { return l.kill(callFreeze, unix.SIGKILL) }},
		{name: "freezer hangs", fault: func() error { return l.kill(callFreeze, unix.SIGSTOP) }, then: func() {
			l.wantThawed()
			_ = l.kill(callFreeze, unix.SIGCONT) // it may have exited before the fault
		}},
		{name: "spare killed", fault: func() error { return l.kill(callSpare, unix.SIGKILL) }, held: true},
		{name: "both killed", fault: func() error {
			err := errors.Join(l.kill(callSpare, unix.SIGKILL), l.kill(callFreeze, unix.SIGKILL))
			if err == nil && !l.frozenNow() {
				return errors.New("thawed without any process")
			}
			return err
		}},
		{name: "thawed by a stop", fault: func() error { return ThawLeft(t.Context(), l.runDir, "one") }},
	} {
		t.Run(c.name, func(t *testing.T) {
			l.write()
			var injected, err error
			const most = 20 // a busy machine may need longer than the freeze lasts
			for range most {
				var took time.Duration
				took, err = Freeze(t.Context(), l.runDir, l.record, func() error {
					injected = l.inject(c, record)
					return nil
				})
				t.Logf("frozen for %v: %v", took, errors.Join(injected, err))
				wasTooSlow := errors.Is(injected, errTooLate) || (c.held && errors.Is(err, ErrThawed))
				if !wasTooSlow {
					break
				}
				l.wantThawed()
			}
			if injected != nil {
				t.Error(injected)
			}
			if c.held != (err == nil) || (!c.held && !errors.Is(err, ErrThawed)) {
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
