//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/driver/lxc"
	"github.com/keepone-ha/keepone/pkg/driver/rsync"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/progress"
)

const (
	// localTimeout is the timeout for the flush of the copy to the node's disk, which may have a fifth of the node's memory to write.
	localTimeout = 6 * time.Hour
	// advanceMark exists in the directory of a copy while its files are those of a snapshot, and are on the disk. It contains
	// a time before the snapshot. I8: without it no file is trusted, because after a power cut a file may lack data although its
	// size and time are correct.
	advanceMark = "copied-in-advance"
	// unflushedFor is far longer than a write stays in the holder's memory.
	unflushedFor = time.Minute
)

// localCopy is the directory on this node that gets the files of a container.
type localCopy struct {
	dir  string
	step func(string, ...any)
}

func (c localCopy) path(name string) string { return filepath.Join(c.dir, name) }

// copyInAdvance copies the mounted clone of a snapshot that was taken after the given time.
func (c localCopy) copyInAdvance(ctx context.Context, mount string, began time.Time) error {
	if err := c.remove(ctx); err != nil {
		return fmt.Errorf("remove an earlier copy: %w", err)
	}
	if err := c.mirror(ctx, mount); err != nil {
		return err
	}
	return atomicfile.Write(c.path(advanceMark), []byte(began.Format(time.RFC3339)), 0o600)
}

// exportFiles copies a mounted volume, or what has changed since a copy in advance. It writes the config last, when all files
// are on the disk.
func exportFiles(ctx context.Context, mount string, order volume.ExportJob, step func(string, ...any)) error {
	own, err := os.ReadFile(filepath.Join(mount, "config"))
	if err != nil {
		return fmt.Errorf("read the container's config: %w", err)
	}
	config, err := lxc.StandaloneConfig(string(own), order.Service, order.Dir)
	if err != nil {
		return err
	}
	c := localCopy{dir: order.Dir, step: step}
	if err := c.keepUnchanged(ctx, mount); err != nil {
		return fmt.Errorf("check the earlier copy: %w", err)
	}
	if err := c.mirror(ctx, mount); err != nil {
		return err
	}
	return atomicfile.Write(c.path(volume.ExportedConfig), []byte(config), 0o640)
}

// keepUnchanged removes each file of an earlier copy that might differ from the volume although its size and time are equal.
func (c localCopy) keepUnchanged(ctx context.Context, mount string) error {
	text, _ := os.ReadFile(c.path(advanceMark)) // without a time, all files are removed
	began, err := time.Parse(time.RFC3339, string(text))
	if err != nil {
		return c.remove(ctx)
	}
	if err := c.removeMarks(); err != nil {
		return err
	}
	c.step("find the files that have changed since the first copy")
	return progress.Unwatched(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, localTimeout)
		defer cancel()
		return removeChanged(ctx, filepath.Join(mount, "rootfs"), c.path(volume.ExportedRoot), began.Add(-unflushedFor))
	})
}

// removeChanged removes the copy of each file whose inode has changed since a time. A program can set the modification time of
// a file, and a snapshot that was taken without a freeze may have that time without the data.
func removeChanged(ctx context.Context, source, copied string, since time.Time) error {
	root, err := os.OpenRoot(copied) // a link in the copy must not lead to the node's own files
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	return filepath.WalkDir(source, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return errors.Join(err, ctx.Err())
		}
		var stat syscall.Stat_t
		if err := syscall.Lstat(path, &stat); err != nil || time.Unix(stat.Ctim.Unix()).Before(since) {
			return err
		}
		name, err := filepath.Rel(source, path)
		if err != nil {
			return err
		}
		if old, err := root.Lstat(name); err != nil || !old.Mode().IsRegular() {
			return nil //nolint:nilerr // rsync creates or replaces it
		}
		return root.Remove(name)
	})
}

// mirror makes the copy equal to a mounted volume, and flushes it.
func (c localCopy) mirror(ctx context.Context, mount string) error {
	source, err := blockfs.UsageOf(ctx, mount)
	if err != nil {
		return err
	}
	root := c.path(volume.ExportedRoot)
	c.step("copy to %s", root)
	report := func(t progress.Traffic) {
		c.step("%s copied, of %s at most, %s", terminal.Size(min(t.Read, source.Used)), terminal.Size(source.Used), t.ReadRate)
	}
	err = progress.Follow(mount, report, func() error { return rsync.Mirror(ctx, filepath.Join(mount, "rootfs"), root) })
	if err != nil {
		return errors.Join(fmt.Errorf("copy the container: %w", err), c.remove(ctx)) // it may have filled the node's disk
	}
	c.step("flush the copy")
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	return progress.Unwatched(ctx, func() error { return release.SyncJobMount(ctx, root) })
}

// removeMarks removes the files that state that the copy is complete.
func (c localCopy) removeMarks() error {
	return errors.Join(os.RemoveAll(c.path(advanceMark)), os.RemoveAll(c.path(volume.ExportedConfig)), atomicfile.SyncDir(c.dir))
}

func (c localCopy) remove(ctx context.Context) error {
	if err := c.removeMarks(); err != nil {
		return err
	}
	return progress.Unwatched(ctx, func() error { return os.RemoveAll(c.path(volume.ExportedRoot)) })
}
