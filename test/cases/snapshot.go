package cases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("volume/snapshot-killed", kind{}, snapshotKilled)
}

// snapshots is `keepone volume snapshot list -o json`.
type snapshots struct {
	Snapshots []struct {
		Name    string `json:"name"`
		Keepone bool   `json:"keepone"`
	} `json:"snapshots"`
}

func (c *cluster) snapshots(ctx context.Context, n *lab.Node) (string, error) {
	out, err := c.keepone(ctx, n, "volume", "snapshot", "list", service, "-o", "json")
	if err != nil {
		return "", err
	}
	var s snapshots
	if err := json.Unmarshal([]byte(out), &s); err != nil {
		return "", fmt.Errorf("read the list of snapshots: %w", err)
	}
	var names []string
	for _, one := range s.Snapshots {
		if strings.HasPrefix(one.Name, "daily-") {
			one.Name = "daily"
		}
		if !one.Keepone {
			one.Name += " (another program)"
		}
		names = append(names, one.Name)
	}
	return strings.Join(names, ", "), nil
}

// takeSnapshot takes a snapshot, and returns how long the service's writes waited for it.
func (c *cluster) takeSnapshot(ctx context.Context, n *lab.Node, name string) (time.Duration, error) {
	out, err := c.keepone(ctx, n, "volume", "snapshot", service, "--name", name)
	if err != nil {
		return 0, err
	}
	_, text, _ := strings.Cut(strings.Replace(out, "its writes waited", "writes were paused", 1), "writes were paused for ") // older versions print the former
	text, _, _ = strings.Cut(text, " ms.")
	ms, err := strconv.Atoi(text)
	if err != nil {
		return 0, fmt.Errorf("the answer has no time: %s", out)
	}
	return time.Duration(ms) * time.Millisecond, nil
}

// frozenRecord is there while the service's file system is frozen.
const frozenRecord = "/run/keepone/services/" + service + "/frozen"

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
func snapshotKilled(ctx context.Context, c *cluster) error {
	err := c.undisturbed(ctx, time.Second, func(ctx context.Context, holder *lab.Node) error {
		return c.duringSnapshot(ctx, holder, "killed", func(freezer int) error {
			if err := syscall.Kill(freezer, syscall.SIGKILL); err != nil {
				return fmt.Errorf("kill the process that has frozen the volume: %w", err)
			}
			record, err := holder.LivePath(frozenRecord)
			if err != nil {
				return err
			}
			return await(ctx, saidBound, "thawed volume", func() error {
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
	if names, err := c.snapshots(ctx, c.anyUp()); err != nil || names != "killed" {
		return errors.Join(err, fmt.Errorf("the snapshots are %s: expected the one that was taken again", names))
	}
	_, written, err := c.writing(ctx)
	if err != nil {
		return err
	}
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return err
	}
	_ = c.duringSnapshot(ctx, holder, "cut", func(int) error { return holder.PowerCut(ctx) }) // the command fails with its node
	if _, err := c.awaitHolder(ctx, takeoverBound, holder); err != nil {
		return err
	}
	if err := written(); err != nil {
		return err
	}
	_, err = c.takeSnapshot(ctx, c.anyUp(holder), "afterwards")
	return err
}

// duringSnapshot takes a snapshot, and does something while the holder's file system is frozen. That
// is short: if it was missed, the snapshot is removed and taken again.
func (c *cluster) duringSnapshot(ctx context.Context, holder *lab.Node, name string, do func(freezer int) error) error {
	ctx, cancel := context.WithTimeout(ctx, formLimit)
	defer cancel()
	for {
		taken := make(chan error, 1)
		go func() {
			_, err := c.takeSnapshot(ctx, c.anyUp(holder), name)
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
		if _, err := c.keepone(ctx, c.anyUp(holder), "volume", "snapshot", "remove", service, name); err != nil {
			return err
		}
	}
}
