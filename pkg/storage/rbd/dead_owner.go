//go:build cgo

package rbd

import (
	"context"
	"errors"
	"slices"

	"github.com/ceph/go-ceph/rbd"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// jobKey is in the metadata of a complete image that a job has locked. It contains the address of the job's client,
// which State does not know. Without it, the lock of an interrupted job would look like that of a foreign client.
const jobKey = "keepone.job"

func readJobClient(img *rbd.Image) (string, error) {
	address, err := img.GetMetadata(jobKey)
	if errors.Is(err, rbd.ErrNotFound) {
		return "", nil
	}
	return address, classify(err, "read "+jobKey+" of image")
}

// MarkAsJob lets any takeover cut this client off. It must precede Lock.
func (h *Holder) MarkAsJob() error {
	if err := h.Open(); err != nil {
		return err
	}
	id, err := h.img.GetId()
	if err != nil {
		return classify(err, "read id of image")
	}
	earlier, err := readJobClient(h.img)
	if err != nil {
		return err
	}
	// librbd's own call would take the lock first.
	if err := compareAndSet(h.ioctx, "rbd_header."+id, "metadata_"+jobKey, earlier, normalizeAddress(h.address)); err != nil {
		return classify(cephErrno{err}, "write "+jobKey+" of image "+h.volume.Name())
	}
	return nil
}

// CutOffDeadOwner frees the image's lock if its owner no longer watches the image, or is a job that has called
// MarkAsJob. It must precede each call for which librbd takes the lock, unless a takeover does.
//
// I6: librbd would break such a lock by itself. On a control connection it does not blocklist the owner, which may only be
// paused. On a data connection its attempt fails with Ceph 16, because the monitors reject its format of the expiry.
func (c *Conn) CutOffDeadOwner(ctx context.Context, volume core.VolumeSpec) error {
	seen, err := c.Inspect(volume)
	if err != nil {
		return err
	}
	dead := slices.DeleteFunc(seen.Owners, func(owner string) bool {
		return owner != seen.JobClient && slices.Contains(seen.Watchers, owner)
	})
	if len(dead) == 0 {
		return nil
	}
	img, err := c.Open(volume)
	if err != nil {
		return err
	}
	_, err = takeover.CutOff(ctx, img, storage.CutOff{Volume: volume, Epoch: seen.Epoch, Addresses: dead})
	return errors.Join(err, img.Close())
}
