package volume

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
	"golang.org/x/sys/unix"
)

const (
	// farObjects is how many objects of the image differ from the snapshot, far behind the file system.
	// Rolling them back takes some seconds.
	farObjects = 6000
	// farEvery is the distance between two of them: they are spread over the whole image.
	farEvery = 128 << 20
	// farKept is the number of those that the snapshot has too.
	farKept = 300
)

// rollbackCut rolls an image of 1 TiB back, and interrupts that three times: it cuts the power of the
// node that does it, kills the process on the next one, and stops the service. Each start continues
// where the one before stopped. The service starts only when the whole image is as in the snapshot.
func rollbackCut(ctx context.Context, c *harness.Cluster) error {
	n := c.AnyUp()
	if err := whileStopped(ctx, c, n, func() error {
		_, err := c.RBD(ctx, "resize", lab.Pool+"/one", "--size", "1T", "--no-progress")
		return errors.Join(err, writeFar(ctx, c, n, "old", farKept))
	}); err != nil {
		return err
	}
	states, err := c.SnapshotBetween(ctx)
	if err != nil {
		return err
	}
	if err := whileStopped(ctx, c, n, func() error { return writeFar(ctx, c, n, "new", farObjects) }); err != nil {
		return err
	}
	holder, _, err := c.Holder(ctx, n)
	if err != nil {
		return err
	}
	asks := c.AnyUp(holder)
	asked := make(chan error, 1)
	go func() {
		_, err := c.RollBack(ctx, asks, "x")
		asked <- err
	}()
	began := time.Now()
	var done uint64
	for _, interrupt := range []struct {
		what string
		do   func(*lab.Node) error
	}{
		{"killed", func(at *lab.Node) error { return unix.Kill(processOf(at, rollbackHelper), unix.SIGKILL) }},
		{"without power", func(at *lab.Node) error { return at.PowerCut(ctx) }},
		{"stopped", func(*lab.Node) error {
			_, err := c.Keepone(ctx, c.AnyUp(), "service", "stop", harness.Service, "--yes")
			return err
		}},
	} {
		at, reached, err := rollingBack(ctx, c, done)
		if err != nil {
			return err
		}
		if err := interrupt.do(at); err != nil {
			return fmt.Errorf("%s: %w", interrupt.what, err)
		}
		c.Logf("%s after %s on %s, with %d objects done", interrupt.what, time.Since(began), at.Name, reached)
		done = reached
	}
	if err := <-asked; err == nil {
		return errors.New("the rollback was reported as done, and was stopped")
	}
	if err := c.Refused(ctx, c.AnyUp(), []string{"only partly rolled back", "keepone service start one"}, "volume", "snapshot", harness.Service, "--name", "mixed"); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, c.AnyUp(), "service", "start", harness.Service, "--yes"); err != nil {
		return err
	}
	c.Logf("rolled back after %s", time.Since(began))
	return errors.Join(c.AwaitRunning(ctx, harness.TakeoverBound), states.Present(ctx, false), checkFar(ctx, c))
}

// whileStopped does something while the service is stopped.
func whileStopped(ctx context.Context, c *harness.Cluster, n *lab.Node, do func() error) error {
	if _, err := c.Keepone(ctx, n, "service", "stop", harness.Service, "--yes"); err != nil {
		return err
	}
	if err := do(); err != nil {
		return err
	}
	_, err := c.Keepone(ctx, n, "service", "start", harness.Service, "--yes")
	return errors.Join(err, c.AwaitRunning(ctx, harness.FormLimit))
}

// farText is what writeFar writes into an object.
func farText(text string, number int) string { return fmt.Sprintf("%s%05d", text, number) }

