package cases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func hang(ctx context.Context, n *lab.Node) error { return n.Pause(ctx) }

func cutWithBMC(ctx context.Context, n *lab.Node) error {
	n.BMC().StopAnswering()
	return n.PowerCut(ctx)
}

// lose measures from the fault to the first answer.
func lose(bad func(context.Context, *lab.Node) error) func(context.Context, *cluster) (sample, error) {
	return func(ctx context.Context, c *cluster) (sample, error) {
		if err := c.awaitSettled(ctx); err != nil {
			return sample{}, err
		}
		t, err := c.failOver(ctx, 2*time.Minute, bad)
		if err != nil {
			return sample{}, err
		}
		if err := t.From.PowerCut(ctx); err != nil { // a suspended node needs a power cycle
			return sample{}, err
		}
		return sample{Value: t.took().Seconds(), Phases: t.Event.Phases}, nothingLost(t.Verdict)
	}
}

// loseLeadingHolder makes the leader the holder, and cuts its power before the leadership moves.
func loseLeadingHolder(ctx context.Context, c *cluster) (sample, error) {
	s, err := c.status(ctx, c.anyUp())
	if err != nil {
		return sample{}, err
	}
	if s.Services[0].Holder != s.Leader {
		if _, err := c.keepone(ctx, c.anyUp(), "switchover", service, "--to", s.Leader, "--yes"); err != nil {
			return sample{}, err
		}
	}
	s, err = c.status(ctx, c.anyUp())
	if err != nil {
		return sample{}, err
	}
	if s.Services[0].Holder != s.Leader {
		return sample{}, fmt.Errorf("leadership moved to %s before the cut", s.Leader)
	}
	t, err := c.failOver(ctx, time.Minute, powerCut)
	if err != nil {
		return sample{}, err
	}
	return sample{Value: t.took().Seconds(), Phases: t.Event.Phases}, nothingLost(t.Verdict)
}

// busyHolder returns the holder and a writing client, which the caller stops.
func (c *cluster) busyHolder(ctx context.Context) (*lab.Node, *lab.Client, error) {
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return nil, nil, err
	}
	client := c.Client(ctx, c.address)
	if _, err := client.AwaitAck(ctx, time.Now(), 5*time.Second); err != nil {
		client.Stop()
		return nil, nil, err
	}
	return holder, client, nil
}

// measureSwitchover measures the gap that a client sees, without the container's own stop and
// start.
func measureSwitchover(ctx context.Context, c *cluster) (sample, error) {
	holder, client, err := c.busyHolder(ctx)
	if err != nil {
		return sample{}, err
	}
	defer client.Stop()
	began := time.Now()
	if _, err := c.keepone(ctx, holder, "switchover", service, "--to", c.anyUp(holder).Name, "--yes"); err != nil {
		return sample{}, err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), 10*time.Second); err != nil {
		return sample{}, err
	}
	client.Stop()
	e, err := c.lastEvent(ctx, c.anyUp(), "switchover")
	if err != nil {
		return sample{}, err
	}
	v, err := client.Verify(ctx)
	if err != nil {
		return sample{}, err
	}
	gap := client.GapAround(began).Length().Seconds()
	return sample{Value: max(0, gap-e.Phases["start"]-e.Phases["probe"]), Phases: e.Phases}, nothingLost(v)
}

// measureDaemonKill measures how much longer than usual a client waits when the holder's daemon is
// killed: no longer.
func measureDaemonKill(ctx context.Context, c *cluster) (sample, error) {
	holder, client, err := c.busyHolder(ctx)
	if err != nil {
		return sample{}, err
	}
	defer client.Stop()
	began := time.Now()
	if err := holder.Kill(ctx, lab.Daemon); err != nil {
		return sample{}, err
	}
	select {
	case <-ctx.Done():
	case <-time.After(5 * time.Second):
	}
	client.Stop()
	const usual = 0.3 // the client's own interval and timeout: shorter gaps don't count
	gap := client.GapAround(began).Length().Seconds()
	s := sample{Value: gap, Phases: map[string]float64{"longest": gap}}
	if gap <= usual {
		s.Value = 0
	}
	return s, nil
}

// probesByDefault makes the holder probe the front-end as often as by default. The lab's document probes
// more often, so that other cases find a failure sooner.
func probesByDefault(c *cluster) {
	c.document = strings.Replace(c.document, "interval = \"500ms\"\n", "", 1)
}

// idle measures a program on every node at rest. The highest value counts, and the phases have each
// node's value.
func idle(program lab.Program, measure func(ctx context.Context, n *lab.Node, pid string) (float64, error)) func(context.Context, *cluster) (sample, error) {
	return func(ctx context.Context, c *cluster) (sample, error) {
		if err := c.awaitSettled(ctx); err != nil {
			return sample{}, err
		}
		if err := pause(ctx, 10*time.Second); err != nil { // until everything after a start has ended
			return sample{}, err
		}
		status, err := c.status(ctx, c.anyUp())
		if err != nil {
			return sample{}, err
		}
		values, errs := make([]float64, len(c.Nodes())), make([]error, len(c.Nodes()))
		var all sync.WaitGroup
		for i, n := range c.Nodes() {
			all.Go(func() { values[i], errs[i] = measure(ctx, n, strconv.Itoa(n.PID(ctx, program))) })
		}
		all.Wait()
		s := sample{Value: slices.Max(values), Phases: map[string]float64{}}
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

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// cpuShare returns a process's CPU use over twenty seconds, in percent of one core.
func cpuShare(ctx context.Context, n *lab.Node, pid string) (float64, error) {
	const seconds = 20
	before, _, err := cpuTime(ctx, n, pid)
	if err != nil {
		return 0, err
	}
	if err := pause(ctx, seconds*time.Second); err != nil {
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
