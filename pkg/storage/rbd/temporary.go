//go:build cgo

package rbd

import (
	"errors"

	"github.com/ceph/go-ceph/rbd"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
)

// temporaryKey is in the metadata of an image that a drill fills from backups. It contains the name of the
// service's image. RemoveClone removes such an image like a clone.
const temporaryKey = "keepone.temporary"

// CreateTemporary creates an image that belongs to the service's image, with size 0. It fails if there
// is an image of that name.
func (c *Conn) CreateTemporary(of core.VolumeSpec, name string) (*Image, error) {
	volume := of
	volume.Image = name
	if err := c.Create(volume); err != nil {
		return nil, err
	}
	img, err := c.Open(volume)
	if err != nil {
		return nil, err
	}
	if err := img.img.SetMetadata(temporaryKey, of.Image); err != nil {
		return nil, errors.Join(classify(err, "mark image "+volume.Name()+" as temporary"), img.Close())
	}
	return img, nil
}

// isTemporary reports whether CreateTemporary made the image. Such an image lacks its mark only after a power cut,
// and then has size 0.
func isTemporary(img *rbd.Image, of core.VolumeSpec) (bool, error) {
	mark, err := img.GetMetadata(temporaryKey)
	if err == nil {
		return mark == of.Image, nil
	}
	if !errors.Is(err, rbd.ErrNotFound) {
		return false, classify(err, "read mark of a temporary image")
	}
	size, err := img.GetSize()
	return err == nil && size == 0, classify(err, "read size of a temporary image")
}

// HasRoomFor returns an error if the pool lacks the space for a restored volume. A full pool would
// block the service's writes too.
func (i *Image) HasRoomFor(restored uint64) error {
	err := i.HasRoom(restored)
	if fault.HasCode(err, fault.CodeVolumeFull) {
		return fail(fault.CodeVolumeFull, "the pool of image %s has no room for the restored volume of up to %d MiB: add storage to Ceph, see `ceph df`",
			i.volume.Name(), restored>>20)
	}
	return err
}
