package cases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// Ways to lose a holder that need a node with its own kernel.
func init() {
	addVM("panic", vmThree, func(ctx context.Context, c *cluster) error { // the watchdog resets it: either proof may be first
		return c.expectKernelTakeover(ctx, "", panicKernel)
	})
	addVM("hang", vmThree, hangAndWake)
	addVM("links-lost", vmThree, func(ctx context.Context, c *cluster) error { // its BMC works: on a slow machine it may answer before Ceph
		return c.expectKernelTakeover(ctx, "", loseLinks)
	})
	addVM("links-and-bmc-lost", vmThree, containsItself)
	addVM("unmount-hangs", vmThree, unmountHangs)
	addVM("watchdog-proves", vmThree, watchdogProves)
	addVM("watchdog", vmThree, guardHangs)
	addVM("fence", vmThree, fencedByHand)
}

// panicKernel makes a node's kernel panic. The node then stands still with its power on.
func panicKernel(ctx context.Context, n *lab.Node) error {
	_, err := sh(ctx, n, "(sleep 0.2; echo c >/proc/sysrq-trigger) >/dev/null 2>&1 &")
	return err
}

func loseLinks(ctx context.Context, n *lab.Node) error {
	return n.Isolate(ctx, lab.AllLinks, lab.BothWays)
}

// fencedByHand has an operator fence the holder, and power it on by its BMC. It returns as a
// candidate.
func fencedByHand(ctx context.Context, c *cluster) error {
	t, err := c.failOverMachine(ctx, func(ctx context.Context, holder *lab.Node) error {
		_, err := c.keepone(ctx, c.anyUp(holder), "fence", holder.Name, "--yes")
		if err == nil && holder.IsUp() {
			err = fmt.Errorf("%s is said to be fenced, and is on", holder.Name)
		}
		return err
	})
	if err != nil {
		return err
	}
	b := t.From.BMC()
	if _, err := sh(ctx, t.To, fmt.Sprintf("ipmitool -I lanplus -C %d -H %s -U %s -P %s power on", lab.CipherSuite, b.Address, b.User, b.Password)); err != nil {
		return err
	}
	return errors.Join(nothingLost(t.Verdict), named(t, "bmc-off"), t.From.AwaitReady(ctx), c.awaitCandidates(ctx, vmFormLimit))
}

// containsItself loses a holder together with its BMC. Only the node's own guard can stop the
// service. When the node is connected again, nothing of the service is left (I5).
func containsItself(ctx context.Context, c *cluster) error {
	holder, _, err := c.holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	before, err := bootID(ctx, holder)
	if err != nil {
		return err
	}
	written, err := c.written(ctx)
	if err != nil {
		return err
	}
	holder.BMC().StopAnswering()
	if err := loseLinks(ctx, holder); err != nil {
		return err
	}
	to, err := c.awaitHolder(ctx, vmTakeover, holder)
	if err != nil {
		return err
	}
	event, err := c.lastEvent(ctx, to, "failover")
	if err := errors.Join(err, named(takeover{From: holder, To: to, Event: event}, "storage"), written(), holder.Heal(ctx)); err != nil {
		return err
	}
	if err := await(ctx, vmTakeover, "nothing left on "+holder.Name, func() error { return nothingLeft(ctx, holder) }); err != nil {
		return err
	}
	return errors.Join(sameLife(ctx, holder, before), c.guardContained(ctx, holder))
}

// guardContained returns an error unless the node's guard reports the service as contained.
func (c *cluster) guardContained(ctx context.Context, n *lab.Node) error {
	out, err := sh(ctx, n, "journalctl --no-pager -u keepone-guard | grep 'lease has expired' -A3")
	c.Logf("%s: %s", n.Name, out)
	return errors.Join(err, contains("the guard", out, []string{": stopped the service"}))
}

