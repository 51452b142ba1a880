package program

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestRun(t *testing.T) {
	t.Parallel()
	out, err := Run(t.Context(), "echo", "one")
	if err != nil || string(out) != "one\n" {
		t.Fatalf("echo: %q, %v", out, err)
	}
	_, err = Run(t.Context(), "ls", "/no/such/thing")
	var fail *Error
	if !errors.As(err, &fail) || fail.Code != 2 || !strings.Contains(err.Error(), "run ls") || !strings.Contains(err.Error(), "/no/such/thing") {
		t.Fatalf("ls: %v", err)
	}
	_, err = Run(t.Context(), "no-such-program")
	if !errors.As(err, &fail) || fail.Code != -1 {
		t.Fatalf("missing: %v", err)
	}
}

func TestRunIsBounded(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := Run(ctx, "sleep", "100")
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("sleep: %v", err)
	}
	out, err := Run(t.Context(), "head", "-c", "300000", "/dev/zero")
	if err != nil || len(out) != outputLimit {
		t.Fatalf("head: %d bytes, %v", len(out), err)
	}
}

func TestOutputIsStandardOutput(t *testing.T) {
	t.Parallel()
	out, err := Output(t.Context(), "ls", "/", "/no/such/thing")
	var fail *Error
	if !errors.As(err, &fail) || !strings.Contains(fail.Output, "/no/such/thing") || strings.Contains(string(out), "no such") {
		t.Fatalf("ls: %q, %v", out, err)
	}
	if out, err = Output(t.Context(), "head", "-c", "300000", "/dev/zero"); err != nil || len(out) != 300000 {
		t.Fatalf("head: %d bytes, %v", len(out), err)
	}
	if _, err = Output(t.Context(), "head", "-c", "17000000", "/dev/zero"); err == nil || !strings.Contains(err.Error(), "more than 16 MiB") {
		t.Fatalf("half an answer passed: %v", err)
	}
}

// The children of a killed program are killed too. Otherwise they would keep its output open.
func TestRunKillsTheGroup(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	began := time.Now()
	_, err := Run(ctx, "timeout", "--foreground", "100", "sleep", "100")
	if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > killGrace {
		t.Fatalf("took %s: %v", time.Since(began), err)
	}
}

// A program that hangs in the kernel is not started a second time until it has ended.
func TestRunDoesNotRepeatWhatHangs(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	ended := make(chan error)
	markHanging("touch\x00"+file, ended)
	if _, err := Run(t.Context(), "touch", file); !errors.Is(err, errHangs) {
		t.Errorf("beside one that hangs: %v", err)
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("it was started")
	}
	ended <- nil
	for { // until its end is noticed
		_, err := Run(t.Context(), "touch", file)
		if err == nil {
			break
		}
		if !errors.Is(err, errHangs) {
			t.Fatal(err)
		}
	}
}

// While a program's disk hangs, the kernel does not return from exec. The caller waits only until
// its context ends, no other program is started meanwhile, and one that starts late is killed.
func TestStartIsBounded(t *testing.T) {
	t.Parallel()
	disk, began, ended := make(chan struct{}), 0, make(chan struct{})
	begin := func() error { began++; <-disk; return nil }
	for _, want := range []string{"its disk may hang", "an earlier call"} {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		if err := start(ctx, "hangs", begin, func() { close(ended) }); !errors.Is(err, errHangs) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
		cancel()
	}
	close(disk)
	if <-ended; began != 1 {
		t.Errorf("%d were begun", began)
	}
	for hangs := true; hangs; {
		_, hangs = hanging.Load("hangs")
	}
	if err := start(t.Context(), "hangs", begin, nil); err != nil {
		t.Errorf("once it has ended: %v", err)
	}
}

// Programs print English in any locale: some errors are known only by their text.
func TestEnglish(t *testing.T) {
	t.Setenv("LC_ALL", "de_DE.UTF-8")
	out, err := Output(t.Context(), "sh", "-c", `printf %s "$LC_ALL"`)
	if err != nil || string(out) != "C" {
		t.Errorf("%q, %v", out, err)
	}
}
