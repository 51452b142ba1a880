package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/share"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// Shares writes back what stopped containers have left in the kernel's cache for their shares. It implements agent.Shares.
//
// The write-back of a share needs its server only if there is something to write, but opening the share always does. Shares
// therefore opens them while the container runs, so that a service can leave a node whose share hangs. It opens the
// container's mounts, which keeps none of the node's mounts busy.
type Shares struct {
	// Sync writes back the file system of a directory. nil means release.SyncFileSystem.
	Sync func(ctx context.Context, dir *os.File) error

	mu     sync.Mutex
	grants map[core.ServiceName]*grantShares
}

// grantShares are the shares that the runs of one grant have had.
type grantShares struct {
	epoch   core.Epoch
	init    int                 // PID of the newest container whose mounts are in mounts
	checked []core.ShareSpec    // the shares that were searched for in that container
	mounts  map[string]*openDir // by device
}

// openDir is a directory that is being opened, which takes as long as its share hangs.
type openDir struct {
	path string // for messages
	done chan struct{}
	file *os.File
	err  error
}

// Track opens those of the shares that a running container has. It does not wait for their servers.
func (s *Shares) Track(r release.Record, shares []core.ShareSpec) {
	table, err := share.TableOf(r.Init.PID)
	if alive, _ := r.Init.Alive(); err != nil || !alive { // checked afterwards, because a PID may be reused
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.grant(r)
	g.init = r.Init.PID
	g.checked = shares
	for path, mount := range table {
		if slices.ContainsFunc(shares, func(spec core.ShareSpec) bool { return spec.HasSource(mount.Source) }) {
			g.open(mount.Device, fmt.Sprintf("/proc/%d/root%s", r.Init.PID, path), path)
		}
	}
}

// WriteBack returns nil if the node's kernel has nothing left to write to the shares for the record's grant. The
// container's processes must have exited.
func (s *Shares) WriteBack(ctx context.Context, r release.Record, shares []core.ShareSpec) error {
	dirs, err := s.mountsOf(r, shares)
	if err != nil {
		return err
	}
	syncDir := s.Sync
	if syncDir == nil {
		syncDir = release.SyncFileSystem
	}
	for _, dir := range dirs {
		select {
		case <-dir.done:
		case <-ctx.Done():
			return fmt.Errorf("the share at %s does not respond", dir.path)
		}
		if dir.err != nil {
			return fmt.Errorf("open the share at %s: %w", dir.path, dir.err)
		}
		if err := syncDir(ctx, dir.file); err != nil {
			return fmt.Errorf("write back the share at %s: %w", dir.path, err)
		}
	}
	return nil
}

// mountsOf returns the mounts that may have data of the grant. It adds the node's own mounts unless Track has opened all
// those of the last container, which is not the case after a restart of keeponed.
func (s *Shares) mountsOf(r release.Record, shares []core.ShareSpec) ([]*openDir, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.grant(r)
	hasFailed := false
	for device, dir := range g.mounts {
		if dir.hasFailed() {
			delete(g.mounts, device)
			hasFailed = true
		}
	}
	if hasFailed {
		g.init = 0
	}
	isLastContainer := g.init != 0 && (r.Init.PID == g.init || r.Init.PID == 0) // a start that has failed has no init
	isUnchecked := func(spec core.ShareSpec) bool {
		return !slices.ContainsFunc(g.checked, func(known core.ShareSpec) bool { return known.Source == spec.Source })
	}
	if !isLastContainer || slices.ContainsFunc(shares, isUnchecked) {
		table, err := share.OwnTable()
		if err != nil {
			return nil, err
		}
		for _, spec := range shares {
			if mount, isMounted := table[spec.Mount]; isMounted && spec.HasSource(mount.Source) {
				g.open(mount.Device, spec.Mount, spec.Mount)
			}
		}
	}
	var dirs []*openDir
	for _, dir := range g.mounts {
		dirs = append(dirs, dir)
	}
	return dirs, nil
}

// Forget closes the shares of a service.
func (s *Shares) Forget(service core.ServiceName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.grants[service].close()
	delete(s.grants, service)
}

// grant returns the entry of the record's grant, which replaces that of an earlier one.
func (s *Shares) grant(r release.Record) *grantShares {
	g := s.grants[r.Service]
	if g != nil && g.epoch == r.Epoch {
		return g
	}
	g.close()
	g = &grantShares{epoch: r.Epoch, mounts: map[string]*openDir{}}
	if s.grants == nil {
		s.grants = map[core.ServiceName]*grantShares{}
	}
	s.grants[r.Service] = g
	return g
}

// open starts to open a mount, unless its file system is open or being opened.
func (g *grantShares) open(device, path, shown string) {
	if dir := g.mounts[device]; dir != nil && !dir.hasFailed() {
		return
	}
	dir := &openDir{path: shown, done: make(chan struct{})}
	g.mounts[device] = dir
	go func() { // not joined: it waits until the server is back, or until keeponed exits
		defer close(dir.done)
		dir.file, dir.err = openDirectory(path)
	}()
}

func (g *grantShares) close() {
	if g == nil {
		return
	}
	for _, dir := range g.mounts {
		go func() { // not joined: closing the last file of a detached mount waits for the server
			<-dir.done
			if dir.file != nil {
				_ = dir.file.Close()
			}
		}()
	}
}

func (d *openDir) hasFailed() bool {
	select {
	case <-d.done:
		return d.err != nil
	default:
		return false
	}
}

// openDirectory opens a directory for reading. If the server squashes root, it does so as the directory's owner.
func openDirectory(path string) (*os.File, error) {
	const flags = unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC
	location, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = unix.Close(location) }()
	fd, err := unix.Openat(location, ".", flags, 0)
	var stat unix.Stat_t
	if errors.Is(err, unix.EACCES) && unix.Fstat(location, &stat) == nil {
		runtime.LockOSThread() // setfsuid applies to one thread
		before, _ := unix.SetfsuidRetUid(int(stat.Uid))
		fd, err = unix.Openat(location, ".", flags, 0)
		_ = unix.Setfsuid(before)
		runtime.UnlockOSThread()
	}
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}
