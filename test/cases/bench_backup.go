package cases

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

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
func measureBackup(ctx context.Context, c *cluster) (sample, error) {
	if !exists(c.Shared("keepone")) {
		if err := c.fillLargeVolume(ctx); err != nil {
			return sample{}, err
		}
	}
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return sample{}, err
	}
	seek := int(time.Now().Unix()) % (benchData - benchChange)
	if err := c.writeRandom(ctx, holder, benchChange, seek); err != nil {
		return sample{}, err
	}
	began := time.Now()
	if err := c.backUp(ctx, c.anyUp(holder), "contains the changes since the last backup"); err != nil {
		return sample{}, err
	}
	took := time.Since(began)
	began = time.Now()
	_, err = c.anyUp(holder).Exec(ctx, "rbd", "--id", "keepone", "export", "--no-progress", image, lab.SharedFolder+"/export")
	byHand := time.Since(began)
	return sample{Value: took.Seconds(), Phases: map[string]float64{withoutKeepone: byHand.Seconds()}}, errors.Join(err, os.Remove(c.Shared("export")))
}

// fillLargeVolume replaces the volume by one of 10 GiB, and makes its first backup.
func (c *cluster) fillLargeVolume(ctx context.Context) error {
	ask := c.Node(1)
	_, err := c.keepone(ctx, ask, "service", "stop", service, "--yes")
	if err == nil {
		_, err = c.RBD(ctx, "rm", "--no-progress", image)
	}
	if err == nil {
		_, err = c.keepone(ctx, ask, "volume", "create", service, "--size", "10G", "--from", frontendTar)
	}
	if err == nil {
		_, err = c.keepone(ctx, ask, "service", "start", service)
	}
	if err != nil {
		return err
	}
	if err := c.awaitRunning(ctx, takeoverBound); err != nil {
		return err
	}
	holder, _, err := c.holder(ctx, ask)
	if err != nil {
		return err
	}
	return errors.Join(c.writeRandom(ctx, holder, benchData, 0), c.backUp(ctx, ask, "contains a full backup", "--init"))
}

// writeRandom writes to a file in the container.
func (c *cluster) writeRandom(ctx context.Context, holder *lab.Node, megabytes, seek int) error {
	return c.inside(ctx, holder, "/bin/dd", "if=/dev/urandom", "of="+benchContent, "bs=1M", fmt.Sprintf("count=%d", megabytes), fmt.Sprintf("seek=%d", seek), "conv=notrunc,fsync")
}
