package opennebula

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// rolledBackCloud returns the front-end's volume to the time before a host was lost. OpenNebula then believes that
// the virtual machines of that host still run there. They run elsewhere, and none may be started a second time.
func rolledBackCloud(ctx context.Context, c *harness.Cluster) error {
	o, err := cloud.AddCloud(ctx, c)
	if err != nil {
		return err
	}
	n, err := idle(ctx, o)
	if err != nil {
		return err
	}
	moved, err := o.VMsOn(ctx, n)
	if err != nil {
		return err
	}
	if _, err := o.Keepone(ctx, o.AnyUp(), "volume", "snapshot", harness.Service, "--name", "early"); err != nil {
		return err
	}
	if err := repaired(ctx, o, n); err != nil {
		return err
	}
	if err := errors.Join(n.PowerOn(ctx), o.AwaitOnline(ctx, harness.FormLimit)); err != nil {
		return err
	}
	if _, err := o.Keepone(ctx, o.AnyUp(), "volume", "rollback", harness.Service, "--to", "early", "--yes"); err != nil {
		return err
	}
	began := time.Now()
	if err := awaitRepair(ctx, o, "shutdown one-", moved); err != nil {
		return err
	}
	c.Printf("%5.1f s until each virtual machine that runs elsewhere is named", time.Since(began).Seconds())
	_, _ = o.Keepone(ctx, o.AnyUp(), "opennebula", "reconcile", harness.Service, "--apply", "--yes") // its exit code says that something is left
	for _, id := range moved {
		starts, err := o.VMStarts(id)
		if err != nil || slices.ContainsFunc(starts, func(s string) bool { return strings.Contains(s, "twice") }) {
			return errors.Join(err, fmt.Errorf("%w: virtual machine %d ran twice at the same time: %v", lab.ErrBroken, id, starts))
		}
	}
	return putRight(ctx, o, moved)
}

// awaitRepair waits until `keepone opennebula reconcile` shows a command for each virtual machine.
func awaitRepair(ctx context.Context, o *cloud.Cloud, command string, ids []int) error {
	return harness.Await(ctx, cloud.RestartLimit, "the list of virtual machines that run elsewhere", func() error {
		out, _ := o.Keepone(ctx, o.AnyUp(), "opennebula", "reconcile", harness.Service)
		for _, id := range ids {
			if want := fmt.Sprint(command, id); !strings.Contains(out, want) {
				return fmt.Errorf("it lacks %q: %s", want, out)
			}
		}
		return nil
	})
}

// putRight does what the findings say: it shuts the virtual machines down where they run. keepone then finds that all
// others are where OpenNebula has them, and enables its hosts again.
func putRight(ctx context.Context, o *cloud.Cloud, ids []int) error {
	for _, id := range ids {
		starts, err := o.VMStarts(id)
		if err != nil {
			return err
		}
		at := slices.IndexFunc(o.Lab.Nodes(), func(n *lab.Node) bool { return n.Name == starts[len(starts)-1] })
		if _, err := o.Lab.Nodes()[at].Exec(ctx, "virsh", "--connect", "qemu:///system", "shutdown", fmt.Sprint("one-", id)); err != nil {
			return err
		}
	}
	if err := harness.Await(ctx, cloud.RestartLimit, "enabled hosts", func() error {
		text, err := o.Oned(ctx, "one.hostpool.info")
		if err == nil && strings.Contains(text, "<STATE>4</STATE>") {
			err = errors.New("a host is still disabled")
		}
		return err
	}); err != nil {
		return err
	}
	for _, id := range ids {
		// OpenNebula refuses this until the agent of the host has noticed that the virtual machine is gone.
		err := harness.Await(ctx, cloud.RestartLimit, "a state that allows resume", func() error {
			_, err := o.Oned(ctx, "one.vm.action", "resume", id)
			return err
		})
		if err != nil {
			return err
		}
	}
	return errors.Join(o.AwaitVMs(ctx, ids, nil), o.RanOnce(ctx))
}
