package api

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// losses has a crash, a power cut of the holder, a hang and a pulled plug. The VM of the first two is a suspect after the hang.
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
		func() error { return loseHost(ctx, s, holder, ids, "power cut", harness.PowerCut) },
		func() error { return bringBack(ctx, s, holder) },
		func() error { return hangAndUnplug(ctx, s, ids[0]) },
		func() error { return s.AwaitPrinted(ctx, "status", "Nothing is wrong.") },
	), written())
}

// hangAndUnplug lets the new host of a VM hang. When that host is back, it loses its plug.
func hangAndUnplug(ctx context.Context, s *cloud.Estate, restarted int) error {
	starts, err := s.VMStarts(restarted)
	if err != nil {
		return err
	}
	n := s.Named(starts[len(starts)-1])
	loseWithNewVM := func(name string, fault func(context.Context, *lab.Node) error) error {
		ids, err := s.Create(ctx, n, "")
		if err != nil {
			return err
		}
		return loseHost(ctx, s, n, ids, name, fault)
	}
	s.ExpectLoss([]int{restarted})
	return harness.InTurn(
		func() error { return loseWithNewVM("hang", harness.Hang) },
		func() error { return s.ExpectStarts(restarted, starts...) },
		func() error { return startSuspect(ctx, s, restarted, n) },
		func() error { return bringBack(ctx, s, n) },
		func() error { return loseWithNewVM("pulled plug", harness.CutWithBMC) },
		func() error { return bringBack(ctx, s, n) },
	)
}

// startSuspect follows the advice for a VM whose host has hung soon after its restart.
func startSuspect(ctx context.Context, s *cloud.Estate, id int, lost *lab.Node) error {
	up, start := s.AnyUp(lost), fmt.Sprint("vm start ", id)
	return harness.InTurn(
		func() error { return s.AwaitOutput(ctx, "status", "may be the cause", "keepone "+start) },
		func() error {
			return s.AwaitPrinted(ctx, fmt.Sprint("vm show ", id), "may be the cause", "after the loss of")
		},
		func() error {
			return s.AwaitPrinted(ctx, start, "was not started", "gets no other node while one is missing")
		},
		func() error { return s.Says(ctx, up, strings.Fields(start+" --host "+up.Name), "runs on "+up.Name) },
		func() error { return errors.Join(s.AwaitRestart(ctx, []int{id}, lost), s.StartedOnce([]int{id}, lost)) },
	)
}

// loseHost applies a fault to the host of some VMs, and waits until they run elsewhere.
func loseHost(ctx context.Context, s *cloud.Estate, n *lab.Node, ids []int, name string, fault func(context.Context, *lab.Node) error) error {
	starts, err := s.VMStarts(ids[0])
	if err != nil {
		return err
	}
	if err := errors.Join(s.AwaitAddressesKnown(ctx), s.AwaitInspected(ctx)); err != nil {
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
	return errors.Join(s.AwaitRestart(ctx, ids, n), s.StartedOnce(ids, n))
}

func bringBack(ctx context.Context, s *cloud.Estate, n *lab.Node) error {
	return errors.Join(n.BMC().Heal(ctx), s.AwaitBack(ctx, n))
}
