package cloud

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// TimeBoot returns when a virtual machine had more starts than before, and when it had written after that.
func (s *Estate) TimeBoot(ctx context.Context, id, before int) (runs, written time.Time, err error) {
	const often = 20 * time.Millisecond
	for began := time.Now(); err == nil && written.IsZero(); err = harness.Pass(ctx, often) {
		starts, _ := s.VMStarts(id) // there is no file before its first start
		switch lives := s.VMLives(id); {
		case runs.IsZero() && len(starts) > before:
			runs = time.Now()
		case !runs.IsZero() && len(lives) > s.EndedLives[id] && lives[len(lives)-1].Wrote > 0:
			written = time.Now()
		case time.Since(began) > DefaultGuestsAfter+BootLimit:
			return runs, written, fmt.Errorf("the virtual machine was started on %v, and has booted as %+v", starts, lives)
		}
	}
	return runs, written, err
}

// VMsOnHolder starts VMs on the holder of a cloud that is at rest. Each has the lock of a disk in Ceph.
func VMsOnHolder(ctx context.Context, c *harness.Cluster, count int, template string) (holder *lab.Node, ids []int, clients []string, err error) {
	s, err := EstateOf(ctx, c)
	if err != nil {
		return nil, nil, nil, err
	}
	if err := s.AwaitBack(ctx, s.Node(1)); err != nil {
		return nil, nil, nil, err
	}
	if holder, _, err = c.Holder(ctx, c.AnyUp()); err != nil {
		return nil, nil, nil, err
	}
	if ids, err = s.Create(ctx, holder, slices.Repeat([]string{template}, count)...); err != nil {
		return nil, nil, nil, err
	}
	if clients, err = c.HoldVMDisks(ctx, holder, ids); err != nil {
		return nil, nil, nil, err
	}
	return holder, ids, clients, errors.Join(s.AwaitAddressesKnown(ctx), c.AwaitSettled(ctx))
}

// HangWithVMs returns the time until the front-end responds. It fails if the holder is powered off before guests_after.
func HangWithVMs(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	n, ids, clients, err := VMsOnHolder(ctx, c, 1, "")
	if err != nil {
		return harness.Sample{}, err
	}
	began := time.Now()
	responded, err := harness.DoAndAwait(ctx, c.Address, DefaultGuestsAfter, n, harness.Hang)
	if err != nil {
		return harness.Sample{}, err
	}
	if err := staysOn(ctx, n, DefaultGuestsAfter-time.Second-time.Since(began)); err != nil {
		return harness.Sample{}, err
	}
	s, err := EstateOf(ctx, c)
	if err != nil {
		return harness.Sample{}, err
	}
	_, runs, err := s.TimeSecondStarts(ctx, ids)
	if err != nil {
		return harness.Sample{}, err
	}
	result := harness.Sample{Value: responded.Sub(began).Seconds(), Phases: map[string]float64{"vm": runs.Sub(began).Seconds()}}
	return result, s.FinishRun(ctx, n, ids, clients)
}

// staysOn returns an error if a node is powered off within some time.
func staysOn(ctx context.Context, n *lab.Node, long time.Duration) error {
	if err := harness.Pass(ctx, long); err != nil {
		return err
	}
	if !n.IsUp() {
		return fmt.Errorf("%w: %s has a VM, and was powered off within %v", lab.ErrBroken, n.Name, long)
	}
	return nil
}

// TimeSecondStarts returns when the first and the last of some VMs were started for the second time.
func (s *Estate) TimeSecondStarts(ctx context.Context, ids []int) (first, last time.Time, err error) {
	return s.TimeSecondStartsWithin(ctx, ids, RestartLimit)
}

// TimeSecondStartsWithin is TimeSecondStarts with another timeout.
func (s *Estate) TimeSecondStartsWithin(ctx context.Context, ids []int, bound time.Duration) (first, last time.Time, err error) {
	began := time.Now()
	for left := slices.Clone(ids); len(left) > 0; {
		if time.Since(began) > bound {
			return first, last, fmt.Errorf("the virtual machines %v were not started again within %v", left, bound)
		}
		if err := harness.Pass(ctx, 20*time.Millisecond); err != nil {
			return first, last, err
		}
		left = slices.DeleteFunc(left, func(id int) bool {
			starts, _ := s.VMStarts(id) // an error shows as a start that is missing
			return len(starts) > 1
		})
		last = time.Now()
		if first.IsZero() && len(left) < len(ids) {
			first = last
		}
	}
	return first, last, nil
}

// FinishRun checks that the VMs of a lost node were started once and that their old clients are cut off. Then it deletes them.
func (s *Estate) FinishRun(ctx context.Context, lost *lab.Node, ids []int, clients []string) error {
	if err := errors.Join(s.AwaitRestart(ctx, ids, lost), s.StartedOnce(ids, lost), s.expectBlocklisted(ctx, clients)); err != nil {
		return err
	}
	for _, id := range ids {
		if _, err := s.Oned(ctx, "one.vm.action", "terminate-hard", id); err != nil {
			return err
		}
	}
	s.All = nil
	return harness.Await(ctx, RestartLimit, "the deletion of the virtual machines", func() error {
		left, err := s.VMs(ctx)
		if slices.ContainsFunc(left, func(g VM) bool { return slices.Contains(ids, g.ID) }) {
			return fmt.Errorf("%d are left", len(left))
		}
		return err
	})
}

func (s *Estate) expectBlocklisted(ctx context.Context, clients []string) error {
	if len(clients) == 0 {
		return nil
	}
	listed, err := s.Ceph(ctx, "osd", "blocklist", "ls")
	for _, client := range clients {
		if err == nil && !strings.Contains(listed, client+" ") {
			return fmt.Errorf("the client %s of a lost VM is not on Ceph's blocklist:\n%s", client, listed)
		}
	}
	return err
}
