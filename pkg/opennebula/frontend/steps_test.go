package frontend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
)

// This file lets a test observe and break the steps of a server. The name of a step is a method of oned, the type of a
// committed command, the result of commandName, or "client" for the creation of a client.

var errBroken = errors.New("injected failure")

// intercept calls before ahead of each step. A step fails with the error that it returns.
func intercept(s *Server, cloud *fakeOned, before func(step string) error) {
	cloud.change(func() { cloud.before = before })
	s.Cluster = interceptedCluster{s.Cluster, before}
	was := s.FrontEnds
	s.FrontEnds.Client = func(spec core.ServiceSpec, login core.ProbeSpec) (*oned.Client, error) {
		if err := before("client"); err != nil {
			return nil, err
		}
		return was.Client(spec, login)
	}
	s.FrontEnds.Run = func(ctx context.Context, service core.ServiceName, as oned.User, argv []string, in io.Reader) (int, string, error) {
		if err := before(commandName(argv)); err != nil {
			return -1, "", err
		}
		return was.Run(ctx, service, as, argv, in)
	}
}

type interceptedCluster struct {
	requests.Cluster
	before func(step string) error
}

func (c interceptedCluster) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	if err := c.before(fmt.Sprintf("%T", command)); err != nil {
		return core.Refused, err
	}
	return c.Cluster.Propose(ctx, command)
}

// commandName returns a short name for a command in the container.
func commandName(argv []string) string {
	line := strings.Join(argv, " ")
	for _, known := range []struct{ text, name string }{
		{endLogins, "end logins"},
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
		{program + " list", "list"},
	} {
		if strings.Contains(line, known.text) {
			return known.name
		}
	}
	return line
}

// stepLog counts the steps of a server, and fails some of them.
type stepLog struct {
	mu      sync.Mutex
	counts  map[string]int
	failing []string
}

func watchSteps(s *Server, cloud *fakeOned) *stepLog {
	steps := &stepLog{counts: map[string]int{}}
	intercept(s, cloud, func(step string) error {
		steps.mu.Lock()
		defer steps.mu.Unlock()
		steps.counts[step]++
		if slices.Contains(steps.failing, step) {
			return errBroken
		}
		return nil
	})
	return steps
}

// fail makes these steps fail from now on, and no others.
func (l *stepLog) fail(steps ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failing = steps
}

// take returns how often a step was taken since the last call.
func (l *stepLog) take(step string) int {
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

// breakEachStep runs an operation once for each of its steps, and fails that step. Unless the step is optional, the
// operation must return the cause, and must change nothing afterwards.
func breakEachStep(t *testing.T, prepare func(*testing.T) (*Server, *fakeOned, func() error), optional ...string) {
	t.Helper()
	for nth, reached := 1, true; reached && !t.Failed(); nth++ {
		synctest.Test(t, func(t *testing.T) {
			s, cloud, operation := prepare(t)
			var mu sync.Mutex
			var taken []string
			intercept(s, cloud, func(step string) error {
				mu.Lock()
				defer mu.Unlock()
				taken = append(taken, step)
				if len(taken) == nth {
					return errBroken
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
			case !errorContains(err, errBroken.Error()):
				t.Errorf("the last step of %q has failed, and the result is %v", taken[:nth], err)
			case slices.ContainsFunc(taken[nth:], func(step string) bool { return slices.Contains(changingSteps, step) }):
				t.Errorf("the last step of %q has failed, and %q have followed", taken[:nth], taken[nth:])
			}
		})
	}
}

// errorContains reports whether the error contains the text. The empty text stands for no error.
func errorContains(err error, text string) bool {
	if text == "" {
		return err == nil
	}
	return err != nil && strings.Contains(err.Error(), text)
}

// inBubble runs a subtest in virtual time.
func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// within returns a context that expires after some time.
func within(t *testing.T, timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// inBackground runs a loop until the test ends.
func inBackground(t *testing.T, loop func(context.Context)) {
	var running sync.WaitGroup
	running.Go(func() { loop(t.Context()) })
	t.Cleanup(running.Wait)
}

// logBuffer collects the log of a server.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func captureLog(s *Server) *logBuffer {
	log := &logBuffer{}
	s.Log = slog.New(slog.NewTextHandler(log, nil))
	return log
}

func (l *logBuffer) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *logBuffer) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

func (l *logBuffer) warnings() int { return l.count("level=WARN") }

// change changes OpenNebula while calls may arrive.
func (o *fakeOned) change(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f()
}

// changeService changes the front-end and its grant. A State that was read before stays as it is.
func (c *clouded) changeService(change func(*core.Service)) {
	c.Change(func(state *core.State) {
		service := state.Services["one"]
		if service.Grant != nil {
			grant := *service.Grant
			service.Grant = &grant
		}
		change(&service)
		state.Services = maps.Clone(state.Services)
		state.Services["one"] = service
	})
}

// changeSpec changes the front-end in the cluster document.
func (c *clouded) changeSpec(change func(*core.ServiceSpec)) {
	c.Change(func(state *core.State) {
		state.Spec.Services = slices.Clone(state.Spec.Services)
		change(&state.Spec.Services[0])
	})
}

func (c *clouded) moveTo(node core.NodeName) {
	c.changeService(func(service *core.Service) { service.Grant.Node = node })
}

func (c *clouded) setPhase(phase core.Phase) {
	c.changeService(func(service *core.Service) { service.Grant.Phase = phase })
}

func (c *clouded) stopService() {
	c.changeService(func(service *core.Service) { service.Grant = nil })
}

// changeFacts changes what the leader tells a server from now on.
func changeFacts(s *Server, change func(*op.Facts)) {
	facts := s.Facts
	s.Facts = func(ctx context.Context) op.Facts {
		seen := facts(ctx)
		change(&seen)
		return seen
	}
}

func loseQuorum(s *Server) { changeFacts(s, func(facts *op.Facts) { facts.Quorum = false }) }

func putRow[T any](t *testing.T, s *Server, into table.Table[T], key string, value T) {
	t.Helper()
	err := s.CommitChange(t.Context(), func(state *core.State) (core.Command, error) { return into.Put(state, key, value) })
	if err != nil {
		t.Fatal(err)
	}
}

// busyCluster is a cluster whose State changes every second.
type busyCluster struct{ requests.Cluster }

func (c busyCluster) Watch() (core.State, <-chan struct{}) {
	changed := make(chan struct{})
	time.AfterFunc(time.Second, func() { close(changed) })
	return c.State(), changed
}

// respondWith makes each command in the container return the same result.
func respondWith(s *Server, code int, output string, err error) {
	s.FrontEnds.Run = func(context.Context, core.ServiceName, oned.User, []string, io.Reader) (int, string, error) {
		return code, output, err
	}
}
