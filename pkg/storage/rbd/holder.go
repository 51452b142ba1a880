//go:build cgo

package rbd

import (
	"context"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Holder is the new holder's data client. It implements takeover.Holder, and imagefs.Device once it has the lock.
type Holder struct {
	conn    *Conn
	volume  core.VolumeSpec
	address string
	ioctx   *rados.IOContext
	img     *rbd.Image
}

// Hold creates a Holder on a data connection. Lock opens the image later, after the barrier.
func (c *Conn) Hold(volume core.VolumeSpec) (*Holder, error) {
	address, err := c.Address()
	if err != nil {
		return nil, err
	}
	ioctx, err := c.pool(volume)
	if err != nil {
		return nil, err
	}
	return &Holder{conn: c, volume: volume, address: address, ioctx: ioctx}, nil
}

// Address returns the address of the client that the next holder will have to cut off.
func (h *Holder) Address() string { return h.address }

// Barrier implements takeover.Holder.
func (h *Holder) Barrier(ctx context.Context) error { return h.conn.Barrier(ctx) }

// Open opens the image and begins to watch it. Lock does it if it was not done.
func (h *Holder) Open() error {
	if h.img != nil {
		return nil
	}
	img, err := h.conn.open(h.volume, false)
	if err != nil {
		return err
	}
	h.img = img
	return nil
}

// Lock implements takeover.Holder. In managed mode librbd does not pass the lock to other clients.
func (h *Holder) Lock(context.Context) error {
	if err := h.Open(); err != nil {
		return err
	}
	err := h.img.LockAcquire(rbd.LockModeExclusive)
	switch errno(err) {
	case unix.EROFS, unix.EBUSY:
		return fail(fault.CodeImageStranger, "image %s is locked by a running client%s", h.volume.Name(), h.owner())
	}
	return classify(err, "take lock of "+h.volume.Name())
}

func (h *Holder) owner() string {
	owners, err := h.img.LockGetOwners()
	if err != nil || len(owners) == 0 {
		return ""
	}
	return ": " + owners[0].Owner
}

// Unlock implements takeover.Holder.
func (h *Holder) Unlock(context.Context) error {
	return classify(h.img.LockRelease(), "release lock of "+h.volume.Name())
}

// RaiseEpoch implements takeover.Holder.
func (h *Holder) RaiseEpoch(ctx context.Context, to core.Epoch) (core.Epoch, error) {
	return raiseEpoch(ctx, h.ioctx, h.img, to)
}

// Close closes the image and the client.
func (h *Holder) Close() error {
	var err error
	if h.img != nil {
		err = classify(h.img.Close(), "close "+h.volume.Name())
	}
	h.conn.Close()
	return err
}

// Size is the image's size in bytes now.
func (h *Holder) Size() (uint64, error) {
	size, err := h.img.GetSize()
	return size, ioErrno(err)
}

// ReadAt reads all of p or fails with an errno.
func (h *Holder) ReadAt(p []byte, off int64) (int, error) {
	n, err := h.img.ReadAt(p, off)
	return n, ioErrno(err)
}

// WriteAt writes all of p or fails with an errno. Only Flush makes it durable.
func (h *Holder) WriteAt(p []byte, off int64) (int, error) {
	n, err := h.img.WriteAt(p, off)
	return n, ioErrno(err)
}

// Flush returns once all that was written before is in the cluster (I8).
func (h *Holder) Flush() error { return ioErrno(h.img.Flush()) }

var zeros [512]byte

// zeroAtOnce is the largest request: librbd refuses 2 GiB, and a loop device requests up to 4 GiB.
const zeroAtOnce = 1 << 30

// Zero makes a range read as zeros, and frees its space. librbd's discard may leave parts of the range unchanged.
// Writing zeros does not, and also frees whole objects.
func (h *Holder) Zero(off, length int64) error {
	for end := off + length; off < end; off += zeroAtOnce {
		if _, err := h.img.WriteSame(uint64(off), uint64(min(zeroAtOnce, end-off)), zeros[:], rados.OpFlagNone); err != nil {
			return ioErrno(err)
		}
	}
	return nil
}

// ioErrno returns the errno of a librbd error, EIO if it has none.
func ioErrno(err error) error {
	if err == nil {
		return nil
	}
	if n := errno(err); n != 0 {
		return n
	}
	return unix.EIO
}

// Resize sets the size of an image that is being restored. The lock is held.
func (h *Holder) Resize(size uint64) error {
	return classify(h.img.Resize(size), "give image "+h.volume.Name()+" its size")
}
