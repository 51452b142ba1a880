package helper

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// FreshCgroup creates an empty cgroup v2 for new processes, and opens it. It removes an old one
// first: since 6.14 the kernel kills every process that is cloned into a cgroup that was ever
// killed. It fails if the old one has a process in it.
func FreshCgroup(path string) (*os.File, error) {
	if err := removeCgroup(path); err != nil {
		return nil, fmt.Errorf("remove old cgroup %s (something still runs in it): %w", path, err)
	}
	if err := os.MkdirAll(path, 0o755); err != nil {
		return nil, fmt.Errorf("create cgroup: %w", err)
	}
	group, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open cgroup: %w", err)
	}
	return group, nil
}

// removeCgroup removes a cgroup with those below it, which LXC leaves when its monitor was killed.
func removeCgroup(path string) error {
	entries, err := os.ReadDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := removeCgroup(filepath.Join(path, e.Name())); err != nil {
				return err
			}
		}
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// KillCgroup kills all processes of a cgroup and of those below it, waits until they have exited, and removes it.
// It returns nil if there is no such cgroup.
func KillCgroup(ctx context.Context, path string) error {
	const every = 10 * time.Millisecond
	for {
		err := os.WriteFile(filepath.Join(path, "cgroup.kill"), []byte("1"), 0)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENODEV) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("kill cgroup: %w", err)
		}
		events, err := os.ReadFile(filepath.Join(path, "cgroup.events"))
		if err == nil && strings.Contains(string(events), "populated 0") && removeCgroup(path) == nil {
			return nil
		}
		if clock.Pause(ctx, every) != nil {
			return fmt.Errorf("kill processes in %s: %w", path, ctx.Err())
		}
	}
}
