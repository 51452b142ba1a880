// Package failover tests leases, failovers and the old holder, without Pacemaker (I1 to I8).
package failover

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		{
			Name: "ack", Limit: ackLimit, Takes: time.Minute, Needs: harness.Needs,
			Run: func(ctx context.Context, t *lab.T) error {
				a := &ackCase{Cluster: harness.Planned(t.Lab), services: []ackService{
					{name: harness.Service, fs: "ext4"}, {name: "two", fs: "xfs"}, {name: ackCompared, fs: "ext4"}, {name: "four", fs: "xfs"},
				}}
				err := a.run(ctx)
				return errors.Join(err, t.Summarize(a.summary()))
			},
		},
		harness.Setup{}.Case("quorum-lost-and-back", quorumLost),
		harness.Setup{}.Case("i5/lease-end-contained", leaseEnd),
		harness.Setup{}.Case("i5/guard-killed", guardKilled),
		harness.Setup{}.Case("old-holder/paused", clientsFindTheNewHolder(harness.Hang)),
		harness.Setup{}.Case("old-holder/port-opens-late", clientsFindTheNewHolder(func(ctx context.Context, n *lab.Node) error {
			return errors.Join(n.Pause(ctx), n.Isolate(ctx, lab.AllLinks, lab.BothWays))
		})),
		harness.Setup{}.Case("i5/pause-continues", pauseContinues),
		machines.Setup{Group: machines.Three}.Case("vm/pause", pauseOnMachines),
		harness.Setup{Spread: true}.Case("shutdown-all", shutdownOfAll),
		harness.Setup{Spread: true}.Case("shutdown-leader-first", shutdownWithLeaderFirst),
		harness.Setup{}.Case("i6/paused-before-map", func(ctx context.Context, c *harness.Cluster) error { return pausedStarter(ctx, c, "record.json") }),
		harness.Setup{}.Case("i6/lost-between-map-and-commit", func(ctx context.Context, c *harness.Cluster) error { return pausedStarter(ctx, c, "mapper.json") }),
		harness.Setup{}.Case("i7/stop-paused-starter", stopPausedStarter),
		harness.Setup{}.Case("leader-is-holder", func(ctx context.Context, c *harness.Cluster) error {
			if _, err := harness.LoseLeadingHolder(ctx, c); err != nil {
				return err
			}
			return nil
		}),
		harness.Setup{}.Case("i6/stopped-holder", stoppedHolder),
		harness.Setup{Edit: harness.IPv6Only}.Case("ipv6/failover", ipv6Failover),
	}
}
