package harness

import (
	"context"
	"errors"

	"github.com/keepone-ha/keepone/test/lab"
)

// Ceph's default ratios, and the lowest ones, at which its OSD counts as full.
var fullRatios = map[bool][3]string{false: {"0.95", "0.90", "0.85"}, true: {"0.00003", "0.00002", "0.00001"}}

// SetFull makes the pool refuse writes, or accept them again.
func (c *Cluster) SetFull(ctx context.Context, full bool) error {
	var errs []error
	for i, ratio := range []string{"set-full-ratio", "set-backfillfull-ratio", "set-nearfull-ratio"} {
		_, err := c.Ceph(ctx, "osd", ratio, fullRatios[full][i])
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func Hang(ctx context.Context, n *lab.Node) error { return n.Pause(ctx) }

func CutWithBMC(ctx context.Context, n *lab.Node) error {
	n.BMC().StopAnswering()
	return n.PowerCut(ctx)
}

func PowerCut(ctx context.Context, n *lab.Node) error { return n.PowerCut(ctx) }

func LoseLinks(ctx context.Context, n *lab.Node) error {
	return n.Isolate(ctx, lab.AllLinks, lab.BothWays)
}
