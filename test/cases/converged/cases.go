// Package converged loses nodes that also run a Ceph monitor and an OSD.
package converged

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	return []lab.Case{
		backfillCase(),
		harness.Setup{Spread: true, Timing: lab.CephDefaults}.Case("converged/nodes-lost", nodesLost),
		harness.Setup{Spread: true, Timing: lab.CephDefaults, Edit: harness.LimitsByDefault}.Case("converged/no-right", noRight),
		harness.Setup{Spread: true, Timing: lab.CephDefaults, Edit: harness.LimitsByDefault}.Case("converged/settings-return", settingsReturn),
		harness.Setup{Spread: true, Timing: lab.CephDefaults, Edit: harness.LimitsByDefault}.Case("converged/hang", hangWithoutVMs),
		harness.Setup{Spread: true, Timing: lab.CephDefaults, Edit: harness.WithDefaults}.Case("converged/all-osds-down", allOSDsDown),
		harness.Setup{Spread: true, Timing: lab.CephDefaults, Edit: harness.LimitsByDefault, Takes: time.Minute}.Case("converged/hang-with-guests", func(ctx context.Context, c *harness.Cluster) error {
			_, err := cloud.HangWithVMs(ctx, c)
			return err
		}),
	}
}
