// Package readahead shortens the start of a container whose files are not in the page cache, as after a failover. Programs
// read their files one after the other, and each read waits for the storage. So each start records which parts of which
// files it has used, and the next start reads them in parallel, shortly before the container needs them.
//
// It only fills the page cache. A list that is missing, outdated or damaged costs time and nothing else.
//
//	readahead.go  one start
//	list.go       the stored list
//	prefetch.go   reads the files of a list
//	pace.go       keeps that reading a little ahead of the container
//	record.go     finds out which files the container uses
package readahead

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// ListName is the list's file at the top of a volume. The container can't see it.
const ListName = "keepone-read-ahead"

// defaultCheckpoints are the times after the start at which the list is saved. The last one is after OpenNebula has loaded all
// its drivers and has restarted VMs. The earlier ones are for a holder that is lost sooner.
var defaultCheckpoints = []time.Duration{8 * time.Second, 15 * time.Second, 30 * time.Second}

// Start is one start of the container on a volume.
type Start struct {
	Volume      string          // the mount point, with the container's files in rootfs
	Checkpoints []time.Duration // nil selects the default
}

// Run reads the files of the last start, and records those of this one. It returns after the last checkpoint, or when ctx is done.
func (s Start) Run(ctx context.Context) error {
	root, err := unix.Open(filepath.Join(s.Volume, "rootfs"), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open the container's root: %w", err)
	}
	defer func() { _ = unix.Close(root) }()
	path := filepath.Join(s.Volume, ListName)
	last, loadErr := load(path)
	if errors.Is(loadErr, fs.ErrNotExist) {
		loadErr = nil
	}
	pace := newPacer(last, usualLead)
	recording, err := startRecording(s.Volume, pace.opened)
	if err != nil {
		prefetch(ctx, root, last, newPacer(last, len(last))) // the container's position is not known
		return errors.Join(loadErr, err)
	}
	defer recording.stop()

	ctx, cancel := context.WithCancel(ctx)
	var prefetching sync.WaitGroup
	defer prefetching.Wait()
	defer cancel()
	prefetching.Go(func() { prefetch(ctx, root, last, pace) })
	return errors.Join(loadErr, s.saveAtCheckpoints(ctx, recording, root, path, last))
}

func (s Start) saveAtCheckpoints(ctx context.Context, recording *recorder, root int, path string, stored list) error {
	checkpoints := s.Checkpoints
	if checkpoints == nil {
		checkpoints = defaultCheckpoints
	}
	began := time.Now()
	for i, after := range checkpoints {
		if clock.Pause(ctx, time.Until(began.Add(after))) != nil {
			return nil
		}
		opened := recording.files()
		isLast := i == len(checkpoints)-1
		if !isLast && len(opened) <= len(stored) {
			continue // the stored list is that of a whole start
		}
		used := cachedParts(ctx, root, opened)
		if ctx.Err() != nil {
			return nil
		}
		if err := save(path, used); err != nil {
			return err
		}
		stored = used
	}
	return nil
}

// openFile opens a regular file or a directory of the container for reading. The container's root user controls the path, so it
// can't leave the container's file system, and no device or pipe is opened.
func openFile(root int, path string) (fd int, status unix.Stat_t, err error) {
	const resolve = unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_XDEV | unix.RESOLVE_NO_MAGICLINKS
	handle, err := unix.Openat2(root, path, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: resolve})
	if err != nil {
		return -1, status, err
	}
	defer func() { _ = unix.Close(handle) }()
	if err := unix.Fstat(handle, &status); err != nil {
		return -1, status, err
	}
	if status.Mode&unix.S_IFMT != unix.S_IFREG && !isDirectory(status) {
		return -1, status, unix.EINVAL
	}
	// O_NONBLOCK does not wait for a process that has a lease on the file.
	fd, err = unix.Open(fmt.Sprint("/proc/self/fd/", handle), unix.O_RDONLY|unix.O_NOATIME|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	return fd, status, err
}

func isDirectory(status unix.Stat_t) bool { return status.Mode&unix.S_IFMT == unix.S_IFDIR }
