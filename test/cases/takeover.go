package cases

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("leader-is-holder", kind{}, func(ctx context.Context, c *cluster) error {
		if _, err := loseLeadingHolder(ctx, c); err != nil {
			return err
		}
		return nil
	})
	add("i6/stopped-holder", kind{}, stoppedHolder)
	add("ipv6/failover", kind{edit: ipv6Only}, ipv6Failover)
}

func powerCut(ctx context.Context, n *lab.Node) error { return n.PowerCut(ctx) }

// expectTakeover loses the holder and expects the front-end elsewhere, with the given proof,
// nothing lost, and the failover explained in the history.
func (c *cluster) expectTakeover(ctx context.Context, proof string, bad func(context.Context, *lab.Node) error) error {
	t, err := c.failOver(ctx, takeoverBound, bad)
	if err != nil {
		return err
	}
	c.Logf("%s → %s in %.2f s, %s, event %+v", t.From.Name, t.To.Name, t.took().Seconds(), t.Verdict, t.Event)
	return errors.Join(nothingLost(t.Verdict), explained(t, proof))
}

// explained returns an error unless the failover's event names both nodes, the proof and the
// phases.
func explained(t takeover, proof string) error {
	e := t.Event
	if e.From != t.From.Name || e.To != t.To.Name || e.Proof != proof {
		return fmt.Errorf("event says %s → %s by %q, expected %s → %s by %q", e.From, e.To, e.Proof, t.From.Name, t.To.Name, proof)
	}
	sum := e.Phases["total"]
	if took := t.took().Seconds(); sum < took/2 || sum > took+1.5 {
		return fmt.Errorf("the event's phases add up to %.2f s, the front-end was away for %.2f s: %v", sum, took, e.Phases)
	}
	return nil
}

// stoppedHolder suspends every process of the holder, waits for the failover, and resumes the old
// holder. Its writes in progress must fail, and no byte of them may reach the image (I6).
func stoppedHolder(ctx context.Context, c *cluster) error {
	late, err := c.writeLate(ctx)
	if err != nil {
		return err
	}
	t, err := c.failOver(ctx, takeoverBound, hang)
	if err != nil {
		return err
	}
	if err := errors.Join(nothingLost(t.Verdict), explained(t, "storage")); err != nil {
		return err
	}
	before, err := lab.ReadRecords(ctx, c.address)
	if err != nil {
		return err
	}
	if err := t.From.Continue(ctx); err != nil {
		return err
	}
	// The resumed node must stop its container, and the service must stay where it is.
	if err := errors.Join(late.refused(ctx, t.To), c.awaitContained(ctx, t.From), c.sameRecords(ctx, before, t.To)); err != nil {
		return err
	}
	// It is a KVM host too, so it has to reach the next holder.
	return errors.Join(c.nothingLate(ctx), await(ctx, 10*time.Second, "an answer of the front-end to "+t.From.Name, func() error {
		_, err := t.From.Exec(ctx, "busybox", "ping", "-c1", "-W1", c.address)
		return err
	}))
}

// sameRecords returns an error if an earlier record is missing or the service moved.
func (c *cluster) sameRecords(ctx context.Context, before []uint64, at *lab.Node) error {
	after, err := lab.ReadRecords(ctx, c.address)
	if err != nil {
		return err
	}
	have := map[uint64]bool{}
	for _, r := range after {
		have[r] = true
	}
	for _, r := range before {
		if !have[r] {
			return fmt.Errorf("record %d is gone after the old holder went on", r)
		}
	}
	if len(after) > len(before) {
		return fmt.Errorf("%d records came by themselves after the old holder went on", len(after)-len(before))
	}
	now, _, err := c.holder(ctx, at) // a node that has just been resumed does not know yet
	if err != nil {
		return err
	}
	if now != at {
		return fmt.Errorf("the service went on to %s", now.Name)
	}
	return nil
}

// ipv6Failover loses the holder while a client has its old address in the neighbour cache. The new
// holder's unsolicited neighbour advertisement corrects it without a query.
func ipv6Failover(ctx context.Context, c *cluster) error {
	mac, err := c.Neighbour(c.address)
	if err != nil || mac == nil {
		return errors.Join(fmt.Errorf("%s answered and is no neighbour", c.address), err)
	}
	wrong := net.HardwareAddr{2, 0, 0, 0, 0, 0x99}
	if err := c.expectTakeover(ctx, "bmc-off", func(ctx context.Context, n *lab.Node) error {
		return errors.Join(n.PowerCut(ctx), c.SetNeighbour(c.address, wrong))
	}); err != nil {
		return err
	}
	now, err := c.Neighbour(c.address)
	if err == nil && now.String() != mac.String() {
		err = fmt.Errorf("the client sends to %s, the service is at %s", now, mac)
	}
	holder, _, err2 := c.holder(ctx, c.anyUp())
	if err := errors.Join(err, err2); err != nil {
		return err
	}
	return c.inside(ctx, holder, "/bin/sh", "-c", "ip -6 route | busybox grep -q '^default via "+gateway6+" '")
}
