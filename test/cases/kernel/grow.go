package kernel

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// growOnKernel grows ext4 on a kernel mapping, without and with a cache, while a client writes. Then a
// volume that has lost its storage refuses to grow, and grows with its next activation.
func growOnKernel(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	if err := growOnline(ctx, c, n, "512M", 512*harness.MiB); err != nil {
		return err
	}
	if err := errors.Join(wantCache(ctx, c), restarted(ctx, c, n, "working"), warmCache(ctx, c, n)); err != nil {
		return err
	}
	const sum = "echo 1 >/proc/sys/vm/drop_caches; sha256sum <" + hot
	before, err := harness.Sh(ctx, n, sum)
	if err != nil {
		return err
	}
	if err := errors.Join(growOnline(ctx, c, n, "768M", 768*harness.MiB), awaitCache(ctx, c, n, "working"), warmCacheAgain(ctx, c, n)); err != nil {
		return err
	}
	if after, err := harness.Sh(ctx, n, sum); err != nil || after != before {
		return errors.Join(err, fmt.Errorf("a file was %s and is %s", before, after))
	}
	return growFailed(ctx, c, n)
}

// growOnline grows the volume while a client writes. The service's processes and its mapping stay.
func growOnline(ctx context.Context, c *harness.Cluster, n *lab.Node, size string, bytes uint64) error {
	before, err := serviceIdentity(ctx, n)
	if err != nil {
		return err
	}
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	began := time.Now()
	out, err := c.Keepone(ctx, n, "volume", "grow", harness.Service, "--size", size)
	took := time.Since(began)
	if err := errors.Join(err, harness.Contains("volume grow", out, []string{"its file system have grown"})); err != nil {
		return err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	client.Stop()
	c.Logf("grown to %s after %s, the client's longest gap was %s", size, took, client.GapAround(began).Length())
	verdict, err := client.Verify(ctx)
	if err := errors.Join(err, harness.NothingLost(verdict), c.AwaitVolume(ctx, bytes)); err != nil {
		return err
	}
	if after, err := serviceIdentity(ctx, n); err != nil || after != before {
		return errors.Join(err, fmt.Errorf("the service was %q and is %q", before, after))
	}
	kernel, err := harness.Sh(ctx, n, "grep -hvx 0 /sys/fs/ext4/dm-*/errors_count 2>/dev/null; dmsetup info --columns --noheadings --options suspended | sort -u")
	if err == nil && kernel != "Active" {
		err = fmt.Errorf("errors of the file system, and states of devices: %q", kernel)
	}
	return err
}

// warmCacheAgain reads until the cache answers. It was created again, and is empty.
func warmCacheAgain(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	return harness.Await(ctx, machines.StepLimit, "the new cache answers", func() error {
		if _, err := harness.Sh(ctx, n, "fio --name=hot --readonly --rw=randread --bs=64k --size=8m --direct=1 --loops=4 --minimal --filename="+hot); err != nil {
			return err
		}
		is, err := cache(ctx, c, n)
		if err == nil && is.HitRate < 0.1 {
			err = fmt.Errorf("it is %+v", is)
		}
		return err
	})
}

// growFailed grows a volume whose device has failed all requests since a lost write (I8).
func growFailed(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	// The last line counts the active paths. keepone may have removed the failed device by then.
	out, err := harness.Sh(ctx, n, `name=$(dmsetup ls --target multipath | cut -f1)
		for path in $(dmsetup status $name | grep -o '[0-9]*:[0-9]*' | sort -u); do dmsetup message $name 0 "fail_path $path"; done
		keepone volume grow one --size 900M; echo "code $?"
		dmsetup status $name 2>&1 | grep -c '[0-9]:[0-9]* A '; true`)
	c.Logf("a failed volume: %s", out)
	if err != nil || !strings.HasSuffix(out, "\n0") {
		return errors.Join(err, fmt.Errorf("a failed volume accepts requests again: %s", out))
	}
	if err := c.AwaitVolume(ctx, 900*harness.MiB); err != nil {
		return err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), machines.TakeoverLimit); err != nil {
		return err
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	return errors.Join(err, harness.NothingLost(verdict))
}
