package cases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("opennebula/auto", kind{nodes: 4, edit: repairsItself}, repairedByItself)
}

// repairsItself has keepone repair OpenNebula after each failure.
func repairsItself(c *cluster) {
	withKVMHost(c)
	c.document = strings.Replace(c.document, "\n[[host]]", "\n[service.opennebula]\nreconcile = \"auto\"\n\n[[host]]", 1)
}

// repairedByItself loses hosts of an OpenNebula without a host hook. Its virtual machines run again
// without a command. Then it drains the front-end's node.
func repairedByItself(ctx context.Context, c *cluster) error {
	o, err := addCloud(ctx, c)
	if err != nil {
		return err
	}
	for _, step := range []struct {
		name string
		do   func(context.Context, *cloud) error
	}{
		{"drain the front-end's node with guests", frontEndDrained},
		{"a host dies", func(ctx context.Context, o *cloud) error {
			n, err := o.idle(ctx)
			return errors.Join(err, o.repaired(ctx, n))
		}},
		{"the front-end's host dies during a deployment", deploymentRepaired},
	} {
		began := time.Now()
		c.Logf("== %s", step.name)
		if err := errors.Join(step.do(ctx, o), o.ranOnce(ctx)); err != nil {
			return fmt.Errorf("%s: %w\n%s", step.name, err, o.log(ctx))
		}
		c.Printf("%5.1f s %s", time.Since(began).Seconds(), step.name)
	}
	return nil
}

// frontEndDrained empties the node that runs the front-end. The front-end has to move last, because a
// migration ends with it.
func frontEndDrained(ctx context.Context, o *cloud) error {
	holder, _, err := o.holder(ctx, o.anyUp())
	if err != nil {
		return err
	}
	ids, err := o.guestsOn(ctx, holder)
	if err != nil {
		return err
	}
	out, err := o.keepone(ctx, o.anyUp(), "drain", holder.Name, "--guests")
	if err != nil {
		return err
	}
	left, err := o.guestsOn(ctx, holder)
	if err != nil || len(left) > 0 {
		return errors.Join(err, fmt.Errorf("%s has the virtual machines %v", holder.Name, left))
	}
	if now, _, err := o.holder(ctx, o.anyUp()); err != nil || now == holder {
		return errors.Join(err, fmt.Errorf("%s still runs the front-end: %s", holder.Name, out))
	}
	if err := o.awaitGuests(ctx, ids, holder); err != nil {
		return err
	}
	out, err = o.keepone(ctx, o.anyUp(), "undrain", holder.Name)
	return errors.Join(err, contains("undrain", out, []string{"OpenNebula uses it as a host again"}))
}

// repaired cuts the power of a node, and waits until its virtual machines run elsewhere.
func (o *cloud) repaired(ctx context.Context, n *lab.Node, others ...int) error {
	ids, err := o.guestsOn(ctx, n)
	if err != nil {
		return err
	}
	if err := n.PowerCut(ctx); err != nil {
		return err
	}
	for range 3 { // one look of keepone asks for the fence, and a later one moves the virtual machines
		if err = o.awaitGuests(ctx, append(ids, others...), n); err == nil {
			break
		}
	}
	if err != nil {
		return err
	}
	events, err := o.history(ctx, o.anyUp(n))
	if err != nil {
		return err
	}
	for _, id := range ids {
		if !slices.ContainsFunc(events, func(e event) bool { // one event may have several virtual machines
			ids, is := strings.CutPrefix(e.Reason, "onevm resched ")
			ids, _, _ = strings.Cut(ids, ":")
			return is && e.Kind == "repair" && slices.Contains(strings.Split(ids, ","), strconv.Itoa(id))
		}) {
			return fmt.Errorf("the history does not have `onevm resched %d`", id)
		}
	}
	return o.startedOnce(ids, n)
}

// deploymentRepaired loses the front-end while it copies the disks of a new virtual machine to another
// host.
func deploymentRepaired(ctx context.Context, o *cloud) error {
	for _, n := range o.Nodes() {
		if err := n.PowerOn(ctx); err != nil {
			return err
		}
	}
	if err := errors.Join(o.awaitOnline(ctx, formLimit), o.awaitCandidates(ctx, formLimit)); err != nil {
		return err
	}
	holder, _, err := o.holder(ctx, o.anyUp())
	if err != nil {
		return err
	}
	interrupted, err := o.deploy(ctx, strconv.Itoa(o.outside.Index-1), "COPY = 5s")
	if err != nil {
		return err
	}
	return o.repaired(ctx, holder, interrupted)
}
