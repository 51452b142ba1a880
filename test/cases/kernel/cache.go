package kernel

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// hot is a file on the volume that is read often.
const hot = machines.KernelVolume + "/hot"

// cacheLosesItsDisk starts the service while the cache's volume group is inactive, as it is early in a
// boot. It fills the cache and then removes its disk below the running service, which continues. When the
// service is stopped nothing of the cache stays, and the next start has none.
func cacheLosesItsDisk(ctx context.Context, c *harness.Cluster) error {
	if err := wantCache(ctx, c); err != nil {
		return err
	}
	n := c.Node(1)
	if err := restarted(ctx, c, n, "working"); err != nil {
		return err
	}
	if err := warmCache(ctx, c, n); err != nil {
		return err
	}
	if err := losesItsDisk(ctx, c, n); err != nil {
		return err
	}
	return restarted(ctx, c, n, "degraded")
}

// cacheStaysBehind cuts the power of a holder with a full cache, overwrites the cached data on the
// next holder, and moves the service back. The old holder must read the newest data, not its old
// cache.
func cacheStaysBehind(ctx context.Context, c *harness.Cluster) error {
	if err := wantCache(ctx, c); err != nil {
		return err
	}
	plain, _, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	holder := c.AnyUp(plain)
	if err := awaitPlace(ctx, holder); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, holder, "switchover", harness.Service, "--to", holder.Name); err != nil {
		return err
	}
	if err := errors.Join(awaitCache(ctx, c, holder, "working"), warmCache(ctx, c, holder)); err != nil {
		return err
	}
	t, err := machines.FailOverMachine(ctx, c, harness.PowerCut)
	if err != nil {
		return err
	}
	if err := errors.Join(harness.NothingLost(t.Verdict), awaitCache(ctx, c, t.To, "working"), warmCache(ctx, c, t.To)); err != nil {
		return err
	}
	const sum = "echo 1 >/proc/sys/vm/drop_caches; sha256sum <" + hot
	last, err := harness.Sh(ctx, t.To, sum)
	if err != nil {
		return err
	}
	if err := errors.Join(t.From.PowerOn(ctx), c.AwaitCandidates(ctx, machines.FormLimit)); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, t.To, "switchover", harness.Service, "--to", t.From.Name); err != nil {
		return err
	}
	if err := awaitCache(ctx, c, t.From, "working"); err != nil {
		return err
	}
	for range 3 { // first from the image, then from the cache
		if now, err := harness.Sh(ctx, t.From, sum); err != nil || now != last {
			return errors.Join(err, fmt.Errorf("%s reads %s, written last was %s", t.From.Name, now, last))
		}
	}
	return nil
}

// restarted stops and starts the service, and expects the given state of its cache.
func restarted(ctx context.Context, c *harness.Cluster, n *lab.Node, state string) error {
	if _, err := c.Keepone(ctx, n, "service", "stop", harness.Service, "--yes"); err != nil {
		return err
	}
	left, err := harness.Sh(ctx, n, "cat /sys/block/dm-*/dm/uuid 2>/dev/null | grep ^keepone; ls /sys/bus/rbd/devices; true")
	if err != nil || left != "" {
		return errors.Join(err, fmt.Errorf("after a stop there is still %q", left))
	}
	if state == "working" {
		if err := deactivateCache(ctx, n); err != nil {
			return err
		}
	}
	if _, err := c.Keepone(ctx, n, "service", "start", harness.Service, "--yes"); err != nil {
		return err
	}
	return errors.Join(c.AwaitRunning(ctx, machines.FormLimit), awaitCache(ctx, c, n, state))
}

// deactivateCache deactivates the cache's logical volumes after the daemon has created them.
func deactivateCache(ctx context.Context, n *lab.Node) error {
	if err := awaitPlace(ctx, n); err != nil {
		return err
	}
	_, err := harness.Sh(ctx, n, "udevadm settle && vgchange --activate n ssd && test ! -e /dev/ssd/keepone-one-meta")
	return err
}

// awaitPlace waits until the daemon has created the cache's logical volumes.
func awaitPlace(ctx context.Context, n *lab.Node) error {
	return harness.Await(ctx, machines.FormLimit, "logical volumes on "+n.Name, func() error {
		_, err := harness.Sh(ctx, n, "ls /dev/ssd/keepone-one-data /dev/ssd/keepone-one-meta")
		return err
	})
}

// wantCache creates a volume group on each node and adds a cache to the document.
func wantCache(ctx context.Context, c *harness.Cluster) error {
	for _, n := range c.Nodes() {
		if _, err := harness.Sh(ctx, n, "vgcreate --yes ssd /dev/vdb"); err != nil {
			return err
		}
	}
	n := c.Node(1)
	text, err := c.Keepone(ctx, n, "config", "show", "--document")
	if err != nil {
		return err
	}
	with := strings.Replace(text, `mapper = "krbd"`, `mapper = "krbd"`+"\n"+`cache = { volume_group = "ssd", size = "128M" }`, 1)
	if err := harness.Put(ctx, n, "/root/cached.toml", with); err != nil {
		return err
	}
	_, err = c.Keepone(ctx, n, "config", "apply", "/root/cached.toml", "--yes")
	return err
}

