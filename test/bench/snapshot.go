package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// withoutKeepone is the phase of a run in which an operator would do the same without keepone.
const withoutKeepone = "by hand"

func init() {
	benches = append(
		benches,
		benchCase{
			name: "volume-freeze", unit: "s", nodes: 3, mark: mark{Median: 0.1, Max: 0.2}, run: measureFreeze,
			note:  "how long writes wait for a snapshot; by hand: fsfreeze, rbd snap create",
			views: []view{{name: "volume-freeze-by-hand", phase: withoutKeepone}},
		},
		benchCase{
			name: "volume-rollback", unit: "s", nodes: 3, mark: mark{Median: 15, Max: 15}, run: measureRollback,
			note:  "from the command to the front-end's answer; by hand: stop, rbd snap create, rbd snap rollback, start",
			views: []view{{name: "volume-rollback-by-hand", phase: withoutKeepone}},
		},
	)
}

// measureFreeze takes a snapshot under load, and then one by hand.
func measureFreeze(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return harness.Sample{}, err
	}
	_, written, err := c.Writing(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	name := fmt.Sprintf("bench-%d", time.Now().UnixNano())
	frozen, err := c.TakeSnapshot(ctx, c.AnyUp(holder), name)
	if err != nil {
		return harness.Sample{}, err
	}
	own, err := freezeByHand(ctx, c, holder, name+"-by-hand")
	return harness.Sample{Value: frozen.Seconds(), Phases: map[string]float64{withoutKeepone: own.Seconds()}}, errors.Join(err, written())
}

// freezeByHand returns how long the file system was frozen for `rbd snap create`.
func freezeByHand(ctx context.Context, c *harness.Cluster, holder *lab.Node, name string) (time.Duration, error) {
	const mount = "/var/lib/keepone/volumes/" + harness.Service
	began := time.Now()
	if _, err := holder.Exec(ctx, "fsfreeze", "--freeze", mount); err != nil {
		return 0, err
	}
	_, err := c.RBD(ctx, "snap", "create", harness.Image+"@"+name)
	_, thawed := holder.Exec(context.WithoutCancel(ctx), "fsfreeze", "--unfreeze", mount)
	return time.Since(began), errors.Join(err, thawed)
}

// measureRollback rolls the volume back by keepone, and then by hand.
func measureRollback(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	name := fmt.Sprintf("bench-%d", time.Now().UnixNano())
	if _, err := c.TakeSnapshot(ctx, c.AnyUp(), name); err != nil {
		return harness.Sample{}, err
	}
	began := time.Now()
	if _, err := c.RollBack(ctx, c.AnyUp(), name); err != nil {
		return harness.Sample{}, err
	}
	took := time.Since(began)
	began = time.Now()
	_, stopped := c.Keepone(ctx, c.AnyUp(), "service", "stop", harness.Service, "--yes")
	_, saved := c.RBD(ctx, "snap", "create", harness.Image+"@"+name+"-saved")
	_, rolled := c.RBD(ctx, "snap", "rollback", "--no-progress", harness.Image+"@keepone."+name)
	_, started := c.Keepone(ctx, c.AnyUp(), "service", "start", harness.Service)
	return harness.Sample{Value: took.Seconds(), Phases: map[string]float64{withoutKeepone: time.Since(began).Seconds()}}, errors.Join(stopped, saved, rolled, started)
}
