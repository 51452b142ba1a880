package api

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// losses follows one VM through a crash, a power cut of the holder, a hang and a pulled plug.
func losses(ctx context.Context, s *cloud.Estate) error {
	holder, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return err
	}
	ids, err := s.Create(ctx, holder, "")
	if err != nil {
		return err
	}
	_, written, err := s.Writing(ctx)
	if err != nil {
		return err
	}
	return errors.Join(harness.InTurn(
		func() error { return errors.Join(s.Crash(ctx, holder, ids[0]), s.AwaitRestart(ctx, ids, nil)) },
		func() error {
			return s.AwaitOutput(ctx, "history", "crashed on "+holder.Name+", and keepone has restarted it")
		},
		func() error { return loseHost(ctx, s, ids, "power cut", harness.PowerCut) },
		func() error { return loseHost(ctx, s, ids, "hang", harness.Hang) },
		func() error { return loseHost(ctx, s, ids, "pulled plug", harness.CutWithBMC) },
		func() error { return s.AwaitPrinted(ctx, "status", "Nothing is wrong.") },
	), written())
}

// loseHost applies a fault to the host of some VMs, waits until they run elsewhere, and brings the host back.
func loseHost(ctx context.Context, s *cloud.Estate, ids []int, name string, fault func(context.Context, *lab.Node) error) error {
	starts, err := s.VMStarts(ids[0])
	if err != nil {
		return err
	}
	n := s.Named(starts[len(starts)-1])
	if err := s.AwaitAddressesKnown(ctx); err != nil {
		return err
	}
	s.ExpectLoss(ids)
	s.Away = []*lab.Node{n}
	began := time.Now()
	if err := fault(ctx, n); err != nil {
		return err
	}
	_, written, err := s.TimeBoot(ctx, ids[0], len(starts))
	if err != nil {
		return fmt.Errorf("%s of %s: %w", name, n.Name, err)
	}
	s.Printf("%s of %s: the VM writes again after %.1f s", name, n.Name, written.Sub(began).Seconds())
	return harness.InTurn(
		func() error { return errors.Join(s.AwaitRestart(ctx, ids, n), s.StartedOnce(ids, n)) },
		func() error { return errors.Join(n.BMC().Heal(ctx), s.AwaitBack(ctx, n)) },
	)
}
