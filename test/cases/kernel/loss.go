package kernel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// fenceByHand has an operator fence a node.
func fenceByHand(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	_, err := c.Keepone(ctx, c.AnyUp(n), "fence", n.Name, "--yes")
	if err == nil && n.IsUp() {
		err = fmt.Errorf("%s is said to be fenced, and is on", n.Name)
	}
	return err
}

// powerOnByBMC powers a node on from another one, and waits until it could take the service.
func powerOnByBMC(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	b := n.BMC()
	if _, err := harness.Sh(ctx, c.AnyUp(n), fmt.Sprintf("ipmitool -I lanplus -C %d -H %s -U %s -P %s power on", lab.CipherSuite, b.Address, b.User, b.Password)); err != nil {
		return err
	}
	return errors.Join(n.AwaitReady(ctx), c.AwaitCandidates(ctx, machines.FormLimit))
}

// containsItself loses a holder together with its BMC. Only the node's own guard can stop the
// service. When the node is connected again, nothing of the service is left (I5).
func containsItself(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	before, err := bootID(ctx, holder)
	if err != nil {
		return err
	}
	written, err := machines.Written(ctx, c)
	if err != nil {
		return err
	}
	holder.BMC().StopAnswering()
	if err := harness.LoseLinks(ctx, holder); err != nil {
		return err
	}
	to, err := c.AwaitHolder(ctx, machines.TakeoverLimit, holder)
	if err != nil {
		return err
	}
	event, err := c.LastEvent(ctx, to, "failover")
	if err := errors.Join(err, harness.Named(harness.Takeover{From: holder, To: to, Event: event}, "storage"), written(), holder.Heal(ctx)); err != nil {
		return err
	}
	if err := harness.Await(ctx, machines.TakeoverLimit, "nothing left on "+holder.Name, func() error { return nothingLeft(ctx, holder) }); err != nil {
		return err
	}
	return errors.Join(sameLife(ctx, holder, before), guardContained(ctx, c, holder))
}

// guardContained returns an error unless the node's guard reports the service as contained.
func guardContained(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	out, err := harness.Sh(ctx, n, "journalctl --no-pager -u keepone-guard | grep 'lease has expired' -A3")
	c.Logf("%s: %s", n.Name, out)
	return errors.Join(err, harness.Contains("the guard", out, []string{": stopped the service"}))
}

// sameLife returns an error if the node was reset.
func sameLife(ctx context.Context, n *lab.Node, before string) error {
	now, err := bootID(ctx, n)
	if err == nil && now != before {
		err = fmt.Errorf("%s was reset", n.Name)
	}
	return err
}

// unmountHangs removes the storage from a holder with unwritten data, and has the service moved.
// Its container ends, and its unmount hangs in the kernel. The holder reports that the service is
// contained, its client is cut off, and the service runs elsewhere. No node is powered off, and
// nothing is left when the storage is back.
func unmountHangs(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	before, err := bootID(ctx, holder)
	if err != nil {
		return err
	}
	written, err := machines.Written(ctx, c)
	if err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, holder, "dd if=/dev/urandom of="+machines.KernelVolume+"/late bs=1M count=4 status=none && ip route add blackhole "+lab.LabAddress); err != nil {
		return err
	}
	other := c.AnyUp(holder)
	if _, err := c.Keepone(ctx, other, "switchover", harness.Service, "--to", other.Name); err != nil {
		return err
	}
	if err := c.AwaitRunning(ctx, machines.FormLimit); err != nil {
		return err
	}
	event, err := c.LastEvent(ctx, other, "contained")
	if err == nil && event.Node != holder.Name {
		err = fmt.Errorf("%+v", event)
	}
	if err := errors.Join(err, written(), pcmk.NothingShot(c)); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, holder, "ip route del blackhole "+lab.LabAddress); err != nil {
		return err
	}
	if err := harness.Await(ctx, machines.TakeoverLimit, "nothing left on "+holder.Name, func() error { return nothingLeft(ctx, holder) }); err != nil {
		return err
	}
	return sameLife(ctx, holder, before)
}

