//go:build cgo

package rbd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// cloneFormat is that of clones whose snapshot needs no protection.
const cloneFormat = 2

// Clone creates an image from a snapshot of keepone or of an operator, in the pools of the volume.
// Ceph copies the metadata too, also the epoch.
func (c *Conn) Clone(parent core.VolumeSpec, snapshot, name string) error {
	ioctx, err := c.pool(parent)
	if err != nil {
		return err
	}
	img, err := c.Open(parent)
	if err != nil {
		return err
	}
	defer func() { _ = img.Close() }()
	from, err := img.snapshotNamed(snapshot)
	if err != nil {
		return err
	}
	if from.Own {
		from.Name = ceph.OwnPrefix + from.Name
	}
	data, err := c.dataOf(img.img, parent.Namespace)
	if err != nil {
		return err
	}
	options := rbd.NewRbdImageOptions()
	defer options.Destroy()
	err = errors.Join(
		options.SetUint64(rbd.ImageOptionFeatures, rbd.FeatureLayering|rbd.FeatureExclusiveLock),
		options.SetUint64(rbd.ImageOptionCloneFormat, cloneFormat),
	)
	if data.pool != parent.Pool {
		err = errors.Join(err, options.SetString(rbd.ImageOptionDataPool, data.pool))
	}
	if err != nil {
		return classify(err, "choose features of clone")
	}
	return classify(rbd.CloneImage(ioctx, parent.Image, from.Name, ioctx, name, options), "clone image "+parent.Name())
}

// RemoveClone deletes a clone of the parent or an image from CreateTemporary, once it has no client. Ceph lists a
// dead client for half a minute. It refuses any other image, and returns nil if there is none. An image without a
// header has no owner to check, so only its name identifies it as a clone.
func (c *Conn) RemoveClone(ctx context.Context, parent core.VolumeSpec, name string) error {
	ioctx, err := c.pool(parent)
	if err != nil {
		return err
	}
	for {
		err := c.removeClone(ctx, ioctx, parent, name)
		if errno(err) != unix.EBUSY {
			return err
		}
		if clock.Pause(ctx, time.Second/2) != nil {
			return fail(fault.CodeUnknown, "clone %s/%s is still in use: `rbd status %[1]s/%[2]s` shows by which client", parent.Pool, name)
		}
	}
}

func (c *Conn) removeClone(ctx context.Context, ioctx *rados.IOContext, parent core.VolumeSpec, name string) error {
	img, err := rbd.OpenImageReadOnly(ioctx, name, rbd.NoSnapshot)
	if errors.Is(err, rbd.ErrNotFound) { // its creation or an earlier call may have been interrupted
		if err := removeDanglingName(ioctx, name); err != nil {
			return err
		}
		return emptyTrash(ioctx, name, func(img *rbd.Image) (bool, error) { return belongsTo(img, parent) })
	}
	if err != nil {
		return classify(err, "open clone "+name)
	}
	ours, err := belongsTo(img, parent)
	_ = img.Close()
	if err != nil {
		return err
	}
	if !ours {
		return fail(fault.CodeImageExists, "image %s/%s is not a clone of %s, so keepone does not touch it: rename or remove it", parent.Pool, name, parent.Name())
	}
	clone := parent
	clone.Image = name
	if err := c.CutOffDeadOwner(ctx, clone); err != nil && !fault.HasCode(err, fault.CodeImageMissing) {
		return err
	}
	if err := rbd.RemoveImage(ioctx, name); err != nil && errno(err) != unix.ENOENT {
		return classify(err, "remove clone "+name)
	}
	return emptyTrash(ioctx, name, func(img *rbd.Image) (bool, error) { return belongsTo(img, parent) })
}

// removeDanglingName removes a clone that can't be opened from the pool's directory. librbd adds the name there
// before it writes the header, so a power cut can leave the name alone. No new image could have that name.
func removeDanglingName(ioctx *rados.IOContext, name string) error {
	names, err := rbd.GetImageNames(ioctx)
	if err != nil {
		return classify(err, "list the pool's images")
	}
	if !slices.Contains(names, name) {
		return nil
	}
	if err := rbd.RemoveImage(ioctx, name); err != nil && errno(err) != unix.ENOENT {
		return classify(err, "remove incomplete clone "+name)
	}
	return nil
}

// emptyTrash deletes the images of a name that Ceph has moved to the pool's trash instead of removing
// them, because of the setting rbd_move_to_trash_on_remove. A clone would keep its snapshot there.
func emptyTrash(ioctx *rados.IOContext, name string, ours func(*rbd.Image) (bool, error)) error {
	listed, err := rbd.GetTrashList(ioctx)
	if err != nil {
		return classify(err, "list the pool's trash")
	}
	for _, t := range listed {
		if t.Name != name {
			continue
		}
		img, err := rbd.OpenImageByIdReadOnly(ioctx, t.Id, rbd.NoSnapshot)
		if errors.Is(err, rbd.ErrNotFound) {
			continue // removed meanwhile
		}
		if err != nil {
			return classify(err, "open image "+name+" in the pool's trash")
		}
		remove, err := ours(img)
		_ = img.Close()
		if err == nil && remove {
			err = rbd.TrashRemove(ioctx, t.Id, true)
		}
		if err != nil && errno(err) != unix.ENOENT {
			return classify(err, "remove image "+name+" from the pool's trash")
		}
	}
	return nil
}

// belongsTo reports whether an image is a clone of the parent, or an image of CreateTemporary for it.
func belongsTo(img *rbd.Image, parent core.VolumeSpec) (bool, error) {
	is, err := img.GetParent()
	if errors.Is(err, rbd.ErrNotFound) {
		return isTemporary(img, parent)
	}
	return err == nil && is.Image.ImageName == parent.Image, classify(err, "read parent of image")
}
