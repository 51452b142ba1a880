//go:build cgo

package rbd

// #include <errno.h>
// #include <stdlib.h>
// #include <rados/librados.h>
import "C"

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/rollback"
)

// rollbackKey is in the image's metadata while the image has to be rolled back.
const rollbackKey = "keepone.rollback"

const (
	// rollbackClients is how many objects are rolled back at the same time.
	rollbackClients = 16
	// rollbackStep is how many objects are compared with the snapshot at a time. A rollback can be
	// interrupted after each step, and between two objects that differ.
	rollbackStep = 2048
	// compareAtOnce is how many objects librbd compares at the same time. Its default is 10.
	compareAtOnce = "64"
	// saveRollbackEvery is how often the progress is stored in the image. After a power cut, the next
	// holder repeats what came later.
	saveRollbackEvery = time.Second / 2
)

// OrderRollback makes the next holder roll the image back to a snapshot. It replaces a request that no holder has
// begun to execute.
func (i *Image) OrderRollback(to, saved string) error {
	if _, err := i.header(); err != nil { // refuses features that keepone can't roll back
		return err
	}
	return rollback.Order(context.Background(), rollbackImage{image: i}, to, saved)
}

// CheckRollback returns a failure with CodeRollback if the image has to be rolled back before it is used. It
// ignores a request that no holder has begun to execute and that is not committed in the cluster. text is the
// stored request that Look has found. Without one, no further query is sent to Ceph.
func (i *Image) CheckRollback(text string, requested bool) error {
	if text == "" {
		return nil
	}
	return rollback.Check(context.Background(), rollbackImage{image: i}, requested)
}

// RollBack executes the order in the image's metadata, as rollback.Carry does. The lock is held. progress is
// called after each step and each object that differed, by several goroutines.
func (h *Holder) RollBack(ctx context.Context, progress func(percent int)) (note string, err error) {
	return rollback.Carry(ctx, rollbackImage{&Image{conn: h.conn, volume: h.volume, img: h.img}, progress})
}

// rollbackImage implements rollback.Image. Only Restore uses its context: a single call of Ceph can't be
// interrupted.
type rollbackImage struct {
	image    *Image
	progress func(percent int)
}

func (r rollbackImage) Order(context.Context) (string, error) {
	text, err := r.image.img.GetMetadata(rollbackKey)
	if errors.Is(err, rbd.ErrNotFound) {
		return "", nil
	}
	return text, classify(err, "read "+rollbackKey+" of image")
}

func (r rollbackImage) Replace(_ context.Context, was, is string) error {
	name := r.image.volume.Name()
	if is == "" {
		return classify(r.image.img.RemoveMetadata(rollbackKey), "remove the rollback request of image "+name)
	}
	h, err := r.image.header()
	if err != nil {
		return err
	}
	err = compareAndSet(h.ioctx, h.object, "metadata_"+rollbackKey, was, is)
	if errors.Is(err, unix.ECANCELED) {
		return fail(fault.CodeBusy, "another rollback of image %s was requested at the same time: the next start carries that one out", name)
	}
	if err != nil {
		return classify(cephErrno{err}, "store the rollback request of image "+name)
	}
	return nil
}

func (r rollbackImage) Snapshots(context.Context) ([]ceph.Snapshot, error) {
	return r.image.Snapshots()
}

// Keep uses the reserve of ceph.MostSnapshots: without its snapshot a rollback could not be undone.
func (r rollbackImage) Keep(_ context.Context, name string) error {
	s, err := r.image.prepareSnapshot(name, ceph.MappableSnapshots)
	if err != nil {
		return err
	}
	return s.Add()
}

func (r rollbackImage) Restore(ctx context.Context, to ceph.Snapshot, done uint64, save func(done uint64) error) error {
	size, err := r.image.img.GetSize()
	if err != nil {
		return classify(err, "read size of image")
	}
	if to.Size > size {
		if _, err := r.image.Grow(ctx, to.Size); err != nil {
			return err
		}
	}
	return r.image.rollBackObjects(ctx, to, done, save, r.progress)
}

