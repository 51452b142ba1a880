package volume

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

func withDefaultSnapshots(c *harness.Cluster) {
	c.Document = strings.Replace(c.Document, harness.NoSnapshots, "", 1)
}

// snapshotsGiveWay: a document without a schedule gets a snapshot. When the pool nears its quota, keepone removes that one,
// keeps the operator's, and trims the volume.
func snapshotsGiveWay(ctx context.Context, c *harness.Cluster) error {
	const (
		deleted     = 32 << 20        // the size of a file that is written and deleted
		nextReading = 2 * time.Minute // keepone reads the pool once a minute
	)
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	snapshotsAre := func(want string) func() error {
		return func() error {
			return harness.Await(ctx, nextReading, "the snapshots "+want, func() error {
				names, err := c.Snapshots(ctx, holder)
				if err == nil && names != want {
					err = fmt.Errorf("there are %q", names)
				}
				return err
			})
		}
	}
	var before, stored uint64
	return harness.InTurn(
		func() error { return c.AddCephManager(ctx) },
		snapshotsAre("daily"),
		func() error { _, err := c.TakeSnapshot(ctx, holder, "mine"); return err },
		func() (err error) {
			before, err = storedInPool(ctx, c, func(n uint64) bool { return n > 0 })
			return err
		},
		func() error {
			return c.Inside(ctx, holder, "/bin/dd", "if=/dev/urandom", "of=/root/deleted", "bs=1M", fmt.Sprint("count=", deleted>>20), "conv=fsync")
		},
		func() (err error) {
			stored, err = storedInPool(ctx, c, func(n uint64) bool { return n >= before+deleted*3/4 })
			return err
		},
		func() error { return c.Inside(ctx, holder, "/bin/rm", "/root/deleted") },
		// A snapshot commits the file system's journal, which frees the file's blocks.
		func() error { _, err := c.TakeSnapshot(ctx, holder, "commit"); return err },
		func() error {
			return c.Says(ctx, holder, []string{"volume", "snapshot", "remove", harness.Service, "commit"})
		},
		func() error {
			_, err := c.Ceph(ctx, "osd", "pool", "set-quota", lab.Pool, "max_bytes", strconv.FormatUint(stored+stored/5, 10))
			return err
		},
		snapshotsAre("mine"),
		func() error { return c.Told(ctx, "volume", "is nearly full", "oldest scheduled snapshots") },
		func() error { return harness.AwaitLogged(ctx, harness.FormLimit, holder, lab.Daemon, "volume trimmed") },
		func() error {
			_, err := storedInPool(ctx, c, func(n uint64) bool { return n < stored-deleted/2 })
			return err
		},
		func() error { return c.AnswersNow(ctx) },
	)
}

// storedInPool waits until Ceph's statistics of the volume's pool are as expected, and returns the stored bytes.
func storedInPool(ctx context.Context, c *harness.Cluster, isExpected func(uint64) bool) (stored uint64, err error) {
	err = harness.Await(ctx, harness.FormLimit, "new statistics of the pool", func() error {
		out, err := c.Ceph(ctx, "df", "detail", "--format", "json")
		if err != nil {
			return err
		}
		var df struct {
			Pools []struct{ Stats struct{ Stored uint64 } }
		}
		if err := json.Unmarshal([]byte(out), &df); err != nil {
			return fmt.Errorf("read ceph df: %w", err)
		}
		if len(df.Pools) == 0 || !isExpected(df.Pools[0].Stats.Stored) {
			return fmt.Errorf("ceph df prints %s", out)
		}
		stored = df.Pools[0].Stats.Stored
		return nil
	})
	return stored, err
}
