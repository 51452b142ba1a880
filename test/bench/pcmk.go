package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// managedBenches measure keepone with Pacemaker, and the stock stack.
var managedBenches = []benchCase{
	{
		name: "pcmk-powercut-default", unit: "s", nodes: 3,
		managed: &pcmk.Setup{Style: pcmk.StylePromotable, Totem: "# as Debian ships"}, runManaged: loseManaged,
		stock: stockLose(harness.PowerCut),
	},
	{
		name: "pcmk-powercut", unit: "s", nodes: 3, mark: mark{Median: 4, Max: 8}, ratioMark: 1 / 0.75,
		managed: &pcmk.Setup{Style: pcmk.StylePromotable}, runManaged: loseManaged,
		stock: stockLose(harness.PowerCut), stockTotem: pcmk.Recommended,
		views: []view{
			{name: "pcmk-after-membership", phase: phaseAfter, ratioMark: 2},
			{name: "pcmk-powercut-to-default", stockOf: "pcmk-powercut-default", ratioMark: 3},
		},
	},
	{
		name: "pcmk-powercut-one", unit: "s", nodes: 3, mark: mark{Median: 4, Max: 8},
		managed: &pcmk.Setup{Style: pcmk.StyleOne}, runManaged: loseManaged,
		// The stock stack has only one style, a group. It is the baseline for both styles.
		views: []view{{name: "pcmk-powercut-one-to-stock", stockOf: "pcmk-powercut", ratioMark: 2}},
	},
	{
		name: "pcmk-powercut-one-default", unit: "s", nodes: 3, stockOf: "pcmk-powercut-default",
		managed: &pcmk.Setup{Style: pcmk.StyleOne, Totem: "# as Debian ships"}, runManaged: loseManaged,
	},
	{
		name: "pcmk-monitor", unit: "ms of CPU", nodes: 3, ratioMark: 5, runs: 3,
		managed: &pcmk.Setup{Style: pcmk.StylePromotable}, runManaged: measureMonitors, stock: stockMonitor,
		views: []view{
			{name: "pcmk-monitor-forks", unit: "forks", phase: phaseForks},
			{name: "pcmk-monitor-execs", unit: "execs", phase: phaseExecs},
		},
	},
	{name: "fence-off", unit: "s", nodes: 3, ratioMark: 8, run: measureFence, stock: stockFence},
}

// Phases of a failover from corosync's log, the same for both stacks.
const (
	phaseMembership = "membership" // from the fault to the first surviving node's membership without the lost node
	phaseAfter      = "after"      // from there to the first answer
)

// membership splits an outage at the moment when the first surviving node's corosync forms a
// membership without the lost node.
func membership(l *lab.Lab, t harness.Takeover) (map[string]float64, error) {
	var first time.Time
	var errs []error
	for _, n := range l.Nodes() {
		if n == t.From {
			continue
		}
		at, err := n.MembershipWithout(t.From, t.Began)
		errs = append(errs, err)
		if err == nil && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	if first.IsZero() {
		return nil, errors.Join(errs...)
	}
	return map[string]float64{
		phaseMembership: first.Sub(t.Began).Seconds(), phaseAfter: t.Answered.Sub(first).Seconds(),
	}, nil
}

// loseManaged cuts the holder's power and measures the time to the first answer.
func loseManaged(ctx context.Context, m *pcmk.Managed) (harness.Sample, error) {
	if err := m.AwaitReady(ctx); err != nil {
		return harness.Sample{}, err
	}
	t, err := m.FailOver(ctx, stockBound, harness.PowerCut)
	if err != nil {
		return harness.Sample{}, err
	}
	phases, err := membership(m.Lab, t)
	if err != nil {
		return harness.Sample{}, err
	}
	maps.Copy(phases, t.Event.Phases)
	return harness.Sample{Value: t.Took().Seconds(), Phases: phases}, harness.NothingLost(t.Verdict)
}

// measureFence has the fence agent switch off a healthy node, and measures the time until it
// reports the proof.
func measureFence(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	s, err := c.Status(ctx, c.AnyUp())
	if err != nil {
		return harness.Sample{}, err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return harness.Sample{}, err
	}
	// Neither the holder nor the leader, so that nothing else happens meanwhile.
	target := c.AnyUp(holder, c.Named(s.Leader))
	return timed(ctx, holder, target, filepath.Join(c.BinDir, "fence_keepone"), "-o", "off", "-n", target.Name)
}

// stockFence measures fence_ipmilan.
func stockFence(ctx context.Context, s *stock) (harness.Sample, error) {
	holder, err := s.holder(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	target := s.Node(holder.Index%len(s.Nodes()) + 1)
	b := target.BMC()
	return timed(ctx, holder, target, "fence_ipmilan", "--action=off", "--ip="+b.Address, "--username="+b.User, "--password="+b.Password,
		"--lanplus", "--cipher="+strconv.Itoa(lab.CipherSuite))
}

// timed returns how long a fence agent took. It must succeed.
func timed(ctx context.Context, on, target *lab.Node, argv ...string) (harness.Sample, error) {
	began := time.Now()
	out, err := on.Exec(ctx, argv...)
	took := time.Since(began)
	if err == nil && target.IsUp() {
		err = fmt.Errorf("%s is on", target.Name)
	}
	if err != nil {
		return harness.Sample{}, fmt.Errorf("%s of %s: %w: %s", argv[0], target.Name, err, out)
	}
	return harness.Sample{Value: took.Seconds()}, nil
}
