package pcmk

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// Recover repairs every node and BMC for the next run.
func (m *Managed) Recover(ctx context.Context) error {
	for _, n := range m.Nodes() {
		if err := errors.Join(n.BMC().Heal(ctx), n.Heal(ctx), n.PowerOn(ctx)); err != nil {
			return err
		}
		if n.PID(ctx, lab.Corosync) != 0 {
			continue
		}
		if err := n.StartPacemaker(ctx); err != nil {
			return err
		}
	}
	return m.AwaitReady(ctx)
}

// AwaitReady waits until every other node could take the service, and Pacemaker has nothing to do.
func (m *Managed) AwaitReady(ctx context.Context) error {
	if err := errors.Join(m.AwaitOnline(ctx, harness.FormLimit), m.AwaitPacemaker(ctx, harness.FormLimit)); err != nil {
		return err
	}
	if err := errors.Join(m.AwaitManaged(ctx, harness.FormLimit), m.AwaitCandidates(ctx, harness.FormLimit), m.AwaitSettled(ctx)); err != nil {
		return err
	}
	_, err := m.AnyUp().Exec(ctx, "crm_resource", "--wait", "--timeout", "30s")
	return err
}

// repair starts everything that a case stopped, and clears failures.
func (m *Managed) repair(ctx context.Context) error {
	var errs []error
	for _, n := range m.Nodes() {
		errs = append(errs, harness.RepairNode(ctx, n, true))
	}
	if err := errors.Join(append(errs, m.AwaitPacemaker(ctx, harness.FormLimit), m.AwaitOnline(ctx, harness.FormLimit))...); err != nil {
		return err
	}
	if err := m.CRM(ctx, m.AnyUp(), "crm_resource", "--cleanup"); err != nil {
		return err
	}
	if _, err := m.Keepone(ctx, m.AnyUp(), "service", "start", harness.Service, "--no-wait"); err != nil {
		return err
	}
	if err := m.AwaitManaged(ctx, Bound); err != nil {
		return err
	}
	for _, n := range m.Nodes() { // a case counts only its own power-offs
		n.BMC().ForgetOffOrders()
	}
	return harness.Await(ctx, harness.FormLimit, "every other node ready to take over", func() error {
		now, err := m.Status(ctx, m.AnyUp())
		if err == nil && (len(now.Services) != 1 || len(now.Services[0].Next) < len(m.Nodes())-1) {
			err = fmt.Errorf("only some are: %+v", now.Services)
		}
		return err
	})
}
