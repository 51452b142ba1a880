package confinement

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/apparmor"
)

const compileTime = 10 * time.Second

// fakeNode is what a keeper sees of its node.
type fakeNode struct {
	mu        sync.Mutex
	dirs      []string
	parserErr error
	jobErr    error
	jobs      int
}

func (n *fakeNode) with(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *fakeNode) keeper(enabled bool) *keeper {
	return &keeper{
		enabled:    func() bool { return enabled },
		findParser: func() (err error) { n.with(func() { err = n.parserErr }); return err },
		dirs:       func() (dirs []string) { n.with(func() { dirs = n.dirs }); return dirs },
		run: func(context.Context, Job) (_ Result, err error) {
			time.Sleep(compileTime)
			n.with(func() {
				n.jobs++
				err = n.jobErr
			})
			return Result{}, err
		},
		log: slog.New(slog.DiscardHandler),
	}
}

func TestKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNode{}
		k := n.keeper(true)
		go k.keep(t.Context())
		const job = compileTime + pollEvery + time.Second
		for _, step := range []struct {
			name   string
			change func()
			wait   time.Duration
			want   state
			jobs   int
		}{
			{"no service", func() {}, time.Minute, stateUnused, 0},
			{"no parser", func() { n.dirs, n.parserErr = []string{"/v/one"}, apparmor.ErrNoParser }, time.Minute, stateNoParser, 0},
			{"parser installed", func() { n.parserErr = nil }, time.Second, stateCompiling, 0},
			{"compiled", func() {}, job, stateReady, 1},
			{"nothing to do", func() {}, renewEvery / 2, stateReady, 1},
			{"renewal fails", func() { n.jobErr = errors.New("disk full") }, renewEvery/2 + job, stateFailed, 2},
			{"retry", func() { n.jobErr = nil }, retryEvery + job, stateReady, 3},
			{"new service", func() { n.dirs = []string{"/v/one", "/v/two"} }, time.Second, stateCompiling, 3},
			{"both compiled", func() {}, job, stateReady, 4},
			{"parser removed", func() { n.parserErr = apparmor.ErrNoParser }, 0, stateNoParser, 4},
		} {
			n.with(step.change)
			time.Sleep(step.wait)
			synctest.Wait()
			if got := k.status(); got.State != step.want || n.jobs != step.jobs {
				t.Fatalf("%s: %+v after %d jobs, expected %s after %d", step.name, got, n.jobs, step.want, step.jobs)
			}
		}
	})
}

func TestKeeperWithoutAppArmor(t *testing.T) {
	n := &fakeNode{dirs: []string{"/v/one"}, parserErr: apparmor.ErrNoParser}
	k := n.keeper(false)
	k.keep(t.Context())
	if got := k.status(); got.State != stateUnused {
		t.Errorf("got %+v", got)
	}
}

func TestMountPoints(t *testing.T) {
	spec := core.Spec{
		Nodes:    []core.NodeSpec{{Name: "n1"}, {Name: "n2"}, {Name: "w", Witness: true}},
		Services: []core.ServiceSpec{{Name: "one"}, {Name: "two", Nodes: []core.NodeName{"n2"}}},
	}
	for node, want := range map[core.NodeName][]string{"n1": {"/v/one"}, "n2": {"/v/one", "/v/two"}, "w": nil} {
		if got := mountPoints(spec, node, "/v"); !slices.Equal(got, want) {
			t.Errorf("%s: got %q", node, got)
		}
	}
}

func TestDoctor(t *testing.T) {
	for _, c := range []struct {
		reported status
		err      error
		ok       bool
		text     string // empty: no line
	}{
		{reported: status{State: stateReady}, ok: true, text: "are compiled"},
		{reported: status{State: stateCompiling}, ok: true, text: "being compiled"},
		{reported: status{State: stateNoParser}, text: "apt install apparmor"},
		{reported: status{State: stateFailed, Error: "disk full"}, text: "disk full"},
		{reported: status{State: "other"}, text: "unknown state"},
		{reported: status{State: stateUnused}},
		{err: errors.New("it runs another version")},
	} {
		checks := collector{
			state: func() core.State { return core.State{Nodes: map[core.NodeName]core.Node{"n2": {}}} },
			call: func(_ context.Context, _ core.NodeName, _ string, _, response any) error {
				*response.(*status) = c.reported
				return c.err
			},
		}.checks(t.Context())
		if c.text == "" && len(checks) == 0 {
			continue
		}
		if len(checks) != 1 || c.text == "" || checks[0].Node != "n2" || checks[0].OK != c.ok || !strings.Contains(checks[0].Text, c.text) {
			t.Errorf("%+v: got %+v", c, checks)
		}
	}
}
