package fence

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// cluster is the State of n1, which executes fences, and n2. All BMCs are silent.
type cluster struct {
	mu      sync.Mutex
	state   core.State
	changed chan struct{}
	asked   int // BMCs

	noLeaderUntil time.Time
}

// newCluster has an order to fence n2.
func newCluster(t *testing.T) (*cluster, core.Fence) {
	t.Helper()
	c := &cluster{changed: make(chan struct{})}
	spec := core.Spec{
		Nodes:  []core.NodeSpec{{Name: "n1"}, {Name: "n2", BMC: &core.BMCSpec{Address: "192.0.2.2"}}},
		Timing: core.Timing{Suspect: time.Hour, Down: time.Hour, Lease: time.Hour},
	}
	for _, command := range []core.Command{
		core.Init{Cluster: "test", Spec: spec, Level: core.Level},
		core.Join{Node: "n1", Incarnation: "1", Level: core.Level},
		core.IssueToken{ID: "x", Hash: "x", Node: "n2", For: time.Hour},
		core.Join{Node: "n2", Incarnation: "2", TokenID: "x", TokenHash: "x", Level: core.Level},
		core.Boot{Node: "n2", BootID: "n2/1"},
		core.OrderFence{Node: "n2", BootID: "n2/1", Executor: "n1", WholeNode: true, MayPowerOff: true, RecordsPowerOff: true, Reason: "test"},
	} {
		if _, err := c.Propose(t.Context(), command); err != nil {
			t.Fatalf("%s: %v", command.Kind(), err)
		}
	}
	return c, c.state.Fences[0]
}

func (c *cluster) executor() *Executor {
	return NewExecutor(ExecutorConfig{
		Self: "n1", Replica: c, BMCs: c, Log: slog.New(slog.DiscardHandler),
		Costs: func(context.Context, core.NodeName) string { return "" }, PowerOn: func(core.NodeName) bool { return true },
	})
}

func (c *cluster) State() core.State { state, _ := c.Watch(); return state }
func (c *cluster) Now() core.Time    { return c.State().Now }

func (c *cluster) Watch() (core.State, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state, c.changed
}

func (c *cluster) Propose(_ context.Context, command core.Command) (core.Outcome, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.noLeaderUntil) {
		return core.Refused, errors.New("no leader")
	}
	next, err := core.Apply(c.state, core.Entry{At: c.state.Now.Add(time.Second), By: "n1", Command: command})
	if err != nil {
		return core.Refused, err
	}
	c.state = next
	close(c.changed)
	c.changed = make(chan struct{})
	return core.Done, nil
}

func (c *cluster) Update([]core.NodeSpec)                       {}
func (c *cluster) BMC(core.NodeName) (BMC, string, error)       { return c, "", nil }
func (c *cluster) Off(ctx context.Context) error                { return c.silent(ctx) }
func (c *cluster) Identity(ctx context.Context) (string, error) { return "", c.silent(ctx) }

func (c *cluster) Power(ctx context.Context) (ipmi.Reading, error) {
	return ipmi.Reading{}, c.silent(ctx)
}

func (c *cluster) silent(ctx context.Context) error {
	c.mu.Lock()
	c.asked++
	c.mu.Unlock()
	<-ctx.Done()
	return ctx.Err()
}

// TestAttemptEndsWithItsOrder: once the fence is closed, an attempt that is under way ends, and no
// power-off is committed for it (I3).
func TestAttemptEndsWithItsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, order := newCluster(t)
		x := c.executor()
		ctx, cancel := context.WithCancel(t.Context())
		running := make(chan struct{})
		go func() {
			defer close(running)
			x.Run(ctx)
		}()
		synctest.Wait()
		if c.asked != 1 {
			t.Errorf("the BMC was asked %d times", c.asked)
		}
		if err := x.commitPowerOff(ctx, order); err != nil {
			t.Errorf("a power-off that is ordered: %v", err)
		}
		began := time.Now()
		if _, err := c.Propose(ctx, core.CloseFence{Fence: order.ID}); err != nil {
			t.Fatal(err)
		}
		x.attempts.Wait()
		if took := time.Since(began); took > 0 {
			t.Errorf("the attempt lasted %s longer than its order", took)
		}
		if err := x.commitPowerOff(ctx, order); err == nil {
			t.Error("a power-off is committed for a closed fence")
		}
		cancel()
		<-running
	})
}

