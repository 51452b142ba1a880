package pacemaker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// cephAwayStop: Ceph does not answer, and the service is stopped nevertheless (I7). First its
// holder is put in standby while the container needs nothing from its volume. Then Pacemaker's
// monitors find the service hanging in a write. No node is powered off. When Ceph answers again,
// the service returns with all records.
func cephAwayStop(ctx context.Context, m *pcmk.Managed) error {
	before, err := m.Stand(ctx)
	if err != nil {
		return err
	}
	standby := func(how string) error {
		return m.CRM(ctx, m.AnyUp(before.Node), "crm_standby", "--node", before.Node.Name, "--update", how)
	}
	if err := withoutCeph(ctx, m, func() error {
		return errors.Join(standby("on"), m.AwaitCRM(ctx, stopsWithoutCeph, "all stopped on "+before.Node.Name, func(v lab.CRMView) error {
			if left := v.Running(before.Node.Name); left > 0 {
				return fmt.Errorf("%d resources run there", left)
			}
			return pcmk.NothingShot(m.Cluster)
		}))
	}); err != nil {
		return fmt.Errorf("standby: %w", err)
	}
	if err := standby("off"); err != nil {
		return err
	}
	client, written, err := m.Writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	if err := withoutCeph(ctx, m, func() error {
		return harness.Await(ctx, 2*stopsWithoutCeph, "the service stopped", func() error { // a volume may hang for a minute before it counts as failed
			if at := m.Twins(); len(at) > 0 {
				return fmt.Errorf("it runs on %v", at)
			}
			return pcmk.NothingShot(m.Cluster)
		})
	}); err != nil {
		return fmt.Errorf("monitors: %w", err)
	}
	return written()
}

// stopsWithoutCeph allows for a monitor that waits for the volume, and each limit of a stop.
const stopsWithoutCeph = time.Minute

// withoutCeph does something while Ceph does not answer, and expects the service back when it does.
func withoutCeph(ctx context.Context, m *pcmk.Managed, do func() error) error {
	if err := errors.Join(m.StopCeph(), harness.Pass(ctx, time.Second)); err != nil {
		return err
	}
	began := time.Now()
	err := do()
	m.Logf("done without Ceph after %s", time.Since(began))
	if err := errors.Join(err, m.ContinueCeph()); err != nil {
		return err
	}
	if err := m.AwaitManaged(ctx, time.Minute); err != nil {
		return err
	}
	_, err = m.Stand(ctx)
	return errors.Join(err, pcmk.NothingShot(m.Cluster))
}
