package imagefs

import (
	"sync"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

type memory struct {
	mu    sync.Mutex
	bytes []byte
	fail  error // of the next operations
}

func (m *memory) Size() (uint64, error) { return uint64(len(m.bytes)), nil }

func (m *memory) with(op func()) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fail != nil {
		return m.fail
	}
	op()
	return nil
}

func (m *memory) ReadAt(p []byte, off int64) (int, error) {
	return len(p), m.with(func() { copy(p, m.bytes[off:]) })
}

func (m *memory) WriteAt(p []byte, off int64) (int, error) {
	return len(p), m.with(func() { copy(m.bytes[off:], p) })
}
func (m *memory) Flush() error { return m.with(func() {}) }
func (m *memory) Zero(off, length int64) error {
	return m.with(func() { clear(m.bytes[off : off+length]) })
}

func newFiles() (*files, *memory) {
	m := &memory{bytes: make([]byte, 1<<16)}
	f := &files{v: &volume{dev: m}}
	f.v.size.Store(1 << 16)
	return f, m
}

func (f *files) put(off uint64, text string) fuse.Status {
	_, status := f.Write(nil, &fuse.WriteIn{Offset: off}, []byte(text))
	return status
}

// TestLostForGood: after a failed write the device stays lost (I6, I8), because Linux treats the
// page as written. Only a failed read has no consequences.
func TestLostForGood(t *testing.T) {
	t.Parallel()
	read := func(f *files) fuse.Status {
		_, status := f.Read(nil, &fuse.ReadIn{}, make([]byte, 4))
		return status
	}
	write := func(f *files) fuse.Status { return f.put(0, "late") }
	flush := func(f *files) fuse.Status { return f.Fsync(nil, nil) }
	discard := func(f *files) fuse.Status {
		return f.Fallocate(nil, &fuse.FallocateIn{Length: 4, Mode: unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE})
	}
	for name, test := range map[string]struct {
		err  error
		do   func(*files) fuse.Status
		lost bool
	}{
		"cut off":                {unix.ESHUTDOWN, write, true},
		"cut off, seen late":     {unix.ESHUTDOWN, read, true},
		"lock lost":              {unix.EROFS, write, true},
		"failed flush":           {unix.ENOSPC, flush, true},
		"pool full":              {unix.ENOSPC, write, true},
		"wrong caps for a while": {unix.EPERM, write, true},
		"one bad block":          {unix.EIO, write, true},
		"half a discard":         {unix.EIO, discard, true},
		"unreadable block":       {unix.EIO, read, false},
		"read without caps":      {unix.EPERM, read, false},
	} {
		f, m := newFiles()
		if status := f.put(0, "fine"); !status.Ok() {
			t.Fatal(status)
		}
		m.fail = test.err
		if status := test.do(f); status != fuse.EIO {
			t.Errorf("%s: %v, want EIO", name, status)
		}
		m.bytes = m.bytes[:1<<15] // a lost device is not even asked for its size
		if asked := f.v.Size() != 1<<16; asked == test.lost {
			t.Errorf("%s: asked for its size: %t", name, asked)
		}
		m.bytes = m.bytes[:1<<16]
		m.fail = nil // Ceph works again
		for what, do := range map[string]func(*files) fuse.Status{"read": read, "write": write, "flush": flush, "discard": discard} {
			if status := do(f); status.Ok() == test.lost {
				t.Errorf("%s: %s afterwards: %v", name, what, status)
			}
		}
		if f.v.errors.Load() == 0 {
			t.Errorf("%s: no error counted", name)
		}
	}
}

// TestChanged: a client that only ever read leaves nothing behind that could land late.
func TestChanged(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		do      func(*files)
		changed bool
	}{
		"read":       {func(f *files) { _, _ = f.Read(nil, &fuse.ReadIn{}, make([]byte, 4)) }, false},
		"flush":      {func(f *files) { _ = f.Fsync(nil, nil) }, false},
		"write":      {func(f *files) { _ = f.put(0, "late") }, true},
		"write zero": {func(f *files) { _ = f.Fallocate(nil, &fuse.FallocateIn{Length: 4, Mode: unix.FALLOC_FL_ZERO_RANGE}) }, true},
	} {
		f, m := newFiles()
		m.fail = unix.EIO
		test.do(f)
		if got := f.v.changed.Load(); got != test.changed {
			t.Errorf("%s: changed %t", name, got)
		}
	}
}

func TestZeroAndEnd(t *testing.T) {
	t.Parallel()
	f, m := newFiles()
	f.put(1000, "data")
	for _, mode := range []uint32{unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE, unix.FALLOC_FL_ZERO_RANGE} {
		if status := f.Fallocate(nil, &fuse.FallocateIn{Offset: 1001, Length: 2, Mode: mode}); !status.Ok() {
			t.Fatal(status)
		}
	}
	if got := string(m.bytes[1000:1004]); got != "d\x00\x00a" {
		t.Errorf("punched: %q", got)
	}
	if status := f.Fallocate(nil, &fuse.FallocateIn{Offset: 0, Length: 1 << 30, Mode: unix.FALLOC_FL_ZERO_RANGE}); !status.Ok() {
		t.Errorf("zero beyond the end: %v", status)
	}
	if status := f.Fallocate(nil, &fuse.FallocateIn{Length: 1}); status.Ok() {
		t.Error("plain fallocate is not served")
	}
	if res, status := f.Read(nil, &fuse.ReadIn{Offset: 1 << 20}, make([]byte, 8)); !status.Ok() || res.Size() != 0 {
		t.Errorf("read beyond the end: %d bytes, %v", res.Size(), status)
	}
}
