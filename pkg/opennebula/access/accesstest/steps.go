package accesstest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// CommandResult is the outcome of a command in the container.
type CommandResult struct {
	Code   int
	Output string
	Err    error
	Hangs  bool
}

// SshFailed is the exit code of ssh for a host that it can't reach.
const SshFailed = 255

// RespondToLogins makes each login to the host exit with the code that exit returns. A failure takes 5 s.
func RespondToLogins(s *access.Daemon, host string, exit func() int) {
	s.FrontEnds.Run = func(ctx context.Context, _ core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
		code := exit()
		if code == SshFailed || !slices.Contains(argv, host) {
			return SshFailed, "", clock.Pause(ctx, 5*time.Second)
		}
		_, echoed, _ := strings.Cut(argv[len(argv)-1], "echo ")
		echoed, _, _ = strings.Cut(echoed, ";")
		return code, echoed, clock.Pause(ctx, 300*time.Millisecond)
	}
}

// This file lets a test observe and break the steps of a server. The name of a step is a method of oned, the type of a
// committed command, the result of CommandName, or "client" for the creation of a client.

// ErrBroken is the error of a step that a test has made fail.
var ErrBroken = errors.New("injected failure")

// Intercept calls before ahead of each step. A step fails with the error that it returns.
func Intercept(s *access.Daemon, cloud *Oned, before func(step string) error) {
	cloud.Change(func() { cloud.before = before })
	s.Cluster = InterceptedCluster{s.Cluster, before}
	was := s.FrontEnds
	s.FrontEnds.Client = func(spec core.ServiceSpec, login core.ProbeSpec) (*oned.Client, error) {
		if err := before("client"); err != nil {
			return nil, err
		}
		return was.Client(spec, login)
	}
	s.FrontEnds.Run = func(ctx context.Context, service core.ServiceName, as oned.User, argv []string, in io.Reader) (int, string, error) {
		if err := before(CommandName(argv)); err != nil {
			return -1, "", err
		}
		return was.Run(ctx, service, as, argv, in)
	}
}

// InterceptedCluster calls Before ahead of each command, and fails the command with its error.
type InterceptedCluster struct {
	requests.Cluster
	Before func(step string) error
}

func (c InterceptedCluster) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	if err := c.Before(fmt.Sprintf("%T", command)); err != nil {
		return core.Refused, err
	}
	return c.Cluster.Propose(ctx, command)
}

// CommandName returns a short name for a command in the container.
func CommandName(argv []string) string {
	line := strings.Join(argv, " ")
	for _, known := range []struct{ text, name string }{
		{"ssh -O exit", "end logins"},
		{"runuser", "ssh"},
		{"mktemp", "put"},
		{"dd if=", "read"},
		{"sha256sum", "stat"},
		{"mkdir", "mkdir"},
		{"rmdir", "rmdir"},
		{"mv -f", "mv"},
		{"rm -f", "rm"},
		{"daemon-reload", "reload"},
		{"list-units", "units"},
		{`"$0" drivers`, "drivers"},
		{"MONITOR_HOST", "data period"},
		{oned.MonitorConf, "monitor port"},
		{"keepone-host list", "list"},
	} {
		if strings.Contains(line, known.text) {
			return known.name
		}
	}
	return line
}

// StepLog counts the steps of a server, and fails some of them.
type StepLog struct {
	mu      sync.Mutex
	counts  map[string]int
	failing []string
}

// WatchSteps returns a log of the daemon's steps from now on.
func WatchSteps(s *access.Daemon, cloud *Oned) *StepLog {
	steps := &StepLog{counts: map[string]int{}}
	Intercept(s, cloud, func(step string) error {
		steps.mu.Lock()
		defer steps.mu.Unlock()
		steps.counts[step]++
		if slices.Contains(steps.failing, step) {
			return ErrBroken
		}
		return nil
	})
	return steps
}

// Fail makes these steps fail from now on, and no others.
func (l *StepLog) Fail(steps ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failing = steps
}

// Take returns how often a step was taken since the last call.
func (l *StepLog) Take(step string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	count := l.counts[step]
	delete(l.counts, step)
	return count
}

// changingSteps are the steps that change OpenNebula, its container or State.
var changingSteps = []string{
	"one.host.update", "one.host.status", "one.vm.action", "one.vm.recover", "one.hook.allocate", "one.hook.update", "one.hook.delete",
	"put", "mv", "rm", "reload", "core.SetRow", "core.Compared",
}

// BreakEachStep runs an operation once for each of its steps, and fails that step. Unless the step is optional, the
// operation must return the cause, and must change nothing afterwards.
func BreakEachStep(t *testing.T, prepare func(*testing.T) (*access.Daemon, *Oned, func() error), optional ...string) {
	t.Helper()
	for nth, reached := 1, true; reached && !t.Failed(); nth++ {
		synctest.Test(t, func(t *testing.T) {
			s, cloud, operation := prepare(t)
			var mu sync.Mutex
			var taken []string
			Intercept(s, cloud, func(step string) error {
				mu.Lock()
				defer mu.Unlock()
				taken = append(taken, step)
				if len(taken) == nth {
					return ErrBroken
				}
				return nil
			})
			err := operation()
			synctest.Wait()
			reached = len(taken) >= nth
			switch {
			case !reached:
				if err != nil || len(taken) == 0 {
					t.Errorf("without a failure: %v after %q", err, taken)
				}
			case slices.Contains(optional, taken[nth-1]):
			case !ErrorContains(err, ErrBroken.Error()):
				t.Errorf("the last step of %q has failed, and the result is %v", taken[:nth], err)
			case slices.ContainsFunc(taken[nth:], func(step string) bool { return slices.Contains(changingSteps, step) }):
				t.Errorf("the last step of %q has failed, and %q have followed", taken[:nth], taken[nth:])
			}
		})
	}
}

// RespondWith makes each command in the container return the same result.
func RespondWith(s *access.Daemon, code int, output string, err error) {
	s.FrontEnds.Run = func(context.Context, core.ServiceName, oned.User, []string, io.Reader) (int, string, error) {
		return code, output, err
	}
}
