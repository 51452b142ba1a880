package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// clientScope allows fences of keepone's storage client alone to count as a fence for Pacemaker.
func clientScope(c *harness.Cluster) { c.Document += "\n[pacemaker]\nclient_scope = true\n" }

// dummy is a resource that does not belong to keepone.
const dummy = `<primitive id="other" class="ocf" provider="pacemaker" type="Dummy">
<operations><op id="other-monitor" name="monitor" interval="10s" timeout="20s"/></operations>
</primitive>
`

// besideService keeps it on the service's node.
func besideService(cib string) string {
	return strings.Replace(cib, "<constraints>",
		`<constraints><rsc_colocation id="other-beside" rsc="other" with-rsc="container-`+harness.Service+`" score="INFINITY"/>`, 1)
}

func cutWithDeadBMC(ctx context.Context, n *lab.Node) error {
	n.BMC().StopAnswering()
	return n.PowerCut(ctx)
}

// clientScopeEnough: only keepone's resources ran on the node, so it is enough to cut off its
// storage client.
func clientScopeEnough(ctx context.Context, m *pcmk.Managed) error {
	before, after, err := m.Loses(ctx, cutWithDeadBMC)
	if err != nil {
		return err
	}
	e, err := m.LastEvent(ctx, after.Node, "failover")
	if err == nil && (e.Proof != "storage" || e.From != before.Node.Name || e.To != after.Node.Name) {
		err = fmt.Errorf("the history says %s → %s by %q", e.From, e.To, e.Proof)
	}
	return err
}

// clientScopeNotEnough: Pacemaker must not start elsewhere what may still run there. Everything
// waits for an operator.
func clientScopeNotEnough(ctx context.Context, m *pcmk.Managed) error {
	before, err := m.Stand(ctx)
	if err != nil {
		return err
	}
	client, written, err := m.Writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	if err := cutWithDeadBMC(ctx, before.Node); err != nil {
		return err
	}
	seat := m.AnyUp(before.Node)
	if err := errors.Join(unclean(ctx, m, before.Node), cutOffSoon(ctx, m, before.Client)); err != nil {
		return err
	}
	if err := nothingStarts(ctx, m, 5*time.Second, before.Node); err != nil {
		return err
	}
	if _, err := m.Keepone(ctx, seat, "fence", "confirm", before.Node.Name, "--yes"); err != nil {
		return err
	}
	if err := m.AwaitManaged(ctx, pcmk.Bound); err != nil {
		return err
	}
	after, err := m.Stand(ctx)
	if err := errors.Join(err, pcmk.MovedOn(before, after), m.CutOff(ctx, before.Client), written()); err != nil {
		return err
	}
	return m.AwaitCRM(ctx, pcmk.Bound, "the other resource beside it", func(v lab.CRMView) error {
		if at := v.Holder("other"); at != after.Node.Name {
			return fmt.Errorf("it is on %q", at)
		}
		return nil
	})
}

// unclean waits until Pacemaker has noticed that a node is lost.
func unclean(ctx context.Context, m *pcmk.Managed, lost *lab.Node) error {
	return m.AwaitCRM(ctx, pcmk.Bound, lost.Name+" unclean", func(v lab.CRMView) error {
		for _, n := range v.Nodes {
			if n.Name == lost.Name && n.Unclean {
				return nil
			}
		}
		return fmt.Errorf("nodes: %+v", v.Nodes)
	})
}

// cutOffSoon waits until a client is cut off.
func cutOffSoon(ctx context.Context, m *pcmk.Managed, client string) error {
	return harness.Await(ctx, pcmk.Bound, "the old holder's client cut off", func() error { return m.CutOff(ctx, client) })
}

