//go:build cgo

package rbd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
)

// AllLockOwners returns the clients that have the exclusive locks of VMs' disks, each named POOL/IMAGE. It needs only the
// permission to read. With an error it returns the owners that it has found.
func (c *Conn) AllLockOwners(names []string) (map[string][]string, error) {
	var images []*vmImage
	var failed error
	for _, full := range names {
		pool, name, _ := strings.Cut(full, "/")
		ioctx, err := c.pool(core.VolumeSpec{Pool: pool})
		if err != nil {
			failed = cmp.Or(failed, err)
			continue
		}
		images = append(images, &vmImage{pool: pool, name: name, ioctx: ioctx})
	}
	err := inParallel(images, func(i *vmImage) (err error) {
		i.Owners, err = c.lockOwnersIn(i.ioctx, i.pool, i.name)
		return err
	})
	owners := map[string][]string{}
	for _, i := range images {
		owners[i.pool+"/"+i.name] = i.Owners
	}
	return owners, cmp.Or(failed, err)
}

func (c *Conn) lockOwnersIn(ioctx *rados.IOContext, pool, name string) ([]string, error) {
	image := pool + "/" + name
	img, err := rbd.OpenImageReadOnly(ioctx, name, rbd.NoSnapshot)
	switch {
	case errors.Is(err, rbd.ErrNotFound):
		return nil, nil // its deployment had not made it yet
	case isRefusal(err):
		return nil, c.unreadablePool(pool)
	case err != nil:
		return nil, classify(err, "open image "+image)
	}
	defer func() { _ = img.Close() }()
	owners, err := lockOwners(img)
	return owners, classify(err, "list lockers of "+image)
}

func lockOwners(img *rbd.Image) ([]string, error) {
	_, lockers, err := img.ListLockers() // a read-only handle can't be asked for owners
	if err != nil {
		return nil, err
	}
	var all []string
	for _, l := range lockers {
		if strings.HasPrefix(l.Cookie, "auto ") { // any other lock was made by hand
			all = append(all, normalizeAddress(l.Addr))
		}
	}
	return all, nil
}

// CheckReadable returns an error if this client may not read the images of a pool.
func (c *Conn) CheckReadable(pool string) error {
	ioctx, err := c.pool(core.VolumeSpec{Pool: pool})
	if err != nil {
		return err
	}
	switch _, err = ioctx.Stat("rbd_directory"); {
	case isRefusal(err):
		return c.unreadablePool(pool)
	case isNoOwner(err): // the pool has had no image yet
		return nil
	}
	return classify(err, "read pool "+pool)
}

func (c *Conn) unreadablePool(pool string) error {
	return fail(fault.CodeNoCap, "client.%s is not permitted to read the pool %s", c.user, pool)
}

// BlocklistAll puts clients on Ceph's blocklist for years. Ceph then drops their watches, and the next client of
// their images takes the lock at once. The entries share a commit of the monitors, which takes up to a second.
func (c *Conn) BlocklistAll(ctx context.Context, addresses []string) error {
	err := inParallel(addresses, func(address string) error { // librados allows commands from several threads
		if err := checkDeadline(ctx); err != nil {
			return err
		}
		return c.blocklistAdd(address, blocklistFor)
	})
	if err != nil {
		return fmt.Errorf("cut off clients: %w", err)
	}
	return nil
}
