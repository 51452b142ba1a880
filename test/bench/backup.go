package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	benches = append(benches, benchCase{
		name: "volume-backup", unit: "s", nodes: 3, mark: mark{Median: 15, Max: 30}, run: measureBackup,
		note:  "10 GiB volume with 1.5 GiB of data, 100 MiB changed since the last backup, read back; by hand: rbd export of the whole volume",
		views: []view{{name: "volume-backup-by-hand", phase: withoutKeepone}},
	})
}

const (
	benchData    = 1500 // MiB in the volume
	benchChange  = 100  // MiB that change between two backups: 1 % of the volume
	benchContent = "/root/data"
)

// measureBackup changes a part of the volume and backs it up. Then it exports the whole volume.
func measureBackup(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	if !harness.Exists(c.Shared("keepone")) {
		if err := fillLargeVolume(ctx, c); err != nil {
			return harness.Sample{}, err
		}
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return harness.Sample{}, err
	}
	seek := int(time.Now().Unix()) % (benchData - benchChange)
	if err := writeRandom(ctx, c, holder, benchChange, seek); err != nil {
		return harness.Sample{}, err
	}
	began := time.Now()
	if err := c.BackUp(ctx, c.AnyUp(holder), "contains the changes since the last backup"); err != nil {
		return harness.Sample{}, err
	}
	took := time.Since(began)
	began = time.Now()
	_, err = c.AnyUp(holder).Exec(ctx, "rbd", "--id", "keepone", "export", "--no-progress", harness.Image, lab.SharedFolder+"/export")
	byHand := time.Since(began)
	return harness.Sample{Value: took.Seconds(), Phases: map[string]float64{withoutKeepone: byHand.Seconds()}}, errors.Join(err, os.Remove(c.Shared("export")))
}

// fillLargeVolume replaces the volume by one of 10 GiB, and makes its first backup.
func fillLargeVolume(ctx context.Context, c *harness.Cluster) error {
	holder, err := replaceVolume(ctx, c, keeponeOn(ctx, c, c.Node(1), "volume", "create", harness.Service, "--size", "10G", "--from", harness.FrontendTar))
	if err != nil {
		return err
	}
	return errors.Join(writeRandom(ctx, c, holder, benchData, 0), c.BackUp(ctx, c.Node(1), "contains a full backup", "--init"))
}

// replaceVolume stops the service, removes its image, and starts it again after create. It returns the holder.
func replaceVolume(ctx context.Context, c *harness.Cluster, create func() error) (*lab.Node, error) {
	ask := c.Node(1)
	rbd := func(args ...string) func() error {
		return func() error { _, err := c.RBD(ctx, append(args, "--no-progress", harness.Image)...); return err }
	}
	err := harness.InTurn(
		keeponeOn(ctx, c, ask, "service", "stop", harness.Service, "--yes"), rbd("snap", "purge"), rbd("rm"), create,
		keeponeOn(ctx, c, ask, "service", "start", harness.Service),
		func() error { return c.AwaitRunning(ctx, harness.TakeoverBound) },
	)
	if err != nil {
		return nil, err
	}
	holder, _, err := c.Holder(ctx, ask)
	return holder, err
}

func keeponeOn(ctx context.Context, c *harness.Cluster, n *lab.Node, args ...string) func() error {
	return func() error { return c.Says(ctx, n, args) }
}

// writeRandom writes to a file in the container.
func writeRandom(ctx context.Context, c *harness.Cluster, holder *lab.Node, megabytes, seek int) error {
	return c.Inside(ctx, holder, "/bin/dd", "if=/dev/urandom", "of="+benchContent, "bs=1M", fmt.Sprintf("count=%d", megabytes), fmt.Sprintf("seek=%d", seek), "conv=notrunc,fsync")
}
