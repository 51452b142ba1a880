package machines

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// One node is enough to see what the kernel and systemd do with the service.

// GroupsOfOne returns the service's cgroups: systemd's scope, and the mapper's cgroup.
const GroupsOfOne = "find /sys/fs/cgroup/keepone/one /sys/fs/cgroup/keepone.slice -name cgroup.procs 2>/dev/null"

// SetClocks sets the machines' clocks as a time server would, which the lab does not have: restored
// machines are minutes behind, and emulated ones drift. Their RTCs have the same time, in whole
// seconds.
func SetClocks(ctx context.Context, c *harness.Cluster) error {
	var errs []error
	for _, n := range c.Nodes() {
		_, err := harness.Sh(ctx, n, "rtc=/sys/class/rtc/rtc0/since_epoch; was=$(cat $rtc); for i in $(seq 1000); do now=$(cat $rtc); [ $now = $was ] || break; done; date -s @$now")
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// FailOverMachine is FailOver for machines on which an answer may take a second. It tells the new
// holder's answers from the old one's by the grant, not by a moment of silence.
func FailOverMachine(ctx context.Context, c *harness.Cluster, bad func(context.Context, *lab.Node) error) (harness.Takeover, error) {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return harness.Takeover{}, err
	}
	t := harness.Takeover{From: holder}
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), StepLimit); err != nil {
		return t, err
	}
	t.Began = time.Now()
	if err := bad(ctx, holder); err != nil {
		return t, err
	}
	if t.To, err = c.AwaitHolder(ctx, TakeoverLimit, holder); err != nil {
		return t, err
	}
	if t.Answered, err = client.AwaitAck(ctx, time.Now(), StepLimit); err != nil {
		return t, err
	}
	client.Stop()
	if t.Verdict, err = client.Verify(ctx); err != nil {
		return t, err
	}
	t.Event, err = c.LastEvent(ctx, t.To, "failover")
	c.Logf("%s → %s in %.2f s, %s, event %+v", t.From.Name, t.To.Name, t.Took().Seconds(), t.Verdict, t.Event)
	return t, err
}

// KeepClocks marks the machines' clocks as synchronised, as an NTP client does. The lab has no time
// server.
func KeepClocks(ctx context.Context, c *harness.Cluster) error {
	// adjtimex is system call 159; its struct timex has 208 bytes, and modes 4 sets maxerror, here
	// to 0.
	const kept = `perl -e 'my $timex = pack("L x204", 4); syscall(159, $timex) >= 0 or die "adjtimex: $!"'`
	var errs []error
	for _, n := range c.Nodes() {
		_, err := harness.Sh(ctx, n, kept)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// StopGuard suspends a guard permanently. systemd would restart it after ten seconds, before the
// watchdog fires.
func StopGuard(ctx context.Context, n *lab.Node) error {
	_, err := harness.Sh(ctx, n, "systemctl service-watchdogs no; kill -STOP $(systemctl show -P MainPID keepone-guard)")
	return err
}

// AwaitWatchdog waits until a node's guard has armed its watchdog.
func AwaitWatchdog(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	return harness.Await(ctx, StepLimit, "armed watchdog on "+n.Name, func() error {
		s, err := c.Status(ctx, n)
		if err != nil {
			return err
		}
		for _, node := range s.Nodes {
			if node.Name == n.Name && node.Watchdog > 0 {
				return nil
			}
		}
		return errors.New("none is armed")
	})
}

// Ways to lose a holder that need a node with its own kernel.

// PanicKernel makes a node's kernel panic. The node then stands still with its power on.
func PanicKernel(ctx context.Context, n *lab.Node) error {
	_, err := harness.Sh(ctx, n, "(sleep 0.2; echo c >/proc/sysrq-trigger) >/dev/null 2>&1 &")
	return err
}

// Written has the front-end acknowledge a record and then stay idle: a process that waits for a
// write does not end before the storage answers, and would hide the result. The returned function
// checks the records.
func Written(ctx context.Context, c *harness.Cluster) (there func() error, err error) {
	client := c.Client(ctx, c.Address)
	_, err = client.AwaitAck(ctx, time.Now(), StepLimit)
	client.Stop()
	return func() error {
		verdict, err := client.Verify(ctx)
		return errors.Join(err, harness.NothingLost(verdict))
	}, err
}
