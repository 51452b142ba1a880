package cases

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// One node is enough to see what the kernel and systemd do with the service.
func init() {
	// make test runs this case alone. A cluster of its own saves the stop, the snapshot and the second
	// start that a shared one needs.
	lab.Register(lab.Case{
		Name: "vm/kernel/form", Nodes: 1, Machines: true, Limit: vmLimit, Takes: vmAloneTakes,
		Run: func(ctx context.Context, t *lab.T) error {
			c, err := formVM(ctx, t.Lab)
			if err != nil {
				return err
			}
			return c.withJournals(ctx, "kernel/form", formed)
		},
	})
	addVM("kernel/power-cut", vmOne, func(ctx context.Context, c *cluster) error {
		return c.expectBack(ctx, func(ctx context.Context, n *lab.Node) error { return errors.Join(n.PowerCut(ctx), n.PowerOn(ctx)) })
	})
	addVM("kernel/watchdog", vmOne, guardHangsAlone)
	addVM("kernel/upgrade", vmOne, upgradeInTurn)
	addVM("kernel/noshare", vmOne, noShare)
	addVM("kernel/daemon-restart", vmOne, func(ctx context.Context, c *cluster) error {
		return c.livesThrough(ctx, "systemctl restart keeponed", "systemctl restart keepone-guard", "systemctl kill -s KILL keeponed")
	})
	// With three nodes, another leader renews the lease when a leading daemon hangs.
	addVM("daemon-hangs", vmThree, func(ctx context.Context, c *cluster) error { return c.livesThrough(ctx, hungDaemon) })
	addVM("kernel/stop", vmOne, kernelStop)
}

// groupsOfOne returns the service's cgroups: systemd's scope, and the mapper's cgroup.
const groupsOfOne = "find /sys/fs/cgroup/keepone/one /sys/fs/cgroup/keepone.slice -name cgroup.procs 2>/dev/null"

// serviceIdentity returns what must not change while the service continues: the container's processes and the
// kernel's mapping. The read-ahead helper is omitted, because it exits by itself some time after the start.
func serviceIdentity(ctx context.Context, n *lab.Node) (string, error) {
	pids, err := sh(ctx, n, "cat $("+groupsOfOne+" | grep -v /read-ahead/ | sort) | sort -n | tr '\\n' ' '")
	if err != nil {
		return "", err
	}
	if pids == "" {
		return "", errors.New("nothing is in the service's cgroup")
	}
	maps, err := mapping(ctx, n)
	return pids + maps, err
}

// hungDaemon suspends the daemon until systemd's WatchdogSec is over and restarts it.
const hungDaemon = `was=$(systemctl show -P MainPID keeponed); kill -STOP $was
	for i in $(seq 50); do now=$(systemctl show -P MainPID keeponed); [ $now = 0 ] || [ $now = $was ] || exit 0; sleep 1; done; echo it hangs on; exit 1`

// livesThrough runs commands on the holder, each of which ends its daemon or guard. The service is
// not affected.
func (c *cluster) livesThrough(ctx context.Context, lines ...string) error {
	holder, epoch, err := c.holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	before, err := serviceIdentity(ctx, holder)
	if err != nil {
		return err
	}
	for _, line := range lines {
		if _, err := sh(ctx, holder, line); err != nil {
			return err
		}
		if err := c.awaitRunning(ctx, vmFormLimit); err != nil {
			return fmt.Errorf("after %s: %w", line, err)
		}
		after, err := serviceIdentity(ctx, holder)
		if err != nil || after != before {
			return errors.Join(err, fmt.Errorf("after %s: was %q, is %q", line, before, after))
		}
	}
	return await(ctx, vmStep, "the same grant", func() error { // its daemon has just started
		_, now, err := c.holder(ctx, holder)
		if err == nil && now != epoch {
			err = fmt.Errorf("epoch was %d, is %d", epoch, now)
		}
		return err
	})
}

