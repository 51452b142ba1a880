package cases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// These lose the node that has everything: the front-end, a monitor, an OSD and VMs. Ceph has its default timing. The VMs are
// processes, because two cores can't emulate twenty machines.
func init() {
	converged := lab.Options{CephSpread: true, CephTiming: lab.CephDefaults, SlowBoot: true}
	for _, b := range []benchCase{
		{
			name: "guests-worst", mark: mark{Median: 15, Max: 30}, system: &system{mariaDB: true, fast: true}, edit: probesByDefault,
			run: worstLoss, views: []view{{name: "guests-worst-front-end", phase: "front-end"}, {name: "guests-worst-first", phase: "first"}},
			note: "until the last of 20 VMs runs",
		},
		{
			name: "converged-hang", mark: mark{Median: 20, Max: 20}, run: lose(hang), stock: stockLose(hang),
			note: "the holder hangs with its monitor and OSD, and has no VMs",
		},
		{
			name: "converged-hang-guests", mark: mark{Median: 20, Max: 20}, edit: limitsByDefault, run: hangWithGuests,
			note: "as converged-hang, but the holder has a VM, which starts elsewhere after guests_after",
		},
	} {
		b.unit = "s"
		b.nodes = 3
		b.opts = converged
		benches = append(benches, b)
	}
}

const (
	worstGuests = 20
	// slowStart makes the start of a VM that is only a process take as long as that of qemu through OpenNebula's drivers.
	slowStart = "COPY = 2.5s"
)

// guestsOnHolder starts VMs on the holder of a cloud that is at rest. Each has the lock of a disk in Ceph.
func guestsOnHolder(ctx context.Context, c *cluster, count int, template string) (holder *lab.Node, ids []int, clients []string, err error) {
	if c.estate == nil {
		if c.estate, err = addEstate(ctx, c, false, "kvm"); err != nil {
			return nil, nil, nil, err
		}
	}
	s := c.estate
	if err := s.awaitBack(ctx, s.Node(1)); err != nil {
		return nil, nil, nil, err
	}
	if holder, _, err = c.holder(ctx, c.anyUp()); err != nil {
		return nil, nil, nil, err
	}
	if ids, err = s.create(ctx, holder, slices.Repeat([]string{template}, count)...); err != nil {
		return nil, nil, nil, err
	}
	if clients, err = c.HoldGuestDisks(ctx, holder, ids); err != nil {
		return nil, nil, nil, err
	}
	return holder, ids, clients, errors.Join(s.awaitAddressesKnown(ctx), c.awaitSettled(ctx))
}

// worstLoss returns the time until the last VM runs on another node.
func worstLoss(ctx context.Context, c *cluster) (sample, error) {
	n, ids, clients, err := guestsOnHolder(ctx, c, worstGuests, slowStart)
	if err != nil {
		return sample{}, err
	}
	s := c.estate
	if err := s.useRealProlog(ctx); err != nil {
		return sample{}, err
	}
	began := time.Now()
	responded, err := doAndAwait(ctx, c.address, time.Minute, n, powerCut)
	if err != nil {
		return sample{}, err
	}
	first, last, err := s.timeSecondStarts(ctx, ids)
	if err != nil {
		return sample{}, err
	}
	result := sample{Value: last.Sub(began).Seconds(), Phases: map[string]float64{
		"front-end": responded.Sub(began).Seconds(), "first": first.Sub(began).Seconds(),
	}}
	return result, s.finishRun(ctx, n, ids, clients)
}

// hangWithGuests returns the time until the front-end responds. It fails if the holder is powered off before guests_after.
func hangWithGuests(ctx context.Context, c *cluster) (sample, error) {
	n, ids, clients, err := guestsOnHolder(ctx, c, 1, "")
	if err != nil {
		return sample{}, err
	}
	began := time.Now()
	responded, err := doAndAwait(ctx, c.address, defaultGuestsAfter, n, hang)
	if err != nil {
		return sample{}, err
	}
	if err := staysOn(ctx, n, defaultGuestsAfter-time.Second-time.Since(began)); err != nil {
		return sample{}, err
	}
	_, runs, err := c.estate.timeSecondStarts(ctx, ids)
	if err != nil {
		return sample{}, err
	}
	result := sample{Value: responded.Sub(began).Seconds(), Phases: map[string]float64{"vm": runs.Sub(began).Seconds()}}
	return result, c.estate.finishRun(ctx, n, ids, clients)
}

// staysOn returns an error if a node is powered off within some time.
func staysOn(ctx context.Context, n *lab.Node, long time.Duration) error {
	if err := pass(ctx, long); err != nil {
		return err
	}
	if !n.IsUp() {
		return fmt.Errorf("%w: %s has a VM, and was powered off within %v", lab.ErrBroken, n.Name, long)
	}
	return nil
}

// timeSecondStarts returns when the first and the last of some VMs were started for the second time.
func (s *estate) timeSecondStarts(ctx context.Context, ids []int) (first, last time.Time, err error) {
	began := time.Now()
	for left := slices.Clone(ids); len(left) > 0; {
		if time.Since(began) > restartLimit {
			return first, last, fmt.Errorf("the virtual machines %v were not started again within %v", left, restartLimit)
		}
		if err := pass(ctx, 20*time.Millisecond); err != nil {
			return first, last, err
		}
		left = slices.DeleteFunc(left, func(id int) bool {
			starts, _ := s.GuestStarts(id) // an error shows as a start that is missing
			return len(starts) > 1
		})
		last = time.Now()
		if first.IsZero() && len(left) < len(ids) {
			first = last
		}
	}
	return first, last, nil
}

// finishRun checks that the VMs of a lost node were started once and that their old clients are cut off. Then it deletes them.
func (s *estate) finishRun(ctx context.Context, lost *lab.Node, ids []int, clients []string) error {
	if err := errors.Join(s.awaitRestart(ctx, ids, lost), s.startedOnce(ids, lost), s.expectBlocklisted(ctx, clients)); err != nil {
		return err
	}
	for _, id := range ids {
		if _, err := s.oned(ctx, "one.vm.action", "terminate-hard", id); err != nil {
			return err
		}
	}
	s.all = nil
	return await(ctx, restartLimit, "the deletion of the virtual machines", func() error {
		left, err := s.guests(ctx)
		if slices.ContainsFunc(left, func(g guest) bool { return slices.Contains(ids, g.ID) }) {
			return fmt.Errorf("%d are left", len(left))
		}
		return err
	})
}

func (s *estate) expectBlocklisted(ctx context.Context, clients []string) error {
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