// kernelWriter is a LateWriter that outlives the lab's connection to its node.
const kernelWriter = `exec 3>>` + harness.LateFile + `; i=1
while echo $i | dd status=none conv=fsync >&3 2>/run/late.err; do echo $i >/run/late.ok; i=$((i+1)); done
echo stopped >/run/late.end`

// hangAndWake suspends a holder's processor, waits for the failover, and resumes it. No write of
// its kernel may reach the image (I6).
func hangAndWake(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	if err := harness.Put(ctx, holder, "/root/late.sh", kernelWriter); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, holder, "setsid sh /root/late.sh >/dev/null 2>&1 </dev/null & sleep 2; cat /run/late.ok"); err != nil {
		return err
	}
	t, err := machines.FailOverMachine(ctx, c, harness.Hang)
	if err != nil {
		return err
	}
	if err := errors.Join(harness.NothingLost(t.Verdict), harness.Named(t, "storage")); err != nil {
		return err
	}
	records, err := c.ReadRecords(ctx, c.Address)
	if err != nil {
		return err
	}
	before, err := harness.Sh(ctx, t.To, "cat "+harness.LateFile)
	if err != nil {
		return err
	}
	if err := t.From.Continue(ctx); err != nil {
		return err
	}
	if err := harness.Await(ctx, machines.TakeoverLimit, "the woken node's writes fail", func() error {
		out, err := harness.Sh(ctx, t.From, "cat /run/late.end")
		if err == nil && out != "stopped" {
			err = fmt.Errorf("it still writes: %q", out)
		}
		return err
	}); err != nil {
		return err
	}
	// Read past the new holder's cache: the old holder's writes would be only on the image.
	after, err := harness.Sh(ctx, t.To, "echo 1 >/proc/sys/vm/drop_caches; cat "+harness.LateFile)
	if err != nil {
		return err
	}
	last, err := harness.Sh(ctx, t.From, "cat /run/late.ok")
	if err != nil {
		return err
	}
	if before != after {
		return fmt.Errorf("the volume had %q and has %q: a write of the old holder landed after the takeover", before, after)
	}
	if !slices.Contains(strings.Fields(after), last) {
		return fmt.Errorf("the old holder was told that %s is on disk, the new one has %q", last, after)
	}
	return c.SameRecords(ctx, records, t.To)
}

// guardHangs suspends a holder's guard. The watchdog resets the node (I5).
func guardHangs(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	before, err := bootID(ctx, holder)
	if err != nil {
		return err
	}
	if err := machines.AwaitWatchdog(ctx, c, holder); err != nil {
		return err
	}
	return errors.Join(expectKernelTakeover(ctx, c, "", machines.StopGuard), awaitReboot(ctx, holder, before))
}

// watchdogProves loses a holder together with its BMC, where the storage proof alone is not
// accepted. Another node gets the service when the guard must have stopped it, or the watchdog must
// have reset the node.
func watchdogProves(ctx context.Context, c *harness.Cluster) error {
	for _, n := range c.Nodes() {
		if err := machines.AwaitWatchdog(ctx, c, n); err != nil {
			return err
		}
	}
	n := c.Node(1)
	text, err := c.Keepone(ctx, n, "config", "show", "--document")
	if err != nil {
		return err
	}
	if err := harness.Put(ctx, n, "/root/strict.toml", text+"\n[fencing]\npolicy = \"strict\"\n"); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, "config", "apply", "/root/strict.toml", "--yes"); err != nil {
		return err
	}
	return expectKernelTakeover(ctx, c, "watchdog", func(ctx context.Context, n *lab.Node) error {
		n.BMC().StopAnswering()
		return harness.LoseLinks(ctx, n)
	})
}
