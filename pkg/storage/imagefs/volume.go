// Package imagefs exposes a user-space block device as the file `image` in a FUSE file system of its own.
package imagefs

import (
	"errors"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// Device is the storage behind the file. Errors are unix.Errno. All methods are safe for concurrent
// use.
type Device interface {
	Size() (uint64, error)
	ReadAt(p []byte, off int64) (int, error)
	WriteAt(p []byte, off int64) (int, error)
	Flush() error
	Zero(off, length int64) error
}

// volume guards a Device: once it is lost, it stays lost.
type volume struct {
	dev     Device
	lost    atomic.Bool
	changed atomic.Bool // it was asked to write or to zero something
	errors  atomic.Uint64
	size    atomic.Uint64 // as it was last known
}

// Size does not query a lost device, because Ceph's library might wait indefinitely, and so would the unmount of
// the file.
func (v *volume) Size() uint64 {
	if !v.lost.Load() {
		if size, err := v.dev.Size(); err == nil {
			v.size.Store(size)
		}
	}
	return v.size.Load()
}

// note counts err and returns EIO for it. change is true if the operation writes, zeroes or flushes.
func (v *volume) note(err error, change bool) syscall.Errno {
	if err == nil {
		return 0
	}
	v.errors.Add(1)
	var n unix.Errno
	_ = errors.As(err, &n)
	switch {
	case change, n == unix.ESHUTDOWN, n == unix.EROFS, n == unix.ENOTCONN, n == unix.ETIMEDOUT:
		// Linux treats a page that it failed to write as written. After a failed flush it is unknown what is on
		// disk, and the next flush could succeed without the data (I8). A client that was cut off, or lost the
		// lock, must not write again, whatever Ceph reports later (I6).
		v.lost.Store(true)
	}
	return unix.EIO
}

// do runs one operation unless the device is lost. If another operation finds the device lost meanwhile, an error
// of this one counts as that loss.
func (v *volume) do(change bool, op func() error) syscall.Errno {
	if v.lost.Load() {
		v.errors.Add(1)
		return unix.EIO
	}
	if n := v.note(op(), change); n != 0 {
		return n
	}
	if v.lost.Load() {
		// A success that coincides with the loss of the device is not reported, because the caller would rely on it.
		v.errors.Add(1)
		return unix.EIO
	}
	return 0
}
