package main

import (
	"strings"
	"testing"
	"time"
)

func TestWhatEachLockRefuses(t *testing.T) {
	for _, c := range []struct {
		method  string
		args    []any
		isAdmin bool
	}{
		{"one.vm.migrate", []any{0, 1}, true},
		{"one.vm.deploy", []any{0, 1}, true},
		{"one.vm.recover", []any{0, 1}, true},
		{"one.vm.action", []any{"resched", 0}, true},
		{"one.vm.action", []any{"poweroff", 0}, false},
		{"one.vm.action", []any{"resume", 0}, false},
		{"one.vm.action", []any{"terminate", 0}, false},
	} {
		inSite(t, []string{"a", "b"}, func(s *site) {
			s.call("one.vm.allocate", "NAME = web", false)
			time.Sleep(monitorInterval)
			for level, want := range map[int]bool{lockUse: true, lockManage: true, lockAdmin: c.isAdmin, lockAll: true} {
				s.call("one.vm.lock", 0, level, false)
				if got := s.call(c.method, c.args...); strings.Contains(got, "Not authorized") != want {
					t.Errorf("%s %v with lock %d: %s", c.method, c.args, level, got)
				}
			}
			s.call("one.vm.unlock", 0)
			if got := s.call(c.method, c.args...); strings.Contains(got, "Not authorized") {
				t.Errorf("%s %v without a lock: %s", c.method, c.args, got)
			}
		})
	}
}

func TestLockIsStoredAndBindsTheScheduler(t *testing.T) {
	inSite(t, []string{"a"}, func(s *site) {
		s.call("one.vm.allocate", "NAME = web", false)
		s.responds("No lock has the level 0", "one.vm.lock", 0, 0, false)
		s.call("one.vm.lock", 0, lockAll, true)
		s.responds("locked already", "one.vm.lock", 0, lockAdmin, true)
		s.end()
		s.open()
		time.Sleep(monitorInterval)
		s.responds("<LOCK><LOCKED>1</LOCKED>", "one.vmpool.info")
		s.responds("<LOCK><LOCKED>1</LOCKED>", "one.vm.info", 0)
		s.responds("<STATE>1</STATE>", "one.vm.info", 0)
		s.call("one.vm.unlock", 0)
		time.Sleep(monitorInterval)
		s.is(0, stateActive, lcmRunning, "a")
	})
}
