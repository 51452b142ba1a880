//go:build cgo

package rbd

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// This file finds the clients of the disks of virtual machines. It needs only the permission to read their pools.

const (
	// requestsAtOnce is the number of images or objects that are read at the same time.
	requestsAtOnce = 64
	// pingTimeout is how long a watcher has to acknowledge a notification. Ceph counts it in whole seconds.
	pingTimeout = 3 * time.Second
)

// vmImage is the disk of a virtual machine.
type vmImage struct {
	ceph.ImageClients
	pool, name string
	ioctx      *rados.IOContext
	header     string
	dataPool   string
	watchers   []rbd.ImageWatcher
}

// inParallel calls do for each item, and returns the first error.
func inParallel[T any](items []T, do func(T) error) error {
	errs := make([]error, len(items))
	free := make(chan struct{}, requestsAtOnce)
	var running sync.WaitGroup
	for i, item := range items {
		free <- struct{}{}
		running.Go(func() {
			defer func() { <-free }()
			errs[i] = do(item)
		})
	}
	running.Wait()
	return cmp.Or(errs...)
}

// ImageClients returns the clients of images, which are given as POOL/IMAGE. With ping it also finds out which watchers
// respond, for as many images as fit into one timeout.
func (c *Conn) ImageClients(names []string, ping bool) (map[string]ceph.ImageClients, error) {
	images, err := c.readVMImages(names)
	if err != nil {
		return nil, err
	}
	if ping {
		watched := slices.DeleteFunc(slices.Clone(images), func(i *vmImage) bool { return len(i.watchers) == 0 })
		if err := inParallel(watched[:min(len(watched), requestsAtOnce)], (*vmImage).ping); err != nil {
			return nil, err
		}
	}
	all := map[string]ceph.ImageClients{}
	for at, name := range names {
		all[name] = images[at].ImageClients
	}
	return all, nil
}

func (c *Conn) readVMImages(names []string) ([]*vmImage, error) {
	var images []*vmImage
	for _, full := range names {
		pool, name, _ := strings.Cut(full, "/")
		ioctx, err := c.ioctx(pool, "")
		if err != nil && !fault.HasCode(err, fault.CodeImageMissing) {
			return nil, err
		}
		images = append(images, &vmImage{pool: pool, name: name, ioctx: ioctx})
	}
	return images, inParallel(images, c.readVMImage)
}

func (c *Conn) readVMImage(i *vmImage) error {
	if i.ioctx == nil {
		i.Missing = true
		return nil
	}
	img, err := rbd.OpenImageReadOnly(i.ioctx, i.name, rbd.NoSnapshot)
	switch {
	case errors.Is(err, rbd.ErrNotFound):
		i.Missing = true
		return nil
	case isRefusal(err):
		return c.unreadablePool(i.pool)
	case err != nil:
		return classify(err, "open image "+i.name)
	}
	defer func() { _ = img.Close() }()
	mirror, err := img.GetMirrorImageInfo()
	if err != nil {
		return classify(err, "read the mirroring of "+i.name)
	}
	i.Missing = mirror.State == rbd.MirrorImageEnabled && !mirror.Primary
	data, err := c.dataOf(img, "")
	if err != nil {
		return err
	}
	i.dataPool = data.pool
	return classify(i.readClients(img), "list the clients of "+i.name)
}

func (i *vmImage) readClients(img *rbd.Image) error {
	id, err := img.GetId()
	if err != nil {
		return err
	}
	i.header = "rbd_header." + id
	i.Owners, err = lockOwners(img)
	if err != nil {
		return err
	}
	i.watchers, err = img.ListWatchers()
	for _, watcher := range i.watchers {
		i.Watchers = append(i.Watchers, normalizeAddress(watcher.Addr))
	}
	return err
}

// ping sends the image's watchers an empty notification. librbd and the kernel take it for a change of the header, which
// they acknowledge and read again.
func (i *vmImage) ping() error {
	acks, silent, err := i.ioctx.NotifyWithTimeout(i.header, nil, pingTimeout)
	// Without the list of silent watchers, it is the OSD that has not responded.
	watchersTimedOut := errno(err) == unix.ETIMEDOUT && len(silent) > 0
	if err != nil && !watchersTimedOut {
		return classify(err, "notify the clients of "+i.name)
	}
	for _, ack := range acks {
		at := slices.IndexFunc(i.watchers, func(w rbd.ImageWatcher) bool { return uint64(w.Id) == uint64(ack.NotifierID) })
		if at < 0 {
			return fail(fault.CodeUnknown, "a new client has just opened the image %s", i.name)
		}
		i.Responding = append(i.Responding, i.Watchers[at])
	}
	return nil
}