// nothingStarts returns an error if the lost node's resources start elsewhere, or if Pacemaker
// believes that the node is fenced.
func nothingStarts(ctx context.Context, m *pcmk.Managed, watch time.Duration, lost *lab.Node) error {
	for end := time.Now().Add(watch); time.Now().Before(end); {
		v, err := m.AnyUp(lost).CRM(ctx)
		if err != nil {
			return err
		}
		for _, id := range []string{m.Resource(), "other"} {
			if at := v.Holder(id); at != "" && at != lost.Name {
				return fmt.Errorf("%s started on %s while it may run on %s", id, at, lost.Name)
			}
		}
		for _, n := range v.Nodes {
			if n.Name == lost.Name && !n.Unclean {
				return fmt.Errorf("%s is believed to be fenced: %+v", lost.Name, n)
			}
		}
		if at := m.Twins(); len(at) > 0 {
			return fmt.Errorf("the service started on %v", at)
		}
		if err := harness.Pass(ctx, 500*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// doubleFence: two operators on two nodes and Pacemaker fence the same dead node at once. It is
// powered off once.
func doubleFence(ctx context.Context, m *pcmk.Managed) error {
	before, _, err := m.Loses(ctx, func(ctx context.Context, holder *lab.Node) error {
		// The node is suspended with its power on, so it must be powered off.
		if err := errors.Join(holder.Isolate(ctx, lab.AllLinks, lab.BothWays), holder.Pause(ctx)); err != nil {
			return err
		}
		var asked []*lab.Process
		for _, n := range m.Nodes() {
			if n == holder {
				continue
			}
			r, err := n.Launch(ctx, "fence_keepone", "-o", "off", "-n", holder.Name)
			if err != nil {
				return err
			}
			asked = append(asked, r)
		}
		var errs []error
		for _, r := range asked {
			code, err := r.Wait(pcmk.Bound)
			if err == nil && code != 0 {
				err = fmt.Errorf("fence_keepone ended with %d: %s", code, r.Output())
			}
			errs = append(errs, err)
		}
		return errors.Join(append(errs, holder.Heal(ctx))...) // Pacemaker powers it on again
	})
	if err != nil {
		return err
	}
	return shotOnce(m, before.Node)
}

// rebootedUnheard: a node reboots while it is isolated, and starts Pacemaker again. That reboot is no fence for a later
// request.
func rebootedUnheard(ctx context.Context, m *pcmk.Managed) error {
	holder, _, err := m.Holder(ctx, m.AnyUp())
	if err != nil {
		return err
	}
	lost := m.AnyUp(holder)
	lost.BMC().StopAnswering()
	err = harness.InTurn(
		func() error { return lost.Isolate(ctx, lab.AllLinks, lab.BothWays) },
		func() error { return lost.Reset(ctx) },
		func() error { return lost.StartPacemaker(ctx) },
	)
	if err != nil {
		return err
	}
	// Without a leader the agent fails at once, and the lost node may have been the leader.
	err = harness.Await(ctx, harness.FormLimit, "a leader that misses "+lost.Name, func() error {
		now, err := m.Status(ctx, holder)
		if err == nil && (now.Leader == "" || now.Nodes[lost.Index-1].State != "down") {
			err = fmt.Errorf("the leader is %q, and the nodes are %+v", now.Leader, now.Nodes)
		}
		return err
	})
	if err != nil {
		return err
	}
	agent, err := holder.Launch(ctx, "fence_keepone", "-v", "-o", "off", "-n", lost.Name)
	if err != nil {
		return err
	}
	requested := harness.Await(ctx, harness.FormLimit, "the request", func() error { return harness.Contains("fence_keepone", agent.Output(), []string{"requested"}) })
	healed := lost.EndIsolation(ctx)
	code, err := agent.Wait(pcmk.Bound)
	if err == nil && code != 1 {
		err = fmt.Errorf("fence_keepone exited with %d, expected 1: %s", code, agent.Output())
	}
	return errors.Join(requested, healed, err, harness.Contains("fence_keepone", agent.Output(), []string{"Pacemaker may have run there again"}))
}

// shotOnce returns an error unless one node was powered off, once.
func shotOnce(m *pcmk.Managed, lost *lab.Node) error {
	for _, n := range m.Nodes() {
		want := 0
		if n == lost {
			want = 1
		}
		if powerOffs := n.BMC().OffOrders(); powerOffs != want {
			return fmt.Errorf("%s was powered off %d times, expected %d", n.Name, powerOffs, want)
		}
	}
	return nil
}

// fenceBy has an operator on a node fence another one, and checks exit code and output.
func fenceBy(ctx context.Context, m *pcmk.Managed, by, target *lab.Node, code int, words ...string) error {
	r, err := by.Launch(ctx, "fence_keepone", "-v", "-o", "off", "-n", target.Name)
	if err != nil {
		return err
	}
	got, err := r.Wait(pcmk.Bound)
	m.Logf("%s: fence_keepone -o off -n %s → %d: %s", by.Name, target.Name, got, r.Output())
	if err == nil && got != code {
		err = fmt.Errorf("fence_keepone on %s ended with %d, expected %d: %s", by.Name, got, code, r.Output())
	}
	return errors.Join(err, harness.Contains("fence_keepone", r.Output(), words))
}
