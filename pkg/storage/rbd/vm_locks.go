//go:build cgo

package rbd

import (
	"context"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/ceph/go-ceph/rados"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// This file finds the locks that the VMs of one machine hold. It reads the header objects directly, because opening an image
// takes a dozen requests, and a pool may contain thousands.

// vmImageName matches the names that OpenNebula gives to images, to their clones, and to volatile disks.
var vmImageName = regexp.MustCompile(`^one-(sys-)?\d+(-\d+)*$`)

// directoryPage is the number of entries of a pool's directory that are read with one request.
const directoryPage = 1000

// VMLocksAt returns the clients at the addresses that have the exclusive lock of a VM's disk, by POOL/IMAGE. It needs only
// the permission to read.
func (c *Conn) VMLocksAt(ctx context.Context, pool string, at []netip.Addr) (map[string][]string, error) {
	ioctx, err := c.pool(core.VolumeSpec{Pool: pool})
	if err != nil {
		return nil, err
	}
	images, err := vmHeaders(ioctx)
	switch {
	case isRefusal(err):
		return nil, c.unreadablePool(pool)
	case isNoOwner(err): // the pool has had no image yet
		return nil, nil
	case err != nil:
		return nil, classify(err, "list the images of pool "+pool)
	}
	err = inParallel(images, func(image *vmHeader) error {
		if err := checkDeadline(ctx); err != nil {
			return err
		}
		return image.readOwners(ioctx, at)
	})
	if err != nil {
		return nil, err
	}
	found := map[string][]string{}
	for _, image := range images {
		if len(image.owners) > 0 {
			found[pool+"/"+image.name] = image.owners
		}
	}
	return found, nil
}

// vmHeader is the header object of a VM's disk.
type vmHeader struct {
	name, object string
	owners       []string
}

// vmHeaders lists the disks in a pool. Its directory has the key id_ID for each image. The value is the image's name,
// after four bytes for its length.
func vmHeaders(ioctx *rados.IOContext) ([]*vmHeader, error) {
	const prefix, lengthBytes = "id_", 4
	entries, err := ioctx.GetAllOmapValues("rbd_directory", "", prefix, directoryPage)
	if err != nil {
		return nil, err
	}
	var images []*vmHeader
	for key, value := range entries {
		name := string(value[min(lengthBytes, len(value)):])
		if vmImageName.MatchString(name) {
			images = append(images, &vmHeader{name: name, object: "rbd_header." + strings.TrimPrefix(key, prefix)})
		}
	}
	return images, nil
}

func (h *vmHeader) readOwners(ioctx *rados.IOContext, at []netip.Addr) error {
	lock, err := ioctx.ListLockers(h.object, "rbd_lock")
	if isNoOwner(err) { // the image was deleted meanwhile
		return nil
	}
	if err != nil {
		return classify(err, "list lockers of "+h.name)
	}
	if len(lock.Cookies) != len(lock.Addrs) {
		return nil // only a lock that was made by hand has an empty cookie
	}
	for i, client := range lock.Addrs {
		address, isValid := takeover.ParseAddress(client)
		if isValid && strings.HasPrefix(lock.Cookies[i], "auto ") && slices.Contains(at, address.IP) {
			h.owners = append(h.owners, address.String())
		}
	}
	return nil
}