// rollBackObjects restores each object of the image from the snapshot. The OSDs do that without moving data to
// this node. The image keeps its size. The first `done` objects are rolled back already.
func (i *Image) rollBackObjects(ctx context.Context, to ceph.Snapshot, done uint64, save func(done uint64) error, progress func(percent int)) error {
	if err := i.conn.conn.SetConfigOption("rbd_concurrent_management_ops", compareAtOnce); err != nil {
		return classify(err, "choose how many objects are compared at once")
	}
	// Opened after the request was marked as begun. It has every snapshot that was accepted before.
	fresh, err := i.conn.open(i.volume, true)
	if err != nil {
		return err
	}
	defer func() { _ = fresh.Close() }()
	c, err := newComparison(fresh, to)
	if err != nil {
		return err
	}
	data, err := i.dataForRollback(fresh)
	if err != nil {
		return err
	}
	defer data.Destroy()
	percent := func() int { return int(done * 100 / c.objects) }
	if err := c.findPresent(ctx, data, func() { progress(percent()) }); err != nil {
		return err
	}
	for saved := time.Now(); done < c.objects; {
		end := min(done+rollbackStep, c.objects)
		changed, err := c.changed(done, end)
		if err != nil {
			return err
		}
		did, err := rollBackEach(ctx, data, c.prefix, changed, to.ID, func(n uint64) { progress(int(n * 100 / c.objects)) })
		if err != nil {
			done = changed[did]
			return errors.Join(fmt.Errorf("roll back image %s: %w", i.volume.Name(), err), save(done))
		}
		done = end
		progress(percent())
		if ctx.Err() != nil {
			return errors.Join(fmt.Errorf("roll back image %s: %w", i.volume.Name(), context.Cause(ctx)), save(done))
		}
		if time.Since(saved) >= saveRollbackEvery {
			if err := save(done); err != nil {
				return err
			}
			saved = time.Now()
		}
	}
	progress(100)
	return nil
}

// rollBackEach rolls objects back, and returns how many of them, from the first on, are done. That is all of them
// if there is not an error. It calls each after each one.
func rollBackEach(ctx context.Context, data *rados.IOContext, prefix string, objects []uint64, to uint64, each func(uint64)) (done int, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var mu sync.Mutex
	next, failed := 0, len(objects)
	take := func() (n int, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() != nil || next == len(objects) {
			return 0, false
		}
		next++
		return next - 1, true
	}
	var group sync.WaitGroup
	for range min(rollbackClients, len(objects)) {
		group.Go(func() {
			for n, ok := take(); ok; n, ok = take() {
				if err := rollBackObject(data, objectName(prefix, objects[n]), to); err != nil {
					cancel(err)
					mu.Lock()
					failed = min(failed, n)
					mu.Unlock()
					return
				}
				each(objects[n])
			}
		})
	}
	group.Wait()
	done = min(next, failed)
	if done == len(objects) {
		return done, nil
	}
	return done, context.Cause(ctx)
}

func objectName(prefix string, number uint64) string { return fmt.Sprintf("%s.%016x", prefix, number) }

// dataForRollback returns a connection of its own to the data's pool. What is written on it leaves
// the image's snapshots as they are.
func (i *Image) dataForRollback(img *rbd.Image) (*rados.IOContext, error) {
	pool, err := i.conn.dataOf(img, i.volume.Namespace)
	if err != nil {
		return nil, err
	}
	data, err := i.conn.conn.OpenIOContext(pool.pool)
	if err != nil {
		return nil, classify(err, "open pool "+pool.pool)
	}
	data.SetNamespace(i.volume.Namespace)
	listed, err := img.GetSnapshotNames()
	if err != nil {
		data.Destroy()
		return nil, classify(err, "list snapshots of image")
	}
	ids := make([]C.rados_snap_t, 0, len(listed)) // the newest first
	for _, s := range listed {
		ids = append(ids, C.rados_snap_t(s.Id))
	}
	slices.Sort(ids)
	slices.Reverse(ids)
	if len(ids) == 0 {
		data.Destroy()
		return nil, fail(fault.CodeSnapshot, "image %s has no snapshots", i.volume.Name())
	}
	if ret := C.rados_ioctx_selfmanaged_snap_set_write_ctx(C.rados_ioctx_t(data.Pointer()), ids[0], &ids[0], C.int(len(ids))); ret < 0 {
		data.Destroy()
		return nil, classify(cephErrno{unix.Errno(-ret)}, "keep the image's snapshots")
	}
	return data, nil
}

func rollBackObject(data *rados.IOContext, object string, to uint64) error {
	name := C.CString(object)
	defer C.free(unsafe.Pointer(name))
	ret := C.rados_ioctx_selfmanaged_snap_rollback(C.rados_ioctx_t(data.Pointer()), name, C.rados_snap_t(to))
	if ret < 0 && -ret != C.ENOENT {
		return classify(cephErrno{unix.Errno(-ret)}, "roll back "+object)
	}
	return nil
}
