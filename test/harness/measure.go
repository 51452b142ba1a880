package harness

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// Sample is the result of one run: a figure, and its parts.
type Sample struct {
	Value  float64
	Phases map[string]float64
}

func Median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	n := len(sorted)
	if n%2 == 1 {
		return sorted[n/2]
	}
	return (sorted[n/2-1] + sorted[n/2]) / 2
}

// LoseBystander cuts the power of a node that neither leads nor holds the service, and powers it on
// again. It returns for how long the front-end's clients got no answer.
func LoseBystander(ctx context.Context, c *Cluster) (Sample, error) {
	if err := c.AwaitSettled(ctx); err != nil {
		return Sample{}, err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return Sample{}, err
	}
	s, err := c.Status(ctx, holder)
	if err != nil {
		return Sample{}, err
	}
	n := c.AnyUp(holder, c.Named(s.Leader))
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), 5*time.Second); err != nil {
		return Sample{}, err
	}
	began := time.Now()
	if err := errors.Join(n.PowerCut(ctx), c.AwaitDead(ctx, n)); err != nil {
		return Sample{}, err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), time.Minute); err != nil {
		return Sample{}, err
	}
	client.Stop()
	v, err := client.Verify(ctx)
	return Sample{Value: client.GapAround(began).Length().Seconds()},
		errors.Join(err, NothingLost(v), n.PowerOn(ctx), c.AwaitOnline(ctx, FormLimit))
}

// LoseLeadingHolder makes the leader the holder, and cuts its power before the leadership moves.
func LoseLeadingHolder(ctx context.Context, c *Cluster) (Sample, error) {
	s, err := c.Status(ctx, c.AnyUp())
	if err != nil {
		return Sample{}, err
	}
	if s.Services[0].Holder != s.Leader {
		if _, err := c.Keepone(ctx, c.AnyUp(), "switchover", Service, "--to", s.Leader, "--yes"); err != nil {
			return Sample{}, err
		}
	}
	s, err = c.Status(ctx, c.AnyUp())
	if err != nil {
		return Sample{}, err
	}
	if s.Services[0].Holder != s.Leader {
		return Sample{}, fmt.Errorf("leadership moved to %s before the cut", s.Leader)
	}
	t, err := c.FailOver(ctx, time.Minute, PowerCut)
	if err != nil {
		return Sample{}, err
	}
	return Sample{Value: t.Took().Seconds(), Phases: t.Event.Phases}, NothingLost(t.Verdict)
}

// BusyHolder returns the holder and a writing client, which the caller stops.
func (c *Cluster) BusyHolder(ctx context.Context) (*lab.Node, *lab.Client, error) {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return nil, nil, err
	}
	client := c.Client(ctx, c.Address)
	if _, err := client.AwaitAck(ctx, time.Now(), 5*time.Second); err != nil {
		client.Stop()
		return nil, nil, err
	}
	return holder, client, nil
}
