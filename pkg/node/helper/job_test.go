package helper

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

type scriptLine struct {
	Command string
	Outcome Outcome
}

// runScript is a fake helper. Its request is a list of commands, most of which print a line.
func runScript() {
	in := bufio.NewReader(os.Stdin)
	var commands []string
	if ReadOrder(in, &commands) != nil {
		return
	}
	for _, command := range commands {
		line := scriptLine{Command: command}
		switch command {
		case "done":
			line.Outcome.Done = true
		case "fail":
			line.Outcome.Failure = &fault.Failure{Code: fault.CodeBusy, Message: "locked"}
		case "done and fail":
			line.Outcome = Outcome{Done: true, Failure: &fault.Failure{Code: fault.CodeBusy, Message: "locked"}}
		case "garbage":
			fmt.Println("not JSON")
			continue
		case "read line":
			_, _ = in.ReadString('\n')
			continue
		case "read all":
			_, _ = io.Copy(io.Discard, in)
			continue
		case "hang":
			time.Sleep(time.Minute)
		case "crash":
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
			time.Sleep(time.Minute)
		}
		_ = json.NewEncoder(os.Stdout).Encode(line)
	}
}

func startScript(t *testing.T, commands ...string) Job[scriptLine] {
	t.Helper()
	job, err := StartJob[scriptLine](t.Context(), Helpers{Binary: os.Args[0], Log: os.Stderr}, "script", commands)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(job.Kill)
	return job
}

func outcomeOf(line scriptLine) Outcome { return line.Outcome }

// resultName returns a name for each kind of result.
func resultName(err error) string {
	switch {
	case err == nil:
		return "success"
	case fault.HasCode(err, fault.CodeBusy):
		return "failure"
	case errors.Is(err, ErrControl):
		return "unknown"
	}
	return err.Error()
}

func TestJobResults(t *testing.T) {
	tests := map[string]struct {
		commands   []string
		next, wait string
	}{
		"success":                  {[]string{"step", "done"}, "success", "success"},
		"failure":                  {[]string{"step", "fail"}, "failure", "failure"},
		"both in one line":         {[]string{"done and fail"}, "failure", "failure"},
		"failure after success":    {[]string{"done", "fail"}, "success", "failure"},
		"success after failure":    {[]string{"fail", "done"}, "failure", "success"},
		"progress after a failure": {[]string{"fail", "step"}, "failure", "failure"},
		"exit without a result":    {[]string{"step"}, "unknown", "unknown"},
		"killed before the result": {[]string{"step", "crash"}, "unknown", "unknown"},
		"killed after the result":  {[]string{"done", "crash"}, "success", "success"},
		"only garbage":             {[]string{"garbage"}, "unknown", "unknown"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			_, err := startScript(t, test.commands...).Next(t.Context(), outcomeOf)
			if got := resultName(err); got != test.next {
				t.Errorf("Next: got %s, want %s", got, test.next)
			}
			err = startScript(t, test.commands...).Wait(t.Context(), outcomeOf)
			if got := resultName(err); got != test.wait {
				t.Errorf("Wait: got %s, want %s", got, test.wait)
			}
		})
	}
}

func TestJobReportsEveryLineInOrder(t *testing.T) {
	job := startScript(t, "first", "garbage", "second", "done", "last")
	var got []string
	err := job.Wait(t.Context(), func(line scriptLine) Outcome {
		got = append(got, line.Command)
		return line.Outcome
	})
	if want := []string{"first", "second", "done", "last"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestJobWithSeveralResults(t *testing.T) {
	job := startScript(t, "done", "read line", "fail", "read all", "done")
	if _, err := job.Next(t.Context(), outcomeOf); err != nil {
		t.Fatal(err)
	}
	if err := job.Send("again"); err != nil {
		t.Fatal(err)
	}
	if line, err := job.Next(t.Context(), outcomeOf); line.Command != "fail" || !fault.HasCode(err, fault.CodeBusy) {
		t.Fatalf("got %+v, %v; want the failed line with its Failure", line, err)
	}
	job.CloseInput()
	if err := job.Wait(t.Context(), outcomeOf); err != nil {
		t.Error(err)
	}
}

func TestInterruptedJobKeepsRunning(t *testing.T) {
	job := startScript(t, "step", "read line", "done")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := job.Wait(ctx, func(line scriptLine) Outcome {
		cancel()
		return line.Outcome
	})
	if !errors.Is(err, ErrInterrupted) {
		t.Fatalf("got %v, want %v", err, ErrInterrupted)
	}
	if err := job.Send("continue"); err != nil {
		t.Fatal(err)
	}
	if err := job.Wait(t.Context(), outcomeOf); err != nil {
		t.Errorf("the helper did not finish: %v", err)
	}
}

// TestJobThatHangsAfterItsResult checks that Wait reports no success while the helper may still hold resources.
func TestJobThatHangsAfterItsResult(t *testing.T) {
	job := startScript(t, "done", "hang")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := job.Wait(ctx, func(line scriptLine) Outcome {
		cancel()
		return line.Outcome
	})
	if !errors.Is(err, ErrInterrupted) {
		t.Fatalf("got %v, want %v", err, ErrInterrupted)
	}

	job.Kill()
	ctx, cancel = context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := job.Wait(ctx, outcomeOf); !errors.Is(err, ErrControl) {
		t.Errorf("after Kill: got %v, want %v", err, ErrControl)
	}
}

func TestJobThatCannotStart(t *testing.T) {
	missing := Helpers{Binary: filepath.Join(t.TempDir(), "missing")}
	_, err := StartJob[scriptLine](t.Context(), missing, "script", nil)
	if err == nil || errors.Is(err, ErrControl) {
		t.Errorf("got %v, want an error that leaves no doubt that nothing was done", err)
	}
}
