package opennebula

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// repairsItself has keepone repair OpenNebula after each failure.
func repairsItself(c *harness.Cluster) {
	cloud.WithKVMHost(c)
	c.Document = strings.Replace(c.Document, "\n[[host]]", "\n[service.opennebula]\nreconcile = \"auto\"\n\n[[host]]", 1)
}

// repairedByItself loses hosts of an OpenNebula without a host hook. Its virtual machines run again
// without a command. Then it drains the front-end's node.
func repairedByItself(ctx context.Context, c *harness.Cluster) error {
	o, err := cloud.AddCloud(ctx, c)
	if err != nil {
		return err
	}
	for _, step := range []struct {
		name string
		do   func(context.Context, *cloud.Cloud) error
	}{
		{"drain the front-end's node with guests", frontEndDrained},
		{"a host dies", func(ctx context.Context, o *cloud.Cloud) error {
			n, err := idle(ctx, o)
			return errors.Join(err, repaired(ctx, o, n))
		}},
		{"the front-end's host dies during a deployment", deploymentRepaired},
	} {
		began := time.Now()
		c.Logf("== %s", step.name)
		if err := errors.Join(step.do(ctx, o), o.RanOnce(ctx)); err != nil {
			return fmt.Errorf("%s: %w\n%s", step.name, err, o.Log(ctx))
		}
		c.Printf("%5.1f s %s", time.Since(began).Seconds(), step.name)
	}
	return nil
}

// frontEndDrained empties the node that runs the front-end. The front-end has to move last, because a
// migration ends with it.
func frontEndDrained(ctx context.Context, o *cloud.Cloud) error {
	holder, _, err := o.Holder(ctx, o.AnyUp())
	if err != nil {
		return err
	}
	ids, err := o.VMsOn(ctx, holder)
	if err != nil {
		return err
	}
	out, err := o.Keepone(ctx, o.AnyUp(), "drain", holder.Name, "--guests")
	if err != nil {
		return err
	}
	left, err := o.VMsOn(ctx, holder)
	if err != nil || len(left) > 0 {
		return errors.Join(err, fmt.Errorf("%s has the virtual machines %v", holder.Name, left))
	}
	if now, _, err := o.Holder(ctx, o.AnyUp()); err != nil || now == holder {
		return errors.Join(err, fmt.Errorf("%s still runs the front-end: %s", holder.Name, out))
	}
	if err := o.AwaitVMs(ctx, ids, holder); err != nil {
		return err
	}
	out, err = o.Keepone(ctx, o.AnyUp(), "undrain", holder.Name)
	return errors.Join(err, harness.Contains("undrain", out, []string{"OpenNebula uses it as a host again"}))
}

// repaired cuts the power of a node, and waits until its virtual machines run elsewhere.
func repaired(ctx context.Context, o *cloud.Cloud, n *lab.Node, others ...int) error {
	ids, err := o.VMsOn(ctx, n)
	if err != nil {
		return err
	}
	if err := n.PowerCut(ctx); err != nil {
		return err
	}
	for range 3 { // one look of keepone asks for the fence, and a later one moves the virtual machines
		if err = o.AwaitVMs(ctx, append(ids, others...), n); err == nil {
			break
		}
	}
	if err != nil {
		return err
	}
	events, err := o.History(ctx, o.AnyUp(n))
	if err != nil {
		return err
	}
	for _, id := range ids {
		if !slices.ContainsFunc(events, func(e harness.Event) bool { // one event may have several virtual machines
			ids, is := strings.CutPrefix(e.Reason, "onevm resched ")
			ids, _, _ = strings.Cut(ids, ":")
			return is && e.Kind == "repair" && slices.Contains(strings.Split(ids, ","), strconv.Itoa(id))
		}) {
			return fmt.Errorf("the history does not have `onevm resched %d`", id)
		}
	}
	return o.StartedOnce(ids, n)
}

// deploymentRepaired loses the front-end while it copies the disks of a new virtual machine to another
// host.
func deploymentRepaired(ctx context.Context, o *cloud.Cloud) error {
	for _, n := range o.Nodes() {
		if err := n.PowerOn(ctx); err != nil {
			return err
		}
	}
	if err := errors.Join(o.AwaitOnline(ctx, harness.FormLimit), o.AwaitCandidates(ctx, harness.FormLimit)); err != nil {
		return err
	}
	holder, _, err := o.Holder(ctx, o.AnyUp())
	if err != nil {
		return err
	}
	interrupted, err := beginDeployment(ctx, o, o.Outside)
	if err != nil {
		return err
	}
	return repaired(ctx, o, holder, interrupted)
}