// writeFar writes into the first of the far objects. It makes an export of these changes, as `rbd
// export-diff` would, and imports it.
func writeFar(ctx context.Context, c *harness.Cluster, n *lab.Node, text string, objects int) error {
	changes := []byte("rbd diff v1\n")
	for number := 1; number <= objects; number++ {
		data := farText(text, number)
		changes = append(changes, 'w')
		changes = binary.LittleEndian.AppendUint64(changes, farOffset(number))
		changes = binary.LittleEndian.AppendUint64(changes, uint64(len(data)))
		changes = append(changes, data...)
	}
	began := time.Now()
	_, err := n.ExecInput(ctx, string(append(changes, 'e')), "rbd", "--id", "keepone", "import-diff", "--no-progress", "-", lab.Pool+"/one")
	c.Logf("%d objects written after %s", objects, time.Since(began))
	return err
}

func farOffset(number int) uint64 { return uint64(number) * farEvery }

// rollbackHelper is the command of the process that rolls a volume back.
const rollbackHelper = "keeponed\x00helper\x00rollback"

// slowDownRollback lets a rollback run for a quarter of the time, until stop is called. A rollback stores
// its progress twice a second, and a fast machine would finish it before the third interruption.
func slowDownRollback(ctx context.Context, c *harness.Cluster) (stop func()) {
	const runs, pauses = 25 * time.Millisecond, 75 * time.Millisecond
	ctx, cancel := context.WithCancel(ctx)
	var slowing sync.WaitGroup
	slowing.Go(func() {
		for harness.Pass(ctx, runs) == nil {
			for _, n := range c.Nodes() {
				helper := processOf(n, rollbackHelper)
				if helper == 0 {
					continue
				}
				// The helper may exit at any time, so an error means nothing.
				_ = unix.Kill(helper, unix.SIGSTOP)
				_ = harness.Pass(ctx, pauses)
				_ = unix.Kill(helper, unix.SIGCONT)
			}
		}
	})
	return func() {
		cancel()
		slowing.Wait()
	}
}

// rollingBack waits until a node has rolled back more objects than before, and returns it.
func rollingBack(ctx context.Context, c *harness.Cluster, before uint64) (at *lab.Node, done uint64, err error) {
	fullSpeed := slowDownRollback(ctx, c)
	defer fullSpeed()
	err = harness.Await(ctx, harness.TakeoverBound, "progress of the rollback", func() error {
		text, err := c.RBD(ctx, "image-meta", "get", lab.Pool+"/one", "keepone.rollback")
		if err != nil {
			return err
		}
		var order struct{ Done uint64 }
		if err := json.Unmarshal([]byte(text), &order); err != nil {
			return err
		}
		if order.Done <= before {
			return fmt.Errorf("%d objects are done, as before", order.Done)
		}
		done = order.Done
		for _, n := range c.Nodes() {
			if processOf(n, rollbackHelper) != 0 {
				at = n
				return nil
			}
		}
		return errors.New("no node rolls the volume back")
	})
	return at, done, err
}

// checkFar checks each of the far objects on the holder's device.
func checkFar(ctx context.Context, c *harness.Cluster) error {
	if allowed, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_SYS_RESOURCE, 0, 0, 0); allowed != 0 {
		c.Logf("this machine grows ext4, so that the file system has written to the far objects again: only records are compared")
		return nil
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	record, err := holder.Exec(ctx, "cat", "/run/keepone/services/"+harness.Service+"/record.json")
	if err != nil {
		return err
	}
	var is struct{ Storage struct{ Device string } }
	if err := json.Unmarshal([]byte(record), &is); err != nil {
		return err
	}
	device, err := os.Open(is.Storage.Device)
	if err != nil {
		return err
	}
	defer func() { _ = device.Close() }()
	for number := 1; number <= farObjects; number++ {
		want := farText("old", number)
		if number > farKept {
			want = strings.Repeat("\x00", len(want))
		}
		got := make([]byte, len(want))
		if _, err := device.ReadAt(got, int64(farOffset(number))); err != nil || string(got) != want {
			return fmt.Errorf("at %d the image has %q, %v, and the snapshot %q", farOffset(number), got, err, want)
		}
	}
	return nil
}
