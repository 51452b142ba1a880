package kernel

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// Maintenance of a healthy cluster.

// rebootInTurn drains, reboots and undrains the holder, and then the next holder, so that the quorum needs the first
// one. The service is interrupted only for the moves.
func rebootInTurn(ctx context.Context, c *harness.Cluster) error {
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	for range 2 {
		n, _, err := c.Holder(ctx, c.AnyUp())
		if err != nil {
			return err
		}
		other := c.AnyUp(n)
		if _, err := c.Keepone(ctx, other, "drain", n.Name, "--yes"); err != nil {
			return err
		}
		before, err := bootID(ctx, n)
		if err != nil {
			return err
		}
		if _, err := harness.Sh(ctx, n, "systemd-run --quiet --on-active=1 --timer-property=AccuracySec=100ms systemctl reboot"); err != nil {
			return err
		}
		if err := awaitReboot(ctx, n, before); err != nil {
			return err
		}
		if _, err := c.Keepone(ctx, other, "undrain", n.Name, "--yes"); err != nil {
			return err
		}
		if err := errors.Join(c.AwaitOnline(ctx, machines.FormLimit), c.AwaitCandidates(ctx, machines.FormLimit)); err != nil {
			return fmt.Errorf("after %s came back: %w", n.Name, err)
		}
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	if err != nil {
		return err
	}
	return errors.Join(harness.NothingLost(verdict), c.NeverFenced(ctx, c.Node(1)))
}

// bootID returns the kernel's boot ID.
func bootID(ctx context.Context, n *lab.Node) (string, error) {
	return harness.Sh(ctx, n, "cat /proc/sys/kernel/random/boot_id")
}

// awaitReboot waits until the node has another boot ID and runs programs.
func awaitReboot(ctx context.Context, n *lab.Node, before string) error {
	return harness.Await(ctx, machines.TakeoverLimit, n.Name+" rebooted", func() error {
		now, err := bootID(ctx, n)
		if err == nil && now == before {
			err = errors.New("it has not rebooted")
		}
		return err
	})
}

// upgradeInTurn installs a newer package on one node after the other. The holder's container is not
// interrupted. After the upgrade is finalised, the older package is refused.
func upgradeInTurn(ctx context.Context, c *harness.Cluster) error {
	older, newer, err := packages(c.BinDir)
	if err != nil {
		return err
	}
	holder, _, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	before, err := serviceIdentity(ctx, holder)
	if err != nil {
		return err
	}
	if err := harness.Each(c.Nodes(), func(n *lab.Node) error { return harness.Put(ctx, n, "/root/newer.deb", newer) }); err != nil {
		return err
	}
	for _, n := range c.Nodes() {
		if _, err := harness.ShWithin(ctx, n, machines.InstallLimit, "dpkg -i /root/newer.deb && systemctl restart keepone-guard keeponed"); err != nil {
			return err
		}
		if err := errors.Join(c.AwaitOnline(ctx, machines.FormLimit), c.AwaitRunning(ctx, machines.FormLimit)); err != nil {
			return fmt.Errorf("after the upgrade of %s: %w", n.Name, err)
		}
	}
	after, err := serviceIdentity(ctx, holder)
	if err != nil || after != before {
		return errors.Join(err, fmt.Errorf("the service's processes and mapping were %q, are %q", before, after))
	}
	if _, err := c.Keepone(ctx, holder, "upgrade", "finalize", "--yes"); err != nil {
		return err
	}
	if err := neverBack(ctx, holder, older); err != nil {
		return err
	}
	// The doctor reports nodes with another version. It may not know the version of a guard that
	// was just restarted.
	if err := machines.SetClocks(ctx, c); err != nil {
		return err
	}
	return harness.Await(ctx, machines.StepLimit, "doctor finds all well", func() error { return examined(ctx, c, holder) })
}

// neverBack tries to install the node's original package over a newer one that was finalised.
func neverBack(ctx context.Context, n *lab.Node, older string) error {
	if err := harness.Put(ctx, n, "/root/older.deb", older); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, "dpkg -i /root/older.deb 2>&1 | grep 'has finalized an upgrade' && systemctl is-active keeponed"); err != nil {
		return fmt.Errorf("an older package is not refused: %w", err)
	}
	return nil
}

// packages returns the version in the guests' image, and a later one.
func packages(dir string) (older, newer string, err error) {
	all, _ := filepath.Glob(filepath.Join(dir, "keepone_*.deb"))
	if len(all) != 2 {
		return "", "", fmt.Errorf("%d packages are in %s, not two: make test-vm makes them", len(all), dir)
	}
	slices.SortFunc(all, func(a, b string) int { return len(a) - len(b) }) // the later version has one more part
	texts := make([]string, 0, len(all))
	for _, path := range all {
		text, err := os.ReadFile(path)
		if err != nil {
			return "", "", fmt.Errorf("read package: %w", err)
		}
		texts = append(texts, string(text))
	}
	return texts[0], texts[1], nil
}
