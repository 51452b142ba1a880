//go:build cgo

package rbd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ceph/go-ceph/rados"
	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// maxParents is as many as librbd itself follows.
const maxParents = 16

// objects is the part of an image that is stored in one pool: its header, its data, or those of its parent.
type objects struct {
	pool, namespace string
	prefix          string // of their names
	written         bool   // a holder writes them; a parent's are only read
}

// use checks what a holder needs from Ceph besides the lock: safe settings, and permissions to every pool of the
// image. Readiness checks and starts both use it.
func (c *Conn) use(volume core.VolumeSpec, img *rbd.Image) (storage.Checked, error) {
	var found storage.Checked
	if err := c.checkSettings(volume, img); err != nil {
		return found, err
	}
	parts, err := c.objectsOf(volume, img)
	if err != nil {
		return found, err
	}
	state := c.poolStates()
	found.Paused = state.paused()
	found.BalancesReads = len(state.Primaries) > 0 // an entry of any pool makes the whole osdmap require Reef clients
	for _, part := range parts {
		if part.written && state.full(part.pool) && !slices.Contains(found.Full, part.pool) {
			found.Full = append(found.Full, part.pool)
		}
	}
	if found.Paused {
		return found, nil // each try would wait for its whole timeout
	}
	for _, part := range parts {
		err := c.tryPermissions(volume, part, slices.Contains(found.Full, part.pool))
		if errno(err) == unix.ETIMEDOUT {
			break // an OSD is missing, which says nothing about permissions
		}
		if err != nil {
			return found, err
		}
	}
	return found, nil
}

// objectsOf lists the parts of an image, its parents' last.
func (c *Conn) objectsOf(volume core.VolumeSpec, img *rbd.Image) ([]objects, error) {
	id, err := img.GetId()
	if err != nil {
		return nil, classify(err, "read id of image")
	}
	parts := []objects{{volume.Pool, volume.Namespace, "rbd_header." + id, true}}
	namespace := volume.Namespace
	for depth := range maxParents {
		data, err := c.dataOf(img, namespace)
		if err != nil {
			return nil, err
		}
		data.written = depth == 0
		parts = append(parts, data)
		parent, err := img.GetParent()
		if errors.Is(err, rbd.ErrNotFound) || errno(err) == unix.ENOENT {
			break
		}
		if err != nil {
			return nil, classify(err, "read parent of image")
		}
		next, err := c.openParent(parent.Image)
		if err != nil {
			return nil, err
		}
		defer func() { _ = next.Close() }()
		img, namespace = next, parent.Image.PoolNamespace
	}
	return parts, nil
}

func (c *Conn) dataOf(img *rbd.Image, namespace string) (objects, error) {
	info, err := img.Stat()
	if err != nil {
		return objects{}, classify(err, "read where the image's data is")
	}
	id, err := img.GetDataPoolID()
	if err != nil {
		return objects{}, classify(err, "read data pool of image")
	}
	pool, err := c.conn.GetPoolByID(id)
	if err != nil {
		return objects{}, classify(err, fmt.Sprintf("read name of pool %d", id))
	}
	return objects{pool: pool, namespace: namespace, prefix: info.Block_name_prefix}, nil
}

func (c *Conn) openParent(of rbd.ImageSpec) (*rbd.Image, error) {
	ioctx, err := c.ioctx(of.PoolName, of.PoolNamespace)
	if err != nil {
		return nil, err
	}
	img, err := rbd.OpenImageByIdReadOnly(ioctx, of.ImageID, rbd.NoSnapshot)
	return img, classify(err, fmt.Sprintf("open %s/%s, which the image was cloned from", of.PoolName, of.ImageName))
}

// tryPermissions reads, and writes if the holder does, an object that does not exist, because Ceph checks the
// key's permissions first. Nothing changes. A full pool accepts no writes, so only reading is tested there.
func (c *Conn) tryPermissions(volume core.VolumeSpec, part objects, full bool) error {
	ioctx, err := c.ioctx(part.pool, part.namespace)
	if err != nil {
		return err
	}
	name := part.prefix + ".keepone"
	right := "rbd-read-only"
	_, err = ioctx.Stat(name)
	if part.written {
		right = "rbd"
		if errors.Is(err, rados.ErrNotFound) && !full {
			err = writeIfThere(ioctx, name)
		}
	}
	switch {
	case err == nil, errors.Is(err, rados.ErrNotFound):
		return nil
	case isRefusal(err):
		return c.refusedPool(volume, part.pool, right)
	}
	return fmt.Errorf("try pool %s: %w", part.pool, err)
}

func (c *Conn) refusedPool(volume core.VolumeSpec, pool, right string) error {
	return fail(fault.CodeNoCap, "Ceph denies client.%s access to pool %s, which contains a part of image %s: the key needs osd 'profile %s pool=%[2]s' in addition to its current caps; "+
		"`ceph auth get client.%[1]s` shows them, and `ceph auth caps` replaces all of them", c.user, pool, volume.Name(), right)
}

// refusedImage names the missing permission to open the image or its parents.
func (c *Conn) refusedImage(volume core.VolumeSpec) error {
	ioctx, err := c.pool(volume)
	if err == nil {
		_, err = ioctx.Stat("rbd_id." + volume.Image)
	}
	if err != nil {
		return c.refusedPool(volume, volume.Pool, "rbd")
	}
	return fail(fault.CodeNoCap, "Ceph denies client.%s access to the image that %s was cloned from: `rbd info %[2]s` as admin names that parent, and for its pool "+
		"the key needs osd 'profile rbd-read-only pool=POOL' in addition to its current caps", c.user, volume.Name())
}

// writeIfThere writes a byte to an object if it exists, and never creates the object.
func writeIfThere(ioctx *rados.IOContext, name string) error {
	op := rados.CreateWriteOp()
	defer op.Release()
	op.AssertExists()
	op.Write([]byte{0}, 0)
	return op.Operate(ioctx, name, rados.OperationNoFlag)
}

// poolStates contains the pools in Ceph's osdmap, from `osd dump`.
type poolStates struct {
	Flags     string
	Primaries []struct{} `json:"pg_upmap_primaries"`
	Pools     []struct {
		Name  string `json:"pool_name"`
		Flags string `json:"flags_names"`
	}
}

// poolStates returns nothing if Ceph does not respond: then a start shows the problem.
func (c *Conn) poolStates() poolStates {
	var s poolStates
	if out, err := c.command(map[string]any{"prefix": "osd dump", "format": "json"}); err == nil {
		_ = ceph.Unmarshal(out, &s)
	}
	return s
}

// pausedNow reports whether Ceph is paused. It is called after a request has timed out, and gives
// up quickly.
func (c *Conn) pausedNow() bool {
	const limit = 500 * time.Millisecond
	answer := make(chan bool, 1)
	go func() { answer <- c.poolStates().paused() }() // returns within the timeout of a command
	select {
	case paused := <-answer:
		return paused
	case <-time.After(limit):
		c.hung = true
		return false
	}
}

func hasFlag(flags, name string) bool { return slices.Contains(strings.Split(flags, ","), name) }

func (s poolStates) paused() bool { return hasFlag(s.Flags, "pauserd") || hasFlag(s.Flags, "pausewr") }

// full reports whether the pool refuses writes. A pool at its quota has the same flag.
func (s poolStates) full(pool string) bool {
	for _, p := range s.Pools {
		if p.Name == pool && hasFlag(p.Flags, "full") {
			return true
		}
	}
	return hasFlag(s.Flags, "full")
}