// expectBack resets the node of a single-node cluster. The service returns with a new client and
// all records, although no other node removed the dead client's lock.
func (c *cluster) expectBack(ctx context.Context, bad func(context.Context, *lab.Node) error) error {
	n, epoch, err := c.holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	client := c.Client(ctx, c.address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), vmStep); err != nil {
		return err
	}
	if err := bad(ctx, n); err != nil {
		return err
	}
	if err := c.awaitRunning(ctx, vmFormLimit); err != nil {
		return err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), vmStep); err != nil {
		return err
	}
	client.Stop()
	_, now, err := c.holder(ctx, n)
	if err == nil && now <= epoch {
		err = fmt.Errorf("epoch %d after %d", now, epoch)
	}
	verdict, verifyErr := client.Verify(ctx)
	return errors.Join(err, verifyErr, nothingLost(verdict), confinedAtOnce(ctx, n))
}

// guardHangsAlone suspends the guard of the only node. The watchdog resets the node (I5).
func guardHangsAlone(ctx context.Context, c *cluster) error {
	n := c.Node(1)
	before, err := bootID(ctx, n)
	if err != nil {
		return err
	}
	if err := c.awaitWatchdog(ctx, n); err != nil {
		return err
	}
	return c.expectBack(ctx, func(ctx context.Context, n *lab.Node) error {
		return errors.Join(stopGuard(ctx, n), awaitReboot(ctx, n, before))
	})
}

// stopGuard suspends a guard permanently. systemd would restart it after ten seconds, before the
// watchdog fires.
func stopGuard(ctx context.Context, n *lab.Node) error {
	_, err := sh(ctx, n, "systemctl service-watchdogs no; kill -STOP $(systemctl show -P MainPID keepone-guard)")
	return err
}

// awaitWatchdog waits until a node's guard has armed its watchdog.
func (c *cluster) awaitWatchdog(ctx context.Context, n *lab.Node) error {
	return await(ctx, vmStep, "armed watchdog on "+n.Name, func() error {
		s, err := c.status(ctx, n)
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

// noShare cuts off the service's client while the same kernel writes to another image, which must
// not be affected.
func noShare(ctx context.Context, c *cluster) error {
	holder, _, err := c.holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	if err := c.CreateImage(ctx, "guest", 64); err != nil {
		return err
	}
	if _, err := sh(ctx, holder, "rbd --id keepone map rbd/guest"); err != nil {
		return err
	}
	text, err := mapping(ctx, holder)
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
	if _, err := sh(ctx, holder, fmt.Sprintf(write, devices["guest"])); err != nil {
		return fmt.Errorf("the other image can't be written to: %w", err)
	}
	// The service itself is cut off: it fails with the first write, and returns with a mapping of a
	// new client.
	client := c.Client(ctx, c.address)
	defer client.Stop()
	return await(ctx, vmTakeover, "service on a client that is not cut off", func() error {
		text, err := mapping(ctx, holder)
		if err != nil {
			return err
		}
		if strings.Contains(text, clients["one"]) || !strings.Contains(text, " one ") {
			return fmt.Errorf("mappings: %s", text)
		}
		_, _, err = c.holder(ctx, holder)
		return err
	})
}

// nothingLeft returns an error if a node still has a mapping, a mount or a process of the service.
func nothingLeft(ctx context.Context, n *lab.Node) error {
	left, err := sh(ctx, n, "ls /sys/bus/rbd/devices 2>/dev/null; grep "+kernelVolume+" /proc/mounts; cat $("+groupsOfOne+") </dev/null; true")
	if err == nil && left != "" {
		err = fmt.Errorf("%s still has %s", n.Name, left)
	}
	return err
}

// kernelStop stops the service: its kernel mapping, mount and cgroup are gone, and a start restores
// them.
func kernelStop(ctx context.Context, c *cluster) error {
	n := c.Node(1)
	client := c.Client(ctx, c.address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), vmStep); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, n, "service", "stop", service, "--yes"); err != nil {
		return err
	}
	if err := nothingLeft(ctx, n); err != nil {
		return err
	}
	events, err := c.history(ctx, n)
	if err != nil {
		return err
	}
	for _, e := range events {
		if e.Kind == "contained" {
			return fmt.Errorf("it did not vacate: %+v", e)
		}
	}
	if _, err := c.keepone(ctx, n, "service", "start", service, "--yes"); err != nil {
		return err
	}
	if err := c.awaitRunning(ctx, vmFormLimit); err != nil {
		return err
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	return errors.Join(err, nothingLost(verdict))
}
