package rbd

// #include <errno.h>
// #include <stdlib.h>
// #include <rados/librados.h>
import "C"

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/pkg/node/worker"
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

// OrderRollback makes the next holder roll the image back to a snapshot. It replaces an order that
// no holder has begun to carry out.
func (i *Image) OrderRollback(to, saved string) error {
	if _, err := i.header(); err != nil { // refuses features that keepone can't roll back
		return err
	}
	target, err := i.snapshotNamed(to)
	if err != nil {
		return err
	}
	id, err := i.img.GetId()
	if err != nil {
		return classify(err, "read id of image")
	}
	ioctx, err := i.conn.pool(i.volume)
	if err != nil {
		return err
	}
	seen, err := i.Look()
	if err != nil {
		return err
	}
	before, begun, err := i.pendingRollback(seen.Rollback)
	switch {
	case err != nil:
		return err
	case begun:
		return fail(worker.CodeBusy, "image %s is being rolled back to %s", i.volume.Name(), before.Name)
	}
	order, err := json.Marshal(worker.Rollback{To: target.ID, Name: to, Saved: saved})
	if err != nil {
		return fmt.Errorf("encode rollback: %w", err)
	}
	err = compareAndSet(ioctx, "rbd_header."+id, "metadata_"+rollbackKey, seen.Rollback, string(order))
	if errors.Is(err, unix.ECANCELED) {
		return fail(worker.CodeBusy, "another rollback of image %s was requested at the same time", i.volume.Name())
	}
	if err != nil {
		return classify(cephErrno{err}, "order the rollback of image "+i.volume.Name())
	}
	return nil
}

// pendingRollback decodes an order, and reports whether a holder has begun to carry it out.
func (i *Image) pendingRollback(text string) (order worker.Rollback, begun bool, err error) {
	if text == "" {
		return order, false, nil
	}
	if err := json.Unmarshal([]byte(text), &order); err != nil {
		return order, false, fail(worker.CodeRollback, "image metadata %s is %q, which is no order: %v", rollbackKey, text, err)
	}
	all, err := i.Snapshots()
	if err != nil {
		return order, false, err
	}
	saved, ok := ceph.FindSnapshot(all, order.Saved)
	return order, order.Begun || ok && saved.Own, nil
}

// unneeded returns an error if a rollback needs the snapshot.
func (i *Image) unneeded(s ceph.Snapshot) error {
	seen, err := i.Look()
	if err != nil {
		return err
	}
	order, begun, err := i.pendingRollback(seen.Rollback)
	if err == nil && begun && (s.ID == order.To || s.Name == order.Saved) {
		err = fail(worker.CodeSnapshot, "image %s is being rolled back, and needs snapshot %s: wait until the service has started", i.volume.Name(), s.Name)
	}
	return err
}

// CheckRollback returns a failure with CodeRollback if the image has to be rolled back before it is
// used. It removes an order that no holder has begun to carry out and that nobody waits for.
func (i *Image) CheckRollback(text string, requested bool) error {
	order, begun, err := i.pendingRollback(text)
	switch {
	case err != nil || text == "":
		return err
	case !begun && !requested:
		return classify(i.img.RemoveMetadata(rollbackKey), "remove an old order to roll back")
	}
	return fail(worker.CodeRollback, "the image has to be rolled back to %s first", order.Name)
}

// RollBack carries out the order in the image's metadata. It first keeps the present state as a
// snapshot. The lock is held. If it is interrupted at any moment, the next call continues it. note
// says what was done instead, if the snapshot has been removed since the order. progress is called
// after each step and each object that differed, by several goroutines.
func (h *Holder) RollBack(ctx context.Context, progress func(percent int)) (note string, err error) {
	i := &Image{conn: h.conn, volume: h.volume, img: h.img}
	seen, err := i.Look()
	if err != nil || seen.Rollback == "" {
		return "", err
	}
	order, begun, err := i.pendingRollback(seen.Rollback)
	if err != nil {
		return "", err
	}
	all, err := i.Snapshots()
	if err != nil {
		return "", err
	}
	at := slices.IndexFunc(all, func(s ceph.Snapshot) bool { return s.ID == order.To })
	switch {
	case at < 0 && !begun:
		note = fmt.Sprintf("snapshot %s has been removed: the volume is not rolled back", order.Name)
		return note, i.endRollback()
	case at < 0:
		note = fmt.Sprintf("snapshot %s has been removed: the volume gets back the state before the rollback", order.Name)
		at = slices.IndexFunc(all, func(s ceph.Snapshot) bool { return s.Own && s.Name == order.Saved })
	case !begun:
		if err := i.takeSnapshot(order.Saved); err != nil {
			return "", err
		}
	}
	if at < 0 {
		return "", fail(worker.CodeRollback, "image %s is only partly rolled back, and snapshots %s and %s have been removed: restore it from a backup", i.volume.Name(), order.Name, order.Saved)
	}
	to := all[at]
	if to.ID != order.To { // what was done for the other snapshot has to be undone
		order.To, order.Name, order.Done = to.ID, to.Name, 0
	}
	order.Begun = true
	stored := &storedOrder{image: i, text: seen.Rollback}
	if err := stored.save(order); err != nil {
		return "", err
	}
	if to.Size > seen.Size {
		if _, err := i.Grow(ctx, to.Size); err != nil {
			return "", err
		}
	}
	if err := i.rollBackObjects(ctx, to, order, stored, progress); err != nil {
		return "", err
	}
	return note, i.endRollback()
}

