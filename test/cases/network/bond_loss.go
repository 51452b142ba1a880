package network

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// The front-end's network is a bridge on a bond, or on a VLAN on a bond.

// beyondDown is longer than machines.SlowTiming's lease and down, after which a node would be fenced.
const beyondDown = 20 * time.Second

// whileServing starts the service on an uplink, and runs faults while a user writes to the
// front-end. It returns an error if the service moved, a node was fenced, or an acknowledged record
// is missing.
func whileServing(ctx context.Context, c *harness.Cluster, u uplink, faults func(holder *lab.Node, client *lab.Client) error) error {
	if err := startOn(ctx, c, u); err != nil {
		return err
	}
	holder, epoch, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	before, err := c.History(ctx, holder)
	if err != nil {
		return err
	}
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	if err := faults(holder, client); err != nil {
		return err
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	return errors.Join(err, harness.NothingLost(verdict), c.AwaitOnline(ctx, machines.StepLimit), c.StaysAt(ctx, holder, epoch), quietSince(ctx, c, holder, len(before)), pcmk.NothingShot(c))
}

// quietSince returns an error if the history has a fence, a failover or a change of a node's state
// after its first events.
func quietSince(ctx context.Context, c *harness.Cluster, n *lab.Node, first int) error {
	events, err := c.History(ctx, n)
	if err != nil {
		return err
	}
	for _, e := range events[min(first, len(events)):] {
		if e.Kind == "fence" || e.Kind == "failover" || e.Kind == "node" {
			err = errors.Join(err, fmt.Errorf("event %d: %s %s: %s", e.ID, e.Kind, e.Node, e.Reason))
		}
	}
	return err
}

// staysOn takes one cable of each node, then the other, and reboots the switch.
func staysOn(ctx context.Context, c *harness.Cluster, u uplink) error {
	return whileServing(ctx, c, u, func(_ *lab.Node, client *lab.Client) error {
		if err := loseCablesInTurn(ctx, c, u, client); err != nil {
			return err
		}
		began := time.Now()
		if err := c.RebootSwitch(ctx, beyondDown); err != nil {
			return err
		}
		back, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit)
		if err == nil && client.GapAround(began).Length() < beyondDown {
			err = fmt.Errorf("users reached the front-end while the switch was off: %v", client.GapAround(began).Length())
		}
		c.Logf("after the switch's reboot users waited %v", back.Sub(began)-beyondDown)
		return errors.Join(err, awaitWired(ctx, c, u))
	})
}

// loseCablesInTurn unplugs the first cable of each node, and then the second. Users reach the
// front-end by the other one.
func loseCablesInTurn(ctx context.Context, c *harness.Cluster, u uplink, client *lab.Client) error {
	for cable := range lab.Cables {
		plug := func(in bool) error {
			return harness.Each(c.Nodes(), func(n *lab.Node) error { return n.Plug(ctx, cable, in) })
		}
		began := time.Now()
		if err := errors.Join(plug(false), harness.Pass(ctx, beyondDown)); err != nil {
			return err
		}
		if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
			return fmt.Errorf("without cable %d: %w", cable, err)
		}
		gap := client.GapAround(began).Length()
		c.Logf("%s: users waited at most %v without cable %d", u.name, gap, cable)
		if gap > beyondDown/2 {
			return fmt.Errorf("users waited %v after the loss of cable %d", gap, cable)
		}
		if err := errors.Join(plug(true), awaitWired(ctx, c, u)); err != nil {
			return err
		}
	}
	return nil
}

func awaitWired(ctx context.Context, c *harness.Cluster, u uplink) error {
	return harness.Each(c.Nodes(), func(n *lab.Node) error {
		return harness.Await(ctx, machines.StepLimit, "bond of "+n.Name, func() error { return wired(ctx, n, u) })
	})
}

// heartbeatsOnBond leaves the nodes only the bond for their heartbeats, and takes its cables in
// turn.
func heartbeatsOnBond(ctx context.Context, c *harness.Cluster) error {
	for _, n := range c.Nodes() {
		if err := n.BlockLinkTraffic(ctx, lab.HeartbeatTraffic, 1); err != nil {
			return err
		}
	}
	return whileServing(ctx, c, bondLACP, func(_ *lab.Node, client *lab.Client) error { return loseCablesInTurn(ctx, c, bondLACP, client) })
}

// bondLost unplugs both cables of the holder. Its other link and Ceph work, so nothing is fenced. The
// status names the cause, and the service moves to the node that has the network.
func bondLost(ctx context.Context, c *harness.Cluster) error {
	if err := startOn(ctx, c, bondLACP); err != nil {
		return err
	}
	holder, _, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	began := time.Now()
	if err := lab.PlugAll(ctx, false, holder); err != nil {
		return err
	}
	other := c.AnyUp(holder)
	if err := c.AwaitSaid(ctx, machines.StepLimit, other, harness.Look, "its network is lost on "+holder.Name, "no link of bond0 has a carrier"); err != nil {
		return err
	}
	c.Logf("the status names the lost bond after %v", time.Since(began))
	if _, err := c.AwaitHolder(ctx, machines.TakeoverLimit, holder); err != nil {
		return err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	c.Logf("users reach the front-end on %s after %v", other.Name, time.Since(began))
	client.Stop()
	verdict, err := client.Verify(ctx)
	return errors.Join(err, harness.NothingLost(verdict), pcmk.NothingShot(c), lab.PlugAll(ctx, true, holder), c.AwaitOnline(ctx, machines.StepLimit))
}
