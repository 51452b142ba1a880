package volume

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// frozenRecord is there while the service's file system is frozen.
const frozenRecord = "/run/keepone/services/" + harness.Service + "/frozen"

// awaitFrozen returns the process that has frozen the volume of the service on a node. It returns 0 if
// the snapshot ended unseen, with its error.
func awaitFrozen(n *lab.Node, ended <-chan error) (int, error) {
	record, err := n.LivePath(frozenRecord)
	if err != nil {
		return 0, err
	}
	for {
		if freezer := processOf(n, "keepone-release-call\x00freeze\x00"); freezer != 0 {
			if _, err := os.Stat(record); err == nil {
				return freezer, nil
			}
		}
		select {
		case err := <-ended:
			return 0, err
		case <-time.After(time.Millisecond):
		}
	}
}

// processOf returns a process of a node whose command line begins with a text, or 0.
func processOf(n *lab.Node, command string) int {
	space, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", n.InitPID()))
	if err != nil {
		return 0
	}
	lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range lines {
		if text, _ := os.ReadFile(path); !strings.HasPrefix(string(text), command) {
			continue
		}
		if its, err := os.Readlink(filepath.Join(filepath.Dir(path), "ns/pid")); err == nil && its == space {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			return pid
		}
	}
	return 0
}

// snapshotKilled kills the process that has frozen the volume, and then cuts the holder's power
// during a snapshot. The service continues both times, and loses nothing.
func snapshotKilled(ctx context.Context, c *harness.Cluster) error {
	err := c.Undisturbed(ctx, time.Second, func(ctx context.Context, holder *lab.Node) error {
		return duringSnapshot(ctx, c, holder, "killed", func(freezer int) error {
			if err := syscall.Kill(freezer, syscall.SIGKILL); err != nil {
				return fmt.Errorf("kill the process that has frozen the volume: %w", err)
			}
			record, err := holder.LivePath(frozenRecord)
			if err != nil {
				return err
			}
			return harness.Await(ctx, harness.SaidBound, "thawed volume", func() error {
				if _, err := os.Stat(record); !errors.Is(err, fs.ErrNotExist) {
					return errors.New("it is still frozen")
				}
				return nil
			})
		})
	})
	if err != nil {
		return err
	}
	if names, err := c.Snapshots(ctx, c.AnyUp()); err != nil || names != "killed" {
		return errors.Join(err, fmt.Errorf("the snapshots are %s: expected the one that was taken again", names))
	}
	_, written, err := c.Writing(ctx)
	if err != nil {
		return err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	_ = duringSnapshot(ctx, c, holder, "cut", func(int) error { return holder.PowerCut(ctx) }) // the command fails with its node
	if _, err := c.AwaitHolder(ctx, harness.TakeoverBound, holder); err != nil {
		return err
	}
	if err := written(); err != nil {
		return err
	}
	_, err = c.TakeSnapshot(ctx, c.AnyUp(holder), "afterwards")
	return err
}

// duringSnapshot takes a snapshot, and does something while the holder's file system is frozen. That
// is short: if it was missed, the snapshot is removed and taken again.
func duringSnapshot(ctx context.Context, c *harness.Cluster, holder *lab.Node, name string, do func(freezer int) error) error {
	ctx, cancel := context.WithTimeout(ctx, harness.FormLimit)
	defer cancel()
	for {
		taken := make(chan error, 1)
		go func() {
			_, err := c.TakeSnapshot(ctx, c.AnyUp(holder), name)
			taken <- err
		}()
		freezer, err := awaitFrozen(holder, taken)
		if err != nil {
			return err
		}
		if freezer != 0 {
			if err = do(freezer); !errors.Is(err, syscall.ESRCH) {
				return errors.Join(err, <-taken)
			}
			if err := <-taken; err != nil {
				return err
			}
		}
		if _, err := c.Keepone(ctx, c.AnyUp(holder), "volume", "snapshot", "remove", harness.Service, name); err != nil {
			return err
		}
	}
}
