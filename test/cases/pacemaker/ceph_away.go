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

// cephAwayStop: Ceph does not answer, and the service is stopped nevertheless when its holder is put in standby (I7).
// Without such an order it keeps its processes while it hangs in a write, because no node could start it (I10). No node
// is powered off, and no record is lost.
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
	before, err = m.Stand(ctx)
	if err != nil {
		return err
	}
	if err := withoutCeph(ctx, m, func() error { return harness.Pass(ctx, outlastsMonitors) }); err != nil {
		return fmt.Errorf("monitors: %w", err)
	}
	if err := m.StaysAt(ctx, before.Node, before.Epoch); err != nil {
		return err
	}
	if init, err := harness.ContainerInit(before.Node); err != nil || init != before.Init {
		return errors.Join(errors.New("the container was restarted during the stall"), err)
	}
	return written()
}

// outlastsMonitors is longer than the timeout of the probes, and than a few monitors after it.
const outlastsMonitors = 80 * time.Second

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
