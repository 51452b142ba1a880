package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// lose measures from the fault to the first answer.
func lose(bad func(context.Context, *lab.Node) error) func(context.Context, *harness.Cluster) (harness.Sample, error) {
	return func(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
		if err := c.AwaitSettled(ctx); err != nil {
			return harness.Sample{}, err
		}
		t, err := c.FailOver(ctx, 2*time.Minute, bad)
		if err != nil {
			return harness.Sample{}, err
		}
		if err := t.From.PowerCut(ctx); err != nil { // a suspended node needs a power cycle
			return harness.Sample{}, err
		}
		return harness.Sample{Value: t.Took().Seconds(), Phases: t.Event.Phases}, harness.NothingLost(t.Verdict)
	}
}

// measureSwitchover measures the gap that a client sees, without the container's own stop and
// start.
func measureSwitchover(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	holder, client, err := c.BusyHolder(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	defer client.Stop()
	began := time.Now()
	if _, err := c.Keepone(ctx, holder, "switchover", harness.Service, "--to", c.AnyUp(holder).Name, "--yes"); err != nil {
		return harness.Sample{}, err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), 10*time.Second); err != nil {
		return harness.Sample{}, err
	}
	client.Stop()
	e, err := c.LastEvent(ctx, c.AnyUp(), "switchover")
	if err != nil {
		return harness.Sample{}, err
	}
	v, err := client.Verify(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	gap := client.GapAround(began).Length().Seconds()
	return harness.Sample{Value: max(0, gap-e.Phases["start"]-e.Phases["probe"]), Phases: e.Phases}, harness.NothingLost(v)
}

// measureDaemonKill measures how much longer than usual a client waits when the holder's daemon is
// killed: no longer.
func measureDaemonKill(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	holder, client, err := c.BusyHolder(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	defer client.Stop()
	began := time.Now()
	if err := holder.Kill(ctx, lab.Daemon); err != nil {
		return harness.Sample{}, err
	}
	select {
	case <-ctx.Done():
	case <-time.After(5 * time.Second):
	}
	client.Stop()
	const usual = 0.3 // the client's own interval and timeout: shorter gaps don't count
	gap := client.GapAround(began).Length().Seconds()
	s := harness.Sample{Value: gap, Phases: map[string]float64{"longest": gap}}
	if gap <= usual {
		s.Value = 0
	}
	return s, nil
}

// idle measures a program on every node at rest. The highest value counts, and the phases have each
// node's value.
func idle(program lab.Program, measure func(ctx context.Context, n *lab.Node, pid string) (float64, error)) func(context.Context, *harness.Cluster) (harness.Sample, error) {
	return func(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
		if err := c.AwaitSettled(ctx); err != nil {
			return harness.Sample{}, err
		}
		if err := harness.Pass(ctx, 10*time.Second); err != nil { // until everything after a start has ended
			return harness.Sample{}, err
		}
		status, err := c.Status(ctx, c.AnyUp())
		if err != nil {
			return harness.Sample{}, err
		}
		values, errs := make([]float64, len(c.Nodes())), make([]error, len(c.Nodes()))
		var all sync.WaitGroup
		for i, n := range c.Nodes() {
			all.Go(func() { values[i], errs[i] = measure(ctx, n, strconv.Itoa(n.PID(ctx, program))) })
		}
		all.Wait()
		s := harness.Sample{Value: slices.Max(values), Phases: map[string]float64{}}
		for i, n := range c.Nodes() {
			role := "follower"
			switch n.Name {
			case status.Leader:
				role = "leader"
			case status.Services[0].Holder:
				role = "holder"
			}
			s.Phases[role] = max(s.Phases[role], values[i])
		}
		return s, errors.Join(errs...)
	}
}

// cpuShare returns a process's CPU use over twenty seconds, in percent of one core.
func cpuShare(ctx context.Context, n *lab.Node, pid string) (float64, error) {
	const seconds = 20
	before, _, err := cpuTime(ctx, n, pid)
	if err != nil {
		return 0, err
	}
	if err := harness.Pass(ctx, seconds*time.Second); err != nil {
		return 0, err
	}
	after, _, err := cpuTime(ctx, n, pid)
	return (after - before).Seconds() / seconds * 100, err
}

// cpuTime returns the CPU time of a process and of its children that have ended.
func cpuTime(ctx context.Context, n *lab.Node, pid string) (own, children time.Duration, err error) {
	text, err := n.Exec(ctx, "cat", "/proc/"+pid+"/stat")
	if err != nil {
		return 0, 0, err
	}
	return parseCPUTime(text)
}

// parseCPUTime is cpuTime for the content of /proc/PID/stat.
func parseCPUTime(text string) (own, children time.Duration, err error) {
	const tick = time.Second / 100
	fields := strings.Fields(text[strings.LastIndex(text, ")")+1:])
	if len(fields) < 15 {
		return 0, 0, fmt.Errorf("%q is not the status of a process", text)
	}
	times := make([]time.Duration, 4) // user, system, children's user, children's system
	for i := range times {
		n, parseErr := strconv.Atoi(fields[11+i])
		times[i], err = time.Duration(n)*tick, errors.Join(err, parseErr)
	}
	return times[0] + times[1], times[2] + times[3], err
}

// residentMB returns a process's resident memory in megabytes.
func residentMB(ctx context.Context, n *lab.Node, pid string) (float64, error) {
	text, err := n.Exec(ctx, "grep", "VmRSS", "/proc/"+pid+"/status")
	if err != nil {
		return 0, err
	}
	kb, err := strconv.ParseFloat(strings.Fields(text)[1], 64)
	return kb / 1024, err
}