// cacheState returns the state of a volume's cache in `keepone status -o json`.
type cacheState struct {
	State, Reason string
	HitRate       float64
	DirtyBytes    uint64
}

func cache(ctx context.Context, c *harness.Cluster, n *lab.Node) (cacheState, error) {
	var s struct {
		Services []struct{ Cache cacheState }
	}
	out, err := c.Keepone(ctx, n, "status", "-o", "json")
	if err != nil {
		return cacheState{}, err
	}
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&s); err != nil || len(s.Services) != 1 {
		return cacheState{}, errors.Join(err, fmt.Errorf("read cache in %q", out))
	}
	return s.Services[0].Cache, nil
}

func awaitCache(ctx context.Context, c *harness.Cluster, n *lab.Node, state string) error {
	return harness.Await(ctx, machines.StepLimit, "cache "+state+" on "+n.Name, func() error {
		is, err := cache(ctx, c, n)
		if err == nil && is.State != state {
			err = fmt.Errorf("it is %+v", is)
		}
		return err
	})
}

// warmCache writes a file, and reads it in random order until the cache serves a fifth of all reads. No fixed number of
// reads is enough for that, because the kernel fills the cache in the background.
func warmCache(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	if _, err := harness.Sh(ctx, n, "dd if=/dev/urandom of="+hot+" bs=1M count=8 conv=fsync,notrunc status=none"); err != nil {
		return err
	}
	return harness.Await(ctx, machines.StepLimit, "the cache answers", func() error {
		if err := readHotFile(ctx, c, n); err != nil {
			return err
		}
		is, err := cache(ctx, c, n)
		if err == nil && (is.HitRate < 0.2 || is.DirtyBytes != 0) {
			return fmt.Errorf("it is %+v", is)
		}
		c.Logf("cache: %+v", is)
		return err
	})
}

// readHotFile reads the file in random order, and then the same blocks of the image. Both speeds are printed and not
// judged, because they depend on the disks below.
func readHotFile(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	out, err := harness.Sh(ctx, n, `read_all() { fio --name=hot --readonly --rw=randread --bs=64k --size=8m --direct=1 --loops=$1 --minimal "$2" "$3" | cut -d';' -f7,8; }
		echo "KiB/s;IOPS through the cache: $(read_all 8 --filename=`+hot+` --offset=0)"
		at=$(filefrag -e `+hot+` | awk '$1 == "0:" { print $4 + 0; exit }')
		echo "of the plain image: $(read_all 4 --filename=$(ls /dev/rbd[0-9]* | head -1) --offset=$((at * 4096)))"`)
	c.Logf("8 MiB in reads of 64 KiB: %s", out)
	return err
}

// losesItsDisk removes the cache's disk from the holder while a client writes.
func losesItsDisk(ctx context.Context, c *harness.Cluster, holder *lab.Node) error {
	_, epoch, err := c.Holder(ctx, holder)
	if err != nil {
		return err
	}
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, holder, "echo $(basename $(readlink /sys/block/vdb/device)) >/run/gone; (cat /run/gone >/sys/bus/virtio/drivers/virtio_blk/unbind) >/dev/null 2>&1 &"); err != nil {
		return err
	}
	gone := time.Now()
	if err := awaitCache(ctx, c, holder, "degraded"); err != nil {
		return err
	}
	seen := time.Since(gone)
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return fmt.Errorf("after the cache's disk was gone: %w", err)
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	if err != nil {
		return err
	}
	c.Logf("its disk gone, the cache was degraded after %v; %s", seen.Round(time.Second), verdict)
	kernel, err := harness.Sh(ctx, holder, "dmsetup status; cat "+hot+" >/dev/null && cat /sys/fs/ext4/dm-*/errors_count")
	if err == nil && !strings.HasSuffix(kernel, "\n0") {
		err = fmt.Errorf("the file system has errors: %s", kernel)
	}
	now, after, holderErr := c.Holder(ctx, holder)
	if holderErr == nil && (now != holder || after != epoch) {
		holderErr = fmt.Errorf("the service was on %s at epoch %d and is on %s at %d", holder.Name, epoch, now.Name, after)
	}
	event, eventErr := c.LastEvent(ctx, holder, "volume")
	if eventErr == nil && !strings.Contains(event.Reason, "no cache") {
		eventErr = fmt.Errorf("the history says %q", event.Reason)
	}
	return errors.Join(err, harness.NothingLost(verdict), holderErr, eventErr)
}
