package pacemaker

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// pausedWithoutDaemon pauses the service twice while keeponed is stopped on its holder. If no node has a leader, the service
// outlasts the pause. If the other nodes have one, it moves.
func pausedWithoutDaemon(ctx context.Context, m *pcmk.Managed) error {
	const severalMonitors = 50 * time.Second
	before, err := m.Stand(ctx)
	if err != nil {
		return err
	}
	holder := before.Node
	silence := func(n *lab.Node) error {
		return errors.Join(n.Stop(ctx, lab.Daemon), n.BlockTraffic(ctx, lab.HeartbeatTraffic))
	}
	repair := func(n *lab.Node) error { return errors.Join(n.Heal(ctx), n.Start(ctx, lab.Daemon)) }
	return harness.InTurn(
		func() error { return harness.AwaitMark(ctx, holder, "pausable") },
		func() error { return harness.Each(m.Nodes(), silence) },
		func() error { return harness.AwaitMark(ctx, holder, "paused") },
		func() error { return harness.Pass(ctx, severalMonitors) },
		func() error { return harness.Each(m.Nodes(), repair) },
		func() error { return m.AwaitManaged(ctx, pcmk.Bound) },
		func() error { return harness.SameInit(holder, before.Init) },

		func() error { return m.AwaitCandidates(ctx, pcmk.Bound) },
		func() error { return silence(holder) },
		func() error {
			_, err := m.AwaitHolder(ctx, pcmk.Bound, holder)
			return err
		},
		func() error { return pcmk.NothingShot(m.Cluster) },
	)
}
