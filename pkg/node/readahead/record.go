package readahead

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// collectEvery is the pause between two readings of the kernel's events. The kernel merges repeated events meanwhile.
	// A container opens fewer than usualLead new files in this time.
	collectEvery = 25 * time.Millisecond
	// eventsAtOnce limits the open descriptors, because each event has one.
	eventsAtOnce = 256
	// maxFileSize is how much of one file is recorded.
	maxFileSize = 64 << 20
	// maxDataSize replaces it below /var. It covers the pages that InnoDB reads in each recovery. The rest of a large database
	// is not what a start waits for.
	maxDataSize = 8 << 20
)

// unread contains the directories whose files a start writes, but does not read.
var unread = []string{"/var/log/", "/tmp/", "/var/tmp/"}

// recorder collects the files and directories that other processes open on one file system.
type recorder struct {
	events int               // a descriptor of fanotify
	onOpen func(path string) // is called when a file is opened for the first time
	quit   chan struct{}
	done   sync.WaitGroup

	mu     sync.Mutex
	seen   map[uint64]bool // by inode
	opened []openedFile
}

type openedFile struct {
	path  string // as the process that opened it sees it
	inode uint64
}

func startRecording(mount string, onOpen func(path string)) (*recorder, error) {
	const flags = unix.FAN_CLASS_NOTIF | unix.FAN_CLOEXEC | unix.FAN_NONBLOCK
	events, err := unix.FanotifyInit(flags, unix.O_RDONLY|unix.O_NOATIME|unix.O_NONBLOCK|unix.O_CLOEXEC|unix.O_LARGEFILE)
	if err != nil {
		return nil, fmt.Errorf("record the files of a start: fanotify: %w", err)
	}
	if err := unix.FanotifyMark(events, unix.FAN_MARK_ADD|unix.FAN_MARK_FILESYSTEM, unix.FAN_OPEN|unix.FAN_ONDIR, unix.AT_FDCWD, mount); err != nil {
		_ = unix.Close(events)
		return nil, fmt.Errorf("record the files of a start: watch %s: %w", mount, err)
	}
	r := &recorder{events: events, onOpen: onOpen, quit: make(chan struct{}), seen: map[uint64]bool{}}
	r.done.Go(func() {
		for {
			select {
			case <-r.quit:
				return
			case <-time.After(collectEvery):
				r.collect()
			}
		}
	})
	return r, nil
}

func (r *recorder) stop() {
	close(r.quit)
	r.done.Wait()
	_ = unix.Close(r.events)
}

// files returns the files that were opened so far.
func (r *recorder) files() []openedFile {
	r.collect()
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.opened)
}

// collect handles the events that are waiting. The kernel's queue has room for 16,384, so it needs no more rounds than that.
func (r *recorder) collect() {
	const queueLength = 16384
	r.mu.Lock()
	defer r.mu.Unlock()
	events := make([]unix.FanotifyEventMetadata, eventsAtOnce) // without further options all events have this size
	size := int(unsafe.Sizeof(events[0]))
	self := os.Getpid()
	for range queueLength / eventsAtOnce {
		n, err := unix.Read(r.events, unsafe.Slice((*byte)(unsafe.Pointer(&events[0])), len(events)*size))
		if err != nil {
			return
		}
		for _, event := range events[:n/size] {
			if event.Fd < 0 {
				continue // the queue was full
			}
			if int(event.Pid) != self {
				r.note(int(event.Fd))
			}
			_ = unix.Close(int(event.Fd))
		}
	}
}

// note adds the file of an event, unless it is known. It needs r.mu.
func (r *recorder) note(fd int) {
	var status unix.Stat_t
	if unix.Fstat(fd, &status) != nil || r.seen[status.Ino] || len(r.opened) >= maxFiles {
		return
	}
	r.seen[status.Ino] = true
	path, err := os.Readlink(fmt.Sprint("/proc/self/fd/", fd))
	isUnread := slices.ContainsFunc(unread, func(dir string) bool { return strings.HasPrefix(path, dir) })
	if err == nil && !isUnread {
		r.opened = append(r.opened, openedFile{path: path, inode: status.Ino})
		r.onOpen(path)
	}
}

// cachedParts returns the parts of the files that are in the page cache. It omits the files that are not at their path in the
// container, such as those that were deleted, or opened from outside.
func cachedParts(ctx context.Context, root int, opened []openedFile) list {
	var files list
	for _, one := range opened {
		if ctx.Err() != nil {
			break
		}
		fd, status, err := openFile(root, one.path)
		if err != nil {
			continue
		}
		if status.Ino == one.inode {
			files = append(files, file{Path: one.path, Parts: residentParts(fd, min(status.Size, recordedSize(one.path)))})
		}
		_ = unix.Close(fd)
	}
	return files
}

// recordedSize returns how much of a file is recorded.
func recordedSize(path string) int64 {
	if strings.HasPrefix(path, "/var/") {
		return maxDataSize
	}
	return maxFileSize
}

// residentParts returns the ranges in the first size bytes of a file that are in the page cache.
func residentParts(fd int, size int64) []part {
	mapped, err := unix.Mmap(fd, 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil // it is empty, or a directory
	}
	defer func() { _ = unix.Munmap(mapped) }()
	pageSize := int64(os.Getpagesize())
	pages := make([]byte, (size+pageSize-1)/pageSize)
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(size), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		return nil
	}
	var parts []part
	for i, flags := range pages {
		offset := int64(i) * pageSize
		last := len(parts) - 1
		switch {
		case flags&1 == 0:
		case last >= 0 && parts[last][0]+parts[last][1] == offset:
			parts[last][1] += pageSize
		default:
			parts = append(parts, part{offset, pageSize})
		}
	}
	return parts
}