// The stored State of a node that has rebooted may contain an order that was finished long ago.
func TestOrderCountsOnlyOnceStateIsCurrent(t *testing.T) {
	for isStillOpen, want := range map[bool]int{true: 1, false: 0} {
		synctest.Test(t, func(t *testing.T) {
			c, order := newCluster(t)
			current := make(chan struct{})
			x := c.executor()
			x.cfg.Current = current
			go x.Run(t.Context())
			synctest.Wait()
			if !isStillOpen {
				if _, err := c.Propose(t.Context(), core.CloseFence{Fence: order.ID}); err != nil {
					t.Fatal(err)
				}
			}
			close(current)
			synctest.Wait()
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.asked != want {
				t.Errorf("the order is open: %t, and the BMC was queried %d times", isStillOpen, c.asked)
			}
		})
	}
}

func TestEndOfAnAttemptIsReportedWhenTheQuorumIsBack(t *testing.T) {
	for outage, want := range map[time.Duration]core.FenceState{30 * time.Second: core.FenceFailed, time.Hour: core.FenceRequested} {
		synctest.Test(t, func(t *testing.T) {
			c, order := newCluster(t)
			c.noLeaderUntil = time.Now().Add(outage)
			c.executor().attempt(t.Context(), order)
			if got := c.State().Fences[0].State; got != want || time.Since(c.noLeaderUntil) > reportRetry {
				t.Errorf("%s after an outage of %s, the fence is %s", time.Since(c.noLeaderUntil), outage, got)
			}
		})
	}
}

// TestAttemptsBeginOnce: State changes many times during an attempt.
func TestAttemptsBeginOnce(t *testing.T) {
	x := NewExecutor(ExecutorConfig{})
	for i, want := range []bool{true, false, false, true, false} {
		if got := x.begin(core.Fence{ID: 7, Attempt: 1 + i/3}); got != want {
			t.Errorf("look %d: begun %t", i, got)
		}
	}
}

// TestAttemptWithoutTargets: a fence whose grants have ended otherwise does nothing. An attempt
// without a target would fence the whole node.
func TestAttemptWithoutTargets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, order := newCluster(t)
		order.WholeNode, order.Targets = false, []core.Target{{Service: "one", Epoch: 1}}
		c.executor().attempt(t.Context(), order)
		if c.asked != 0 {
			t.Error("it asked the BMC")
		}
	})
}

// TestPowerOffCheck: no power-off is committed that Ceph can't do without. Ceph is not asked again
// after the first one.
func TestPowerOffCheck(t *testing.T) {
	loss, commits, asked := "", 0, 0
	noQuorum := errors.New("no quorum")
	var refuse error
	check := powerOffCheck{
		costs:  func(context.Context) string { asked++; return loss },
		commit: func(context.Context) error { commits++; return refuse },
	}
	for _, step := range []struct {
		loss           string
		refuse         error
		want           error
		commits, asked int
	}{
		{"8 placement groups", nil, ErrCosts, 0, 1},
		{"", noQuorum, noQuorum, 1, 2},
		{"8 placement groups", nil, ErrCosts, 1, 3},
		{"", nil, nil, 2, 4},
		{"the rest of them", nil, nil, 3, 4},
	} {
		loss, refuse = step.loss, step.refuse
		if err := check.pass(t.Context()); !errors.Is(err, step.want) || commits != step.commits || asked != step.asked {
			t.Errorf("%+v: %v, %d commits, asked %d times", step, err, commits, asked)
		}
	}
}
