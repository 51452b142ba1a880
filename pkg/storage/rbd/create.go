//go:build cgo

package rbd

import (
	"context"
	"errors"
	"time"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// makingKey is in the image's metadata while a volume job creates it, so that an incomplete image
// is never started. Images that were created by hand or restored from a backup do not have it.
const makingKey = "keepone.making"

// adoptionKey is in the metadata of an incomplete image that an adoption fills. It contains the adoption's ID, so
// that only this adoption continues.
const adoptionKey = "keepone.adoption"

// Create creates an image for keepone: with exclusive-lock, and without features whose own locks
// and maps would complicate a takeover. It fails if the image exists. The image has size 0, which
// no node accepts, until Begin has marked it.
func (c *Conn) Create(volume core.VolumeSpec) error {
	ioctx, err := c.pool(volume)
	if err != nil {
		return err
	}
	options := rbd.NewRbdImageOptions()
	defer options.Destroy()
	if err := options.SetUint64(rbd.ImageOptionFeatures, rbd.FeatureLayering|rbd.FeatureExclusiveLock); err != nil {
		return classify(err, "choose features of image")
	}
	err = rbd.CreateImage(ioctx, volume.Image, 0, options)
	if errno(err) == unix.EEXIST {
		return c.nameTaken(ioctx, volume)
	}
	return classify(err, "create image "+volume.Name())
}

// nameTaken returns the error for an image whose name is already in the pool's directory. An image that has
// lost its header looks like an interrupted creation but still has data, so the operator must decide.
func (c *Conn) nameTaken(ioctx *rados.IOContext, volume core.VolumeSpec) error {
	img, err := rbd.OpenImageReadOnly(ioctx, volume.Image, rbd.NoSnapshot)
	if errors.Is(err, rbd.ErrNotFound) {
		return fail(fault.CodeImageUnfinished, "Ceph lists image %s but can't open it. If a service has ever run on it, it may still contain data: "+
			"keep it, and name another image in the cluster document. If its creation was interrupted, run `rbd --id %s rm %[1]s` and try again",
			volume.Name(), c.user)
	}
	if err == nil {
		_ = img.Close()
	}
	return fail(fault.CodeImageExists, "image %s already exists: if it is the service's volume, there is nothing to create; otherwise name another image in the cluster document",
		volume.Name())
}

// Remove deletes an unused image that Create made.
func (c *Conn) Remove(volume core.VolumeSpec) error {
	ioctx, err := c.pool(volume)
	if err != nil {
		return err
	}
	if err := c.CutOffDeadOwner(context.Background(), volume); err != nil { // each of its requests has a timeout
		return err
	}
	img, err := c.open(volume, true)
	if err != nil {
		return err
	}
	id, err := img.GetId()
	_ = img.Close()
	if err == nil {
		err = rbd.RemoveImage(ioctx, volume.Image)
	}
	if err != nil {
		return classify(err, "remove image "+volume.Name())
	}
	return emptyTrash(ioctx, volume.Image, func(img *rbd.Image) (bool, error) {
		is, err := img.GetId()
		return is == id, classify(err, "read id of image")
	})
}

// Begin marks an image that Create made as unfinished, and gives it its size then. The lock is held.
func (h *Holder) Begin(size uint64) error {
	if err := h.img.SetMetadata(makingKey, time.Now().UTC().Format(time.RFC3339)); err != nil {
		return classify(err, "mark image "+h.volume.Name()+" as unfinished")
	}
	return classify(h.img.Resize(size), "give image "+h.volume.Name()+" its size")
}

// Finish marks the image as complete. It is the last step of its creation.
func (h *Holder) Finish() error {
	return classify(h.img.RemoveMetadata(makingKey), "mark image "+h.volume.Name()+" as complete")
}

// Reserve marks the incomplete image as that of an adoption. Its file system is on disk then.
func (h *Holder) Reserve(adoption string) error {
	return classify(h.img.SetMetadata(adoptionKey, adoption), "mark image "+h.volume.Name()+" as that of an adoption")
}

// Complete marks the image that an adoption has filled as complete. No other client uses it.
func (i *Image) Complete() error {
	if err := i.img.RemoveMetadata(makingKey); err != nil && !errors.Is(err, rbd.ErrNotFound) {
		return classify(err, "mark image "+i.volume.Name()+" as complete")
	}
	if err := i.img.RemoveMetadata(adoptionKey); err != nil && !errors.Is(err, rbd.ErrNotFound) {
		return classify(err, "remove "+adoptionKey+" of image "+i.volume.Name())
	}
	return nil
}

// Retire marks the image as that of an undone adoption, so that no node starts it.
func (i *Image) Retire() error { return i.retire(storage.AdoptionUndone) }

// MarkLeft is Retire for an image whose container runs without keepone.
func (i *Image) MarkLeft(copyID string) error { return i.retire(storage.LeftMark(copyID)) }

func (i *Image) retire(reason string) error {
	err := i.img.SetMetadata(adoptionKey, reason)
	if err == nil {
		err = i.img.SetMetadata(makingKey, time.Now().UTC().Format(time.RFC3339))
	}
	return classify(err, "retire image "+i.volume.Name())
}

// Strangers lists all other clients that own or watch the image.
func (i *Image) Strangers(ctx context.Context) ([]string, error) {
	who, err := i.Clients(ctx)
	return append(who.Owners, who.Watchers...), err
}
