package rehearsal

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/driver"
)

// node is this node with Ceph.
type node struct {
	snapshots []string
	clones    []string
	stuck     error // why no clone can be removed
	boot      func() error
	health    func(runs int) error
	exit      int
	drivers   [2][]string               // that fail in the first run and in the second
	command   func(ctx context.Context) // while the command runs
}

func (n *node) Take(_ context.Context, _ core.ServiceName, name string) error {
	n.snapshots = append(n.snapshots, name)
	return nil
}

func (n *node) Remove(_ context.Context, _ core.ServiceName, name string) error {
	if len(n.clones) > 0 {
		return errors.New("the snapshot has a clone")
	}
	n.snapshots = slices.DeleteFunc(n.snapshots, func(s string) bool { return s == name })
	return nil
}

type clone struct {
	*node
	name string
	runs int
}

func (c *clone) Started(context.Context) (CloneRun, error) {
	c.runs++
	return CloneRun{InitPID: c.runs}, nil
}

func (c *clone) Restart(ctx context.Context) (CloneRun, error) { return c.Started(ctx) }

func (c *clone) End() error {
	if c.stuck == nil {
		c.clones = nil
	}
	return c.stuck
}

func newRunner(t *testing.T, n *node) *Runner {
	if n.health == nil {
		n.health = func(int) error { return nil }
	}
	return &Runner{Config: Config{
		Node: "n2", DataDir: t.TempDir(), RunDir: "/run/keepone", CgroupRoot: "/sys/fs/cgroup/keepone", Snapshots: n, Log: slog.New(slog.DiscardHandler),
		Start: func(_ context.Context, order Job, _ func(string)) (Clone, error) {
			if order.Snapshot != "" {
				n.clones = append(n.clones, order.Clone)
			}
			return &clone{node: n, name: order.Clone}, nil
		},
		Exec: func(ctx context.Context, _ CloneRun, _ []string, _ io.Writer) (int, error) {
			if n.command != nil {
				n.command(ctx)
			}
			return n.exit, ctx.Err()
		},
		Boot: func(context.Context, CloneRun) error {
			if n.boot == nil {
				return nil
			}
			return n.boot()
		},
		Probe:  func(_ context.Context, _ core.ServiceSpec, run CloneRun) error { return n.health(run.InitPID) },
		Broken: driver.Broken, Faults: func(_ context.Context, run CloneRun) ([]string, error) { return n.drivers[run.InitPID-1], nil },
	}}
}

var order = Order{Service: core.ServiceSpec{Name: "one", Volume: core.VolumeSpec{Pool: "rbd", Image: "one"}, StartLimit: time.Minute}, Command: []string{"true"}}

// nothingLeft returns what a rehearsal left; empty: nothing.
func (n *node) nothingLeft(r *Runner) string {
	notes, _ := os.ReadDir(r.notes())
	left := append(slices.Clone(n.snapshots), n.clones...)
	for _, e := range notes {
		left = append(left, e.Name())
	}
	return strings.Join(left, ", ")
}

// TestRun: the result names what failed, and nothing is left in any case.
func TestRun(t *testing.T) {
	away := errors.New("no answer")
	for name, c := range map[string]struct {
		node node
		want string
	}{
		"succeeds":                {node{}, ""},
		"a driver breaks":         {node{drivers: [2][]string{{"a"}, {"a", "b"}}}, "after the command the clone does not work: a driver of OpenNebula can't start: b"},
		"a driver stays broken":   {node{drivers: [2][]string{{"a"}, {"a"}}}, ""},
		"the command fails":       {node{exit: 3}, "the command failed with exit code 3"},
		"never answers":           {node{health: func(int) error { return away }}, "the command was not run"},
		"not after the command":   {node{health: func(runs int) error { return map[int]error{2: away}[runs] }}, "after the command the clone does not work: it does not pass its probes: no answer"},
		"answers after some time": {node{health: slowly(5)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRunner(t, &c.node)
				result, left, err := r.Run(t.Context(), t.Context(), order, func(string) {}, io.Discard)
				if err != nil || left != nil || result.Exit != c.node.exit || !strings.HasPrefix(result.Failure, c.want) || (c.want == "") != (result.Failure == "") {
					t.Errorf("%+v, left %v, %v", result, left, err)
				}
				if left := c.node.nothingLeft(r); left != "" {
					t.Errorf("left: %s", left)
				}
			})
		})
	}
}

