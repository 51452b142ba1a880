package driver

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestDriverEndsBeforeItIsWatched(t *testing.T) {
	const noProcess = 1 << 30
	d := Driver{Name: "one_tm -t 15", PID: noProcess, Records: Records(t.TempDir())}
	if err := d.Watch(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantFailed(t, d.Records, ends)
}

// TestFailedWatchIsAnError: it says nothing about the driver, so that must not count as ready.
func TestFailedWatchIsAnError(t *testing.T) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = null.Close() }()
	for says, change := range map[string]func(*started){
		"watch process":          func(s *started) { s.PID = -1 },
		"check standard input":   func(s *started) { s.Input = null },
		"record state of driver": func(s *started) { s.Records, s.Limits.Load = s.Records+"/missing", 0 },
	} {
		s := start(t, Records(t.TempDir()), works)
		say(t, s.oned, request)
		change(s)
		if err := s.Watch(t.Context()); err == nil || !strings.HasPrefix(err.Error(), says) {
			t.Errorf("%v, want %q", err, says)
		}
	}
}

func TestSlowDriverHasNotFailed(t *testing.T) {
	s := start(t, Records(t.TempDir()), works)
	say(t, s.oned, request)
	ctx, cancel := context.WithTimeout(t.Context(), 2*pollInterval)
	defer cancel()
	if err := s.Watch(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	wantFailed(t, s.Records)
}

// TestRecordOfAHangingDriverStays: the status reports it until a start succeeds.
func TestRecordOfAHangingDriverStays(t *testing.T) {
	s := start(t, Records(t.TempDir()), works)
	say(t, s.oned, request)
	err := errors.Join(s.Records.put(s.Name, stateHangs), s.Answer(t.Context(), &strings.Builder{}, func() error { return nil }))
	if got := s.Records.state(s.Name); err != nil || got != stateHangs {
		t.Errorf("%q, %v", got, err)
	}
}

func TestAnswerThatOnedDoesNotGet(t *testing.T) {
	s := start(t, Records(t.TempDir()), works)
	say(t, s.oned, request)
	readOnly := s.Input
	if err := s.Answer(t.Context(), readOnly, func() error { return nil }); !errors.Is(err, unix.EBADF) {
		t.Error(err)
	}
}

// TestLateRequestIsAwaited: oned writes INIT after the fork, so the driver may be first.
func TestLateRequestIsAwaited(t *testing.T) {
	s := start(t, Records(t.TempDir()), works)
	time.AfterFunc(pollInterval, func() { _, _ = s.oned.WriteString(request) })
	if err := s.Answer(t.Context(), &strings.Builder{}, func() error { return nil }); err != nil {
		t.Error(err)
	}
}

func TestErrorsOfRecords(t *testing.T) {
	records := Records(t.TempDir())
	if err := records.remove("one_tm"); err != nil {
		t.Errorf("removing no record: %v", err)
	}
	if err := os.MkdirAll(filepath.Join(records.path("one_tm"), "obstacle"), 0o700); err != nil {
		t.Fatal(err)
	}
	if records.remove("one_tm") == nil || records.put("one_tm", stateEnded) == nil {
		t.Error("a record that can't be changed is no error")
	}
	if failed, err := (records + "/[").Failed(t.Context()); err == nil {
		t.Errorf("records that can't be listed: %q", failed)
	}
}

// TestOnlyANewFailureBreaksAChange: otherwise no upgrade could succeed while an unused driver is broken.
func TestOnlyANewFailureBreaksAChange(t *testing.T) {
	if got := Broken([]string{"a", "b"}, []string{"a"}); got != "" {
		t.Errorf("an old failure: %q", got)
	}
	if got := Broken([]string{"a"}, []string{"a", "b"}); got != "a driver of OpenNebula can't start: b" {
		t.Errorf("a new failure: %q", got)
	}
}
