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

// corosyncWithoutOther: only corosync loses a node without the service. That node is fenced, and
// the service stays.
func corosyncWithoutOther(ctx context.Context, m *pcmk.Managed) error {
	var lost *lab.Node
	if err := m.Rests(ctx, 2*time.Second, func(ctx context.Context, holder *lab.Node) error {
		lost = m.Last(holder)
		if err := lost.BlockTraffic(ctx, lab.CorosyncTraffic); err != nil {
			return err
		}
		return harness.Await(ctx, pcmk.Bound, lost.Name+" fenced", func() error {
			if lost.IsUp() {
				return errors.New("it is on")
			}
			return nil
		})
	}); err != nil {
		return err
	}
	return errors.Join(lost.Heal(ctx), lost.PowerOn(ctx), lost.StartPacemaker(ctx), m.AwaitPacemaker(ctx, harness.FormLimit), m.AwaitOnline(ctx, harness.FormLimit))
}

// raftWithoutHolder: the holder's keeponed loses its peers, its guard does not. The lease and the
// service continue, whatever Pacemaker does about a controller without a leader.
func raftWithoutHolder(ctx context.Context, m *pcmk.Managed) error {
	return m.Rests(ctx, 3*time.Second, func(ctx context.Context, n *lab.Node) error {
		if err := n.BlockTraffic(ctx, lab.RaftTraffic); err != nil {
			return err
		}
		return errors.Join(controllerFailed(ctx, m, n), harness.Pass(ctx, 6*time.Second), n.Heal(ctx), m.AwaitOnline(ctx, harness.FormLimit))
	})
}

// keeponeWithoutHolder: the holder loses all of keepone's traffic, and stays in corosync. Its volume is cut off, and
// Pacemaker first tries to restart the service there. That start must fail long before its timeout of three minutes.
func keeponeWithoutHolder(ctx context.Context, m *pcmk.Managed) error {
	o, err := m.Observe(ctx)
	if err != nil {
		return err
	}
	defer o.Client.Stop()
	holder := o.Before.Node
	return harness.InTurn(
		func() error { return harness.AwaitMark(ctx, holder, "pausable") },
		func() error {
			o.Client.CutOff()
			return errors.Join(holder.BlockTraffic(ctx, lab.HeartbeatTraffic), holder.BlockTraffic(ctx, lab.RaftTraffic))
		},
		func() error {
			return harness.Await(ctx, pcmk.Bound, "the service on another node", func() error {
				if at := inits(m); len(at) != 1 || at[0] == holder.Name {
					return fmt.Errorf("its container runs on %v", at)
				}
				return nil
			})
		},
		func() error { return errors.Join(holder.Heal(ctx), m.AwaitOnline(ctx, harness.FormLimit)) },
		func() error {
			_, err := m.MovedFrom(ctx, o)
			return errors.Join(err, pcmk.NothingShot(m.Cluster))
		},
	)
}

// differentMajorities: Raft continues without the holder, and corosync without one of the others.
// Pacemaker's majority orders a fence of that other node. Without it Raft would lose its majority,
// and the holder its lease. So no node is powered off, and the service stays.
func differentMajorities(ctx context.Context, m *pcmk.Managed) error {
	return m.Rests(ctx, 2*time.Second, func(ctx context.Context, holder *lab.Node) error {
		other := m.Last(holder)
		return errors.Join(
			holder.BlockTraffic(ctx, lab.RaftTraffic), other.BlockTraffic(ctx, lab.CorosyncTraffic),
			unclean(ctx, m, other), harness.Pass(ctx, 6*time.Second), pcmk.NothingShot(m.Cluster),
			holder.Heal(ctx), other.Heal(ctx), m.AwaitOnline(ctx, harness.FormLimit),
		)
	})
}