// TestBoot: the command runs in a clone that has booted, also if no probe shows that. A boot that does not
// end, and a service without a probe, are reported.
func TestBoot(t *testing.T) {
	for name, c := range map[string]struct {
		boots   time.Duration // how long it takes
		broken  error         // after that
		probe   core.ProbeSpec
		says    string
		failure string
	}{
		"boots slowly":                        {boots: 30 * time.Second, probe: core.ProbeSpec{Kind: "opennebula"}, says: "booted and passes its probes"},
		"without a probe that has to pass":    {boots: 30 * time.Second, probe: core.ProbeSpec{Kind: "tcp", Action: core.ActionWarn}, says: "no probe to check"},
		"a unit waits for a network for ever": {boots: time.Hour, says: "still booting after 1m0s"},
		"emergency mode":                      {broken: errors.New("emergency mode"), failure: "the command was not run, because the clone does not work without a network: emergency mode"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began, said, ran := time.Now(), "", time.Duration(0)
				n := &node{boot: func() error {
					if time.Since(began) < c.boots {
						return ErrBooting
					}
					return c.broken
				}}
				n.command = func(context.Context) { ran = time.Since(began) }
				o := order
				o.Service.Probes = []core.ProbeSpec{c.probe}
				result, _, err := newRunner(t, n).Run(t.Context(), t.Context(), o, func(text string) { said += text + "\n" }, io.Discard)
				if err != nil || result.Failure != c.failure || result.NoProbe != c.probe.WarnOnly() {
					t.Errorf("%+v, %v", result, err)
				}
				if c.failure == "" && ran < min(c.boots, o.Service.StartLimit) {
					t.Errorf("the command ran after %s, the clone boots for %s", ran, c.boots)
				}
				if !strings.Contains(said, c.says) {
					t.Errorf("it said:\n%s", said)
				}
			})
		})
	}
}

// slowly passes after some tries.
func slowly(tries int) func(int) error {
	return func(int) error {
		if tries--; tries > 0 {
			return errors.New("no answer yet")
		}
		return nil
	}
}

// TestInterrupted: a rehearsal that was interrupted by its caller leaves nothing. What the end of
// the daemon leaves is removed by the next one.
func TestInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{}
		r := newRunner(t, n)
		caller, interrupt := context.WithCancel(t.Context())
		n.command = func(context.Context) { interrupt() }
		if _, left, err := r.Run(caller, t.Context(), order, func(string) {}, io.Discard); err == nil || left != nil || n.nothingLeft(r) != "" {
			t.Errorf("left %v %s, %v", left, n.nothingLeft(r), err)
		}

		daemon, end := context.WithCancel(t.Context())
		n.command, n.stuck = func(context.Context) { end() }, errors.New("killed")
		if _, _, err := r.Run(daemon, daemon, order, func(string) {}, io.Discard); err == nil || len(n.clones)*len(n.snapshots) == 0 {
			t.Errorf("left %s, %v", n.nothingLeft(r), err)
		}
		synctest.Wait() // the helper ends by itself
		next, tries := newRunner(t, n), 0
		next.DataDir = r.DataDir
		next.CleanUp(t.Context(), func(context.Context) error {
			tries++
			n.stuck = nil
			return nil
		})
		if left := n.nothingLeft(next); left != "" || tries != 1 {
			t.Errorf("after %d tries left: %s", tries, left)
		}
	})
}

// TestOneAtATime: a second rehearsal of a service would remove the clone of the first.
func TestOneAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{}
		r := newRunner(t, n)
		n.command = func(ctx context.Context) {
			if _, _, err := r.Run(ctx, ctx, order, func(string) {}, io.Discard); !errors.Is(err, ErrBusy) {
				t.Errorf("a second one: %v", err)
			}
		}
		if _, left, err := r.Run(t.Context(), t.Context(), order, func(string) {}, io.Discard); err != nil || left != nil {
			t.Error(left, err)
		}
	})
}

// TestApartFromServices: nothing of a clone is where this node looks for services.
func TestApartFromServices(t *testing.T) {
	o := newRunner(t, &node{}).order(order.Service, "monday")
	for _, path := range []string{o.Volume.RunDir, o.Cgroup} {
		for _, services := range []string{"/run/keepone/services/", "/sys/fs/cgroup/keepone/", "/sys/fs/cgroup/keepone.slice/"} {
			if strings.HasPrefix(path, services) {
				t.Errorf("%s is below %s", path, services)
			}
		}
	}
	if o.Clone == order.Service.Volume.Image {
		t.Error("the clone has the name of the volume")
	}
}

// TestSlowChecksLeaveTime: most of the time of a slow node is left for the clone.
func TestSlowChecksLeaveTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		checks := 0
		_, err := await(t.Context(), time.Minute, bootEvery, func() error {
			checks++
			time.Sleep(3 * time.Second)
			return ErrBooting
		})
		if checks != 5 || err != nil {
			t.Errorf("%d checks of 3 s within a minute, %v", checks, err)
		}
	})
}