// written has the front-end acknowledge a record and then stay idle: a process that waits for a
// write does not end before the storage answers, and would hide the result. The returned function
// checks the records.
func (c *cluster) written(ctx context.Context) (there func() error, err error) {
	client := c.Client(ctx, c.address)
	_, err = client.AwaitAck(ctx, time.Now(), vmStep)
	client.Stop()
	return func() error {
		verdict, err := client.Verify(ctx)
		return errors.Join(err, nothingLost(verdict))
	}, err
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
func unmountHangs(ctx context.Context, c *cluster) error {
	holder, _, err := c.holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	before, err := bootID(ctx, holder)
	if err != nil {
		return err
	}
	written, err := c.written(ctx)
	if err != nil {
		return err
	}
	if _, err := sh(ctx, holder, "dd if=/dev/urandom of="+kernelVolume+"/late bs=1M count=4 status=none && ip route add blackhole "+lab.LabAddress); err != nil {
		return err
	}
	other := c.anyUp(holder)
	if _, err := c.keepone(ctx, other, "switchover", service, "--to", other.Name); err != nil {
		return err
	}
	if err := c.awaitRunning(ctx, vmFormLimit); err != nil {
		return err
	}
	event, err := c.lastEvent(ctx, other, "contained")
	if err == nil && event.Node != holder.Name {
		err = fmt.Errorf("%+v", event)
	}
	if err := errors.Join(err, written(), c.nothingShot()); err != nil {
		return err
	}
	if _, err := sh(ctx, holder, "ip route del blackhole "+lab.LabAddress); err != nil {
		return err
	}
	if err := await(ctx, vmTakeover, "nothing left on "+holder.Name, func() error { return nothingLeft(ctx, holder) }); err != nil {
		return err
	}
	return sameLife(ctx, holder, before)
}

// kernelWriter is a lateWriter that outlives the lab's connection to its node.
const kernelWriter = `exec 3>>` + lateFile + `; i=1
while echo $i | dd status=none conv=fsync >&3 2>/run/late.err; do echo $i >/run/late.ok; i=$((i+1)); done
echo stopped >/run/late.end`

// hangAndWake suspends a holder's processor, waits for the failover, and resumes it. No write of
// its kernel may reach the image (I6).
func hangAndWake(ctx context.Context, c *cluster) error {
	holder, _, err := c.holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	if err := put(ctx, holder, "/root/late.sh", kernelWriter); err != nil {
		return err
	}
	if _, err := sh(ctx, holder, "setsid sh /root/late.sh >/dev/null 2>&1 </dev/null & sleep 2; cat /run/late.ok"); err != nil {
		return err
	}
	t, err := c.failOverMachine(ctx, hang)
	if err != nil {
		return err
	}
	if err := errors.Join(nothingLost(t.Verdict), named(t, "storage")); err != nil {
		return err
	}
	records, err := lab.ReadRecords(ctx, c.address)
	if err != nil {
		return err
	}
	before, err := sh(ctx, t.To, "cat "+lateFile)
	if err != nil {
		return err
	}
	if err := t.From.Continue(ctx); err != nil {
		return err
	}
	if err := await(ctx, vmTakeover, "the woken node's writes fail", func() error {
		out, err := sh(ctx, t.From, "cat /run/late.end")
		if err == nil && out != "stopped" {
			err = fmt.Errorf("it still writes: %q", out)
		}
		return err
	}); err != nil {
		return err
	}
	// Read past the new holder's cache: the old holder's writes would be only on the image.
	after, err := sh(ctx, t.To, "echo 1 >/proc/sys/vm/drop_caches; cat "+lateFile)
	if err != nil {
		return err
	}
	last, err := sh(ctx, t.From, "cat /run/late.ok")
	if err != nil {
		return err
	}
	if before != after {
		return fmt.Errorf("the volume had %q and has %q: a write of the old holder landed after the takeover", before, after)
	}
	if !slices.Contains(strings.Fields(after), last) {
		return fmt.Errorf("the old holder was told that %s is on disk, the new one has %q", last, after)
	}
	return c.sameRecords(ctx, records, t.To)
}

// guardHangs suspends a holder's guard. The watchdog resets the node (I5).
func guardHangs(ctx context.Context, c *cluster) error {
	holder, _, err := c.holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	before, err := bootID(ctx, holder)
	if err != nil {
		return err
	}
	if err := c.awaitWatchdog(ctx, holder); err != nil {
		return err
	}
	return errors.Join(c.expectKernelTakeover(ctx, "", stopGuard), awaitReboot(ctx, holder, before))
}

// watchdogProves loses a holder together with its BMC, where the storage proof alone is not
// accepted. Another node gets the service when the guard must have stopped it, or the watchdog must
// have reset the node.
func watchdogProves(ctx context.Context, c *cluster) error {
	for _, n := range c.Nodes() {
		if err := c.awaitWatchdog(ctx, n); err != nil {
			return err
		}
	}
	n := c.Node(1)
	text, err := c.keepone(ctx, n, "config", "show", "--document")
	if err != nil {
		return err
	}
	if err := put(ctx, n, "/root/strict.toml", text+"\n[fencing]\npolicy = \"strict\"\n"); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, n, "config", "apply", "/root/strict.toml", "--yes"); err != nil {
		return err
	}
	return c.expectKernelTakeover(ctx, "watchdog", func(ctx context.Context, n *lab.Node) error {
		n.BMC().StopAnswering()
		return loseLinks(ctx, n)
	})
}