// storedOrder is the order in the image's metadata. It makes later holders continue the rollback,
// whatever happens to its snapshots.
type storedOrder struct {
	image *Image
	text  string // as it is stored
	at    time.Time
}

// save replaces the order, unless another client has changed it since.
func (s *storedOrder) save(order worker.Rollback) error {
	text, err := json.Marshal(order)
	if err != nil {
		return fmt.Errorf("encode rollback: %w", err)
	}
	name := s.image.volume.Name()
	h, err := s.image.header()
	if err != nil {
		return err
	}
	err = compareAndSet(h.ioctx, h.object, "metadata_"+rollbackKey, s.text, string(text))
	if errors.Is(err, unix.ECANCELED) {
		return fail(worker.CodeBusy, "the rollback of image %s was ordered again at the same time: the next start carries the new order out", name)
	}
	if err != nil {
		return classify(cephErrno{err}, "store the progress of the rollback in image "+name)
	}
	s.text, s.at = string(text), time.Now()
	return nil
}

func (i *Image) endRollback() error {
	return classify(i.img.RemoveMetadata(rollbackKey), "mark image "+i.volume.Name()+" as rolled back")
}

// takeSnapshot takes a snapshot of an image that no other client writes to. It uses the reserve of
// ceph.MostSnapshots: without its snapshot a rollback could not be undone.
func (i *Image) takeSnapshot(name string) error {
	s, err := i.prepareSnapshot(name, ceph.MappableSnapshots)
	if err != nil {
		return err
	}
	return s.Add()
}

// rollBackObjects makes each object of the image as it was in the snapshot. The OSDs do that
// without moving data to this node. The image keeps its size. Objects before order.Done are rolled
// back already.
func (i *Image) rollBackObjects(ctx context.Context, to ceph.Snapshot, order worker.Rollback, stored *storedOrder, progress func(percent int)) error {
	if err := i.conn.conn.SetConfigOption("rbd_concurrent_management_ops", compareAtOnce); err != nil {
		return classify(err, "choose how many objects are compared at once")
	}
	// Opened after the order was marked as begun. It has every snapshot that was accepted before.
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
	percent := func() int { return int(order.Done * 100 / c.objects) }
	if err := c.findPresent(ctx, data, func() { progress(percent()) }); err != nil {
		return err
	}
	for order.Done < c.objects {
		end := min(order.Done+rollbackStep, c.objects)
		changed, err := c.changed(order.Done, end)
		if err != nil {
			return err
		}
		did, err := rollBackEach(ctx, data, c.prefix, changed, to.ID, func(n uint64) { progress(int(n * 100 / c.objects)) })
		if err != nil {
			order.Done = changed[did]
			return errors.Join(fmt.Errorf("roll back image %s: %w", i.volume.Name(), err), stored.save(order))
		}
		order.Done = end
		progress(percent())
		if ctx.Err() != nil {
			return errors.Join(fmt.Errorf("roll back image %s: %w", i.volume.Name(), context.Cause(ctx)), stored.save(order))
		}
		if time.Since(stored.at) >= saveRollbackEvery {
			if err := stored.save(order); err != nil {
				return err
			}
		}
	}
	progress(100)
	return nil
}

// rollBackEach rolls objects back, and returns how many of them, from the first on, are done. That is
// all of them if there is no error. It calls each after each one.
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
	if done = min(next, failed); done == len(objects) {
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
		return nil, fail(worker.CodeSnapshot, "image %s has no snapshots", i.volume.Name())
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
