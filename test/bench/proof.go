package bench

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
)

// measureOff powers off a running node without services, and measures the time from the committed
// order to the committed proof.
func measureOff(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	if err := c.AwaitSettled(ctx); err != nil {
		return harness.Sample{}, err
	}
	s, err := c.Status(ctx, c.AnyUp())
	if err != nil {
		return harness.Sample{}, err
	}
	holder, leader := c.Named(s.Services[0].Holder), c.Named(s.Leader)
	if holder == nil || leader == nil {
		return harness.Sample{}, errors.New("there is no holder or no leader")
	}
	idle := c.AnyUp(holder, leader)
	if _, err := c.Keepone(ctx, leader, "fence", idle.Name, "--yes"); err != nil {
		return harness.Sample{}, err
	}
	events, err := c.History(ctx, leader)
	if err != nil {
		return harness.Sample{}, err
	}
	var ordered, powerOff, proven time.Time
	for _, e := range events {
		switch {
		case e.Kind != "fence" || e.Node != idle.Name:
		case e.Proof == "bmc-off":
			proven = e.At
		case strings.HasPrefix(e.Reason, "fence requested"):
			ordered = e.At
		case strings.HasPrefix(e.Reason, "power-off ordered"):
			powerOff = e.At
		}
	}
	if ordered.IsZero() || powerOff.Before(ordered) || proven.Before(powerOff) {
		return harness.Sample{}, fmt.Errorf("the history lacks the order, the power-off or the proof of %s: %v, %v, %v", idle.Name, ordered, powerOff, proven)
	}
	return harness.Sample{Value: proven.Sub(ordered).Seconds(), Phases: map[string]float64{
		"order": powerOff.Sub(ordered).Seconds(), "off": proven.Sub(powerOff).Seconds(),
	}}, nil
}

// measureCutOff loses a node with its BMC. It measures from the end of the node's lease to the
// storage proof, which can't exist earlier.
func measureCutOff(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	const leaseOver = 3.3 // seconds after the last heartbeat: default lease and margin
	s, err := lose(harness.CutWithBMC)(ctx, c)
	if err != nil {
		return s, err
	}
	s.Value = s.Phases["detect"] + s.Phases["fence"] - leaseOver
	if s.Value < 0 {
		return s, fmt.Errorf("proven %.2f s before the lease was over: %v", -s.Value, s.Phases)
	}
	return s, nil
}
