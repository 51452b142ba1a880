//go:build cgo

package rbd

// #include <rados/librados.h>
import "C"

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/rollback"
)

// Snapshots returns the image's snapshots, the oldest first.
func (i *Image) Snapshots() ([]ceph.Snapshot, error) {
	listed, err := i.img.GetSnapshotNames()
	if err != nil {
		return nil, classify(err, "list snapshots of image "+i.volume.Name())
	}
	snapshots := make([]ceph.Snapshot, 0, len(listed))
	for _, s := range listed {
		// Others belong to mirroring, groups and clones of removed snapshots.
		if kind, err := i.img.GetSnapNamespaceType(s.Id); err != nil || kind != rbd.SnapNamespaceTypeUser {
			continue
		}
		created, err := i.img.GetSnapTimestamp(s.Id)
		if err != nil {
			return nil, classify(err, "read time of snapshot "+s.Name)
		}
		name, own := strings.CutPrefix(s.Name, ceph.OwnPrefix)
		snapshots = append(snapshots, ceph.Snapshot{ID: s.Id, Name: name, Own: own, Size: s.Size, Created: time.Unix(created.Sec, created.Nsec)})
	}
	slices.SortFunc(snapshots, func(a, b ceph.Snapshot) int { return cmp.Compare(a.ID, b.ID) })
	return snapshots, nil
}

// snapshotNamed returns the snapshot with a name. If an operator has created one with the same
// name, it returns keepone's.
func (i *Image) snapshotNamed(name string) (ceph.Snapshot, error) {
	all, err := i.Snapshots()
	if err != nil {
		return ceph.Snapshot{}, err
	}
	if s, ok := ceph.FindSnapshot(all, name); ok {
		return s, nil
	}
	return ceph.Snapshot{}, fail(fault.CodeSnapshot, "image %s has no snapshot %q", i.volume.Name(), name)
}

// NewSnapshot is a snapshot that has an ID from Ceph, but is not in the image yet. Allocating the ID takes a
// commit of the monitors. Add then takes milliseconds.
type NewSnapshot struct {
	header header
	data   *rados.IOContext
	name   string    // with the prefix
	order  omapValue // the rollback request, which no holder has begun to execute
	id     uint64
}

// PrepareSnapshot allocates an ID for a new snapshot. It refuses one of an image that is partly rolled back, or
// that has ceph.MostSnapshots.
func (i *Image) PrepareSnapshot(name string) (*NewSnapshot, error) {
	return i.prepareSnapshot(name, ceph.MostSnapshots)
}

func (i *Image) prepareSnapshot(name string, most int) (*NewSnapshot, error) {
	h, err := i.header()
	if err != nil {
		return nil, err
	}
	data, err := i.dataPool()
	if err != nil {
		return nil, err
	}
	seen, err := i.Look()
	if err != nil {
		return nil, err
	}
	order, err := rollback.MayKeep(context.Background(), rollbackImage{image: i})
	if err != nil {
		return nil, err
	}
	if _, err := i.snapshotNamed(name); err == nil {
		return nil, fail(fault.CodeSnapshot, "image %s already has a snapshot %q", i.volume.Name(), name)
	}
	if seen.Snapshots >= most {
		return nil, fail(fault.CodeSnapshot, "image %s has %d snapshots, and the kernel maps no image with more than %d: remove some first, `rbd snap ls %[1]s` lists them",
			h.name, seen.Snapshots, ceph.MappableSnapshots)
	}
	s := &NewSnapshot{header: h, data: data, name: ceph.OwnPrefix + name, order: omapValue{"metadata_" + rollbackKey, []byte(order)}}
	var id C.uint64_t
	if ret := C.rados_ioctx_selfmanaged_snap_create(C.rados_ioctx_t(data.Pointer()), &id); ret < 0 {
		return nil, classify(refusedByMon{cephErrno{unix.Errno(-ret)}}, "get a number for the snapshot")
	}
	s.id = uint64(id)
	return s, nil
}

// dataPool returns the pool that stores the image's data. Snapshot IDs are allocated in that pool.
func (i *Image) dataPool() (*rados.IOContext, error) {
	id, err := i.img.GetDataPoolID()
	if err != nil {
		return nil, classify(err, "read data pool of image")
	}
	pool, err := i.conn.conn.GetPoolByID(id)
	if err != nil {
		return nil, classify(err, "read name of the data pool")
	}
	return i.conn.ioctx(pool, i.volume.Namespace)
}

// Add adds the snapshot to the image. When it returns nil, later writes of the holder don't change the snapshot.
func (s *NewSnapshot) Add() error {
	in := binary.LittleEndian.AppendUint32(nil, uint32(len(s.name)))
	in = append(in, s.name...)
	in = binary.LittleEndian.AppendUint64(in, s.id)
	// The comparison fails once a holder has begun to roll the image back.
	err := s.header.exec("rbd", "snapshot_add", in, &s.order)
	switch errno(err) {
	case unix.ECANCELED:
		return fail(fault.CodeSnapshot, "image %s is being rolled back, and a snapshot would mix two states: repeat this when the service has started", s.header.name)
	case unix.EEXIST:
		return fail(fault.CodeSnapshot, "image %s already has a snapshot %q", s.header.name, strings.TrimPrefix(s.name, ceph.OwnPrefix))
	case unix.ESTALE:
		return fail(fault.CodeBusy, "another snapshot of image %s was taken at the same time", s.header.name)
	}
	if err != nil {
		return classify(err, "add snapshot to image "+s.header.name)
	}
	return s.header.notify()
}

// Drop removes the snapshot from the image, if it was added, and releases its ID.
func (s *NewSnapshot) Drop() error { return s.header.dropSnapshot(s.data, s.id) }

// RemoveSnapshot removes a snapshot that keepone created.
func (i *Image) RemoveSnapshot(name string) error {
	s, err := i.snapshotNamed(name)
	if err != nil {
		return err
	}
	if !s.Own {
		return fail(fault.CodeSnapshot, "keepone did not create snapshot %q, and does not remove it: `rbd snap rm %s@%[1]s`", s.Name, i.volume.Name())
	}
	if err := rollback.MayRemove(context.Background(), rollbackImage{image: i}, s); err != nil {
		return err
	}
	h, err := i.header()
	if err != nil {
		return err
	}
	data, err := i.dataPool()
	if err != nil {
		return err
	}
	return h.dropSnapshot(data, s.ID)
}

// dropSnapshot removes a snapshot from the header before Ceph deletes its data, so that the image never refers to
// deleted data.
func (h header) dropSnapshot(data *rados.IOContext, id uint64) error {
	err := h.exec("rbd", "snapshot_remove", binary.LittleEndian.AppendUint64(nil, id), nil)
	switch errno(err) {
	case unix.EBUSY:
		return fail(fault.CodeBusy, "the snapshot is protected or has clones: `rbd children --all %s` lists them", h.name)
	case unix.ENOENT:
		err = nil // it was not added
	}
	if err != nil {
		return classify(err, "remove snapshot from image "+h.name)
	}
	notified := h.notify()
	if ret := C.rados_ioctx_selfmanaged_snap_remove(C.rados_ioctx_t(data.Pointer()), C.rados_snap_t(id)); ret < 0 {
		return errors.Join(notified, classify(refusedByMon{cephErrno{unix.Errno(-ret)}}, "release the number of the snapshot"))
	}
	return notified
}
