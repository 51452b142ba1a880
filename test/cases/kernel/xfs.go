package kernel

import (
	"context"
	"errors"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

var vmOneXFS = &lab.Group{Name: "vm-one-xfs", Nodes: 1, Limit: machines.GroupLimit, Form: func(ctx context.Context, t *lab.T) (any, error) {
	return machines.FormEdited(ctx, t, harness.WithFS("xfs"))
}, Begin: machines.Begin}

// xfsOnKernel grows a volume with XFS on a kernel mapping, backs it up, and rolls it back to a
// snapshot, while clients write.
func xfsOnKernel(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	if err := growOnline(ctx, c, n, "768M", 768*harness.MiB); err != nil {
		return err
	}
	states, err := c.SnapshotBetween(ctx)
	if err != nil {
		return err
	}
	for _, flag := range []string{"--init", "--full=false"} { // the second one has only the changes
		out, err := c.Keepone(ctx, n, "volume", "backup", harness.Service, "--to", "/var/backups/one", flag)
		c.Logf("%s", out)
		if err != nil {
			return err
		}
	}
	saved, err := c.RollBack(ctx, n, "x")
	if err := errors.Join(err, states.Present(ctx, false)); err != nil {
		return err
	}
	return states.SavedOnce(ctx, c, saved)
}
