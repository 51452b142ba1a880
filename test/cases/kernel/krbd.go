package kernel

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// serviceIdentity returns what must not change while the service continues: the container's processes and the
// kernel's mapping. The read-ahead helper is omitted, because it exits by itself some time after the start.
func serviceIdentity(ctx context.Context, n *lab.Node) (string, error) {
	pids, err := harness.Sh(ctx, n, "cat $("+machines.GroupsOfOne+" | grep -v /read-ahead/ | sort) | sort -n | tr '\\n' ' '")
	if err != nil {
		return "", err
	}
	if pids == "" {
		return "", errors.New("nothing is in the service's cgroup")
	}
	maps, err := machines.Mapping(ctx, n)
	return pids + maps, err
}

// hungDaemon suspends the daemon until systemd's WatchdogSec is over and restarts it.
const hungDaemon = `was=$(systemctl show -P MainPID keeponed); kill -STOP $was
	for i in $(seq 50); do now=$(systemctl show -P MainPID keeponed); [ $now = 0 ] || [ $now = $was ] || exit 0; sleep 1; done; echo it hangs on; exit 1`

// livesThrough runs commands on the holder, each of which ends its daemon or guard. The service is
// not affected.
func livesThrough(ctx context.Context, c *harness.Cluster, lines ...string) error {
	holder, epoch, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	before, err := serviceIdentity(ctx, holder)
	if err != nil {
		return err
	}
	for _, line := range lines {
		if _, err := harness.Sh(ctx, holder, line); err != nil {
			return err
		}
		if err := c.AwaitRunning(ctx, machines.FormLimit); err != nil {
			return fmt.Errorf("after %s: %w", line, err)
		}
		after, err := serviceIdentity(ctx, holder)
		if err != nil || after != before {
			return errors.Join(err, fmt.Errorf("after %s: was %q, is %q", line, before, after))
		}
	}
	return harness.Await(ctx, machines.StepLimit, "the same grant", func() error { // its daemon has just started
		_, now, err := c.Holder(ctx, holder)
		if err == nil && now != epoch {
			err = fmt.Errorf("epoch was %d, is %d", epoch, now)
		}
		return err
	})
}

// expectBack resets the node of a single-node cluster. The service returns with a new client and
// all records, although no other node removed the dead client's lock.
func expectBack(ctx context.Context, c *harness.Cluster, bad func(context.Context, *lab.Node) error) error {
	n, epoch, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	if err := bad(ctx, n); err != nil {
		return err
	}
	if err := c.AwaitRunning(ctx, machines.FormLimit); err != nil {
		return err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	client.Stop()
	_, now, err := c.Holder(ctx, n)
	if err == nil && now <= epoch {
		err = fmt.Errorf("epoch %d after %d", now, epoch)
	}
	verdict, verifyErr := client.Verify(ctx)
	return errors.Join(err, verifyErr, harness.NothingLost(verdict), machines.ConfinedAtOnce(ctx, n))
}

// noShare cuts off the service's client while the same kernel writes to another image, which must
// not be affected.
func noShare(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	if err := c.CreateImage(ctx, "guest", 64); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, holder, "rbd --id keepone map rbd/guest"); err != nil {
		return err
	}
	text, err := machines.Mapping(ctx, holder)
	if err != nil {
		return err
	}
	clients := map[string]string{}
	devices := map[string]string{}
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) >= 4 {
			devices[f[2]], clients[f[2]] = "/dev/rbd"+f[0], f[3]
		}
	}
	if clients["one"] == "" || clients["guest"] == "" || clients["one"] == clients["guest"] {
		return fmt.Errorf("the two images have the clients %v: each must have its own", clients)
	}
	if _, err := c.Ceph(ctx, "osd", "blocklist", "add", clients["one"], "315360000"); err != nil {
		return err
	}
	write := "dd if=/dev/urandom of=%s bs=4k count=16 oflag=direct conv=fsync 2>&1"
	if _, err := harness.Sh(ctx, holder, fmt.Sprintf(write, devices["guest"])); err != nil {
		return fmt.Errorf("the other image can't be written to: %w", err)
	}
	// The service itself is cut off: it fails with the first write, and returns with a mapping of a
	// new client.
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	return harness.Await(ctx, machines.TakeoverLimit, "service on a client that is not cut off", func() error {
		text, err := machines.Mapping(ctx, holder)
		if err != nil {
			return err
		}
		if strings.Contains(text, clients["one"]) || !strings.Contains(text, " one ") {
			return fmt.Errorf("mappings: %s", text)
		}
		_, _, err = c.Holder(ctx, holder)
		return err
	})
}

// nothingLeft returns an error if a node still has a mapping, a mount or a process of the service.
func nothingLeft(ctx context.Context, n *lab.Node) error {
	left, err := harness.Sh(ctx, n, "ls /sys/bus/rbd/devices 2>/dev/null; grep "+machines.KernelVolume+" /proc/mounts; cat $("+machines.GroupsOfOne+") </dev/null; true")
	if err == nil && left != "" {
		err = fmt.Errorf("%s still has %s", n.Name, left)
	}
	return err
}

// kernelStop stops the service: its kernel mapping, mount and cgroup are gone, and a start restores
// them.
func kernelStop(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, "service", "stop", harness.Service, "--yes"); err != nil {
		return err
	}
	if err := nothingLeft(ctx, n); err != nil {
		return err
	}
	events, err := c.History(ctx, n)
	if err != nil {
		return err
	}
	for _, e := range events {
		if e.Kind == "contained" {
			return fmt.Errorf("it did not vacate: %+v", e)
		}
	}
	if _, err := c.Keepone(ctx, n, "service", "start", harness.Service, "--yes"); err != nil {
		return err
	}
	if err := c.AwaitRunning(ctx, machines.FormLimit); err != nil {
		return err
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	return errors.Join(err, harness.NothingLost(verdict))
}
