package kernel

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
)

// underPacemaker hands the running service to Pacemaker, with Debian's packages and units, by the
// steps in docs/how-to/pacemaker.md. Then the holder loses its power. Another node takes the service, and
// the lost node returns without taking it.
func underPacemaker(ctx context.Context, c *harness.Cluster) error {
	m := &pcmk.Managed{Cluster: c, Style: pcmk.StylePromotable}
	if err := startStack(ctx, m); err != nil {
		return err
	}
	if err := m.Maintained(ctx, "pacemaker", func() error {
		if err := m.LoadSetup(ctx); err != nil {
			return err
		}
		return m.Agree(ctx, machines.FormLimit)
	}); err != nil {
		return fmt.Errorf("hand over to Pacemaker: %w", err)
	}
	if err := errors.Join(m.Agree(ctx, machines.FormLimit), m.AwaitCandidates(ctx, machines.FormLimit), pcmk.NothingShot(m.Cluster)); err != nil {
		return err
	}
	// A lost node that boots at once would slow down the failover on an emulating host, so this
	// case powers it on later.
	action := func(change ...string) error {
		return m.CRM(ctx, m.AnyUp(), append([]string{"crm_attribute", "--name", "stonith-action"}, change...)...)
	}
	if err := action("--update", "off"); err != nil {
		return err
	}
	t, err := machines.FailOverMachine(ctx, m.Cluster, harness.PowerCut)
	if err != nil {
		return err
	}
	if err := action("--delete"); err != nil {
		return err
	}
	if err := errors.Join(harness.NothingLost(t.Verdict), harness.Named(t, "bmc-off"), t.From.PowerOn(ctx), machines.StartUnits(ctx, t.From)); err != nil {
		return err
	}
	if err := errors.Join(m.AwaitPacemaker(ctx, machines.FormLimit), m.AwaitCandidates(ctx, machines.FormLimit), m.Agree(ctx, machines.StepLimit)); err != nil {
		return fmt.Errorf("%s comes back: %w", t.From.Name, err)
	}
	if now, _, err := m.Holder(ctx, t.To); err != nil || now != t.To {
		return errors.Join(err, fmt.Errorf("the service went from %s to %v as %s came back", t.To.Name, now, t.From.Name))
	}
	return harness.Await(ctx, machines.StepLimit, "a setup without differences", func() error {
		_, err := m.Keepone(ctx, t.To, "pacemaker", "setup", "--style", m.Style, "--check")
		return err
	})
}

// startStack configures corosync as keepone proposes, and starts both daemons on one node after the
// other: three emulated machines that form a membership at once would be too slow for anything
// else.
func startStack(ctx context.Context, m *pcmk.Managed) error {
	conf, err := pcmk.CorosyncConf(ctx, m.Cluster)
	if err != nil {
		return err
	}
	key := make([]byte, 256)
	_, _ = rand.Read(key) // never fails (crypto/rand)
	for _, n := range m.Nodes() {
		if err := errors.Join(harness.Put(ctx, n, "/etc/corosync/corosync.conf", conf), harness.Put(ctx, n, "/etc/corosync/authkey", string(key)), machines.StartUnits(ctx, n)); err != nil {
			return err
		}
	}
	return m.AwaitPacemaker(ctx, machines.FormLimit)
}
