package bench

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// These show the price of a false alarm: the holder's links are blocked for some seconds, with a monitor and an OSD behind them.
func init() {
	for _, seconds := range []int{4, 6, 9} {
		benches = append(benches, benchCase{
			name: fmt.Sprint("blocked-port-", seconds), unit: "s", nodes: 3, runs: 3, run: blockedFor(seconds).measure,
			opts: lab.Options{CephSpread: true, CephTiming: lab.CephDefaults},
			note: "the longest wait of a disk in the pool of the VMs, on another node",
		})
	}
}

// diskProgram reads and writes objects of all placement groups for some seconds, each in a thread of its own. It prints the
// longest wait.
const diskProgram = `import rados, sys, threading, time
ceph = rados.Rados(conffile="/etc/ceph/ceph.conf", rados_id="keepone")
ceph.connect()
pool, end, waits = ceph.open_ioctx(sys.argv[1]), time.monotonic() + float(sys.argv[2]), []
def use(name):
    while (began := time.monotonic()) < end:
        pool.write(name, b"x" * 4096)
        pool.read(name, 4096)
        waits.append(time.monotonic() - began)
        time.sleep(0.2)
threads = [threading.Thread(target=use, args=(f"disk{i}",)) for i in range(16)]
for thread in threads: thread.start()
for thread in threads: thread.join()
print(max(waits))`

// blockedFor is in seconds.
type blockedFor int

func (seconds blockedFor) measure(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	const before, after = 2 * time.Second, 14 * time.Second
	if _, err := harness.Once(c, func() (blockedFor, error) { return seconds, allowVMPool(ctx, c) }); err != nil {
		return harness.Sample{}, err
	}
	if err := c.AwaitSettled(ctx); err != nil {
		return harness.Sample{}, err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return harness.Sample{}, err
	}
	block := time.Duration(seconds) * time.Second
	disturbed := make(chan error, 1)
	go func() {
		disturbed <- harness.InTurn(
			func() error { return harness.Pass(ctx, before) },
			func() error { return holder.Isolate(ctx, lab.AllLinks, lab.BothWays) },
			func() error { return harness.Pass(ctx, block) },
			func() error { return holder.Heal(ctx) },
		)
	}()
	out, err := c.AnyUp(holder).Exec(ctx, "/usr/bin/python3", "-c", diskProgram, lab.VMPool, fmt.Sprint((before + block + after).Seconds()))
	if err := errors.Join(err, <-disturbed); err != nil {
		return harness.Sample{}, fmt.Errorf("%w: %s", err, out)
	}
	longest, err := strconv.ParseFloat(strings.TrimSpace(out), 64)
	return harness.Sample{Value: longest}, err
}

func allowVMPool(ctx context.Context, c *harness.Cluster) error {
	if err := c.AddVMPool(ctx); err != nil {
		return err
	}
	return c.SetCaps(ctx, lab.CephUser, "mon", ceph.NewCaps(nil).Mon, "osd", "profile rbd")
}
