package activate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage/dmcache"
)

// cacheShare is the part of the start timeout that a cache may take. After that the volume is used without it, so
// that a disk that hangs does not prevent the start. An LVM command normally takes a tenth of a second.
const cacheShare = 6

// Cache is the cache over a kernel mapping while it is created. The zero value is for a volume
// without one.
type Cache struct {
	dmcache.Cache
	limit time.Duration
	ready chan error
}

func cacheOf(plan helper.Plan) dmcache.Cache {
	return dmcache.Cache{
		Service: plan.Service, Epoch: plan.Epoch, Name: release.DeviceMapperName(plan.Service, plan.Epoch), Spec: plan.Volume.Spec.Cache,
	}
}

// BeginCache prepares the node's disk for the plan's cache, if it has one, while the image is being
// mapped.
func BeginCache(ctx context.Context, plan helper.Plan) Cache {
	return beginCache(ctx, cacheOf(plan), plan.Limit/cacheShare)
}

func beginCache(ctx context.Context, on dmcache.Cache, limit time.Duration) Cache {
	c := Cache{Cache: on, limit: limit}
	if on.Spec == (core.CacheSpec{}) {
		return c
	}
	c.ready = make(chan error, 1)
	go func() { // returns within the timeout, or with this process
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		c.ready <- c.Prepare(ctx)
	}()
	return c
}

// Over creates the cache over the mapped device, or only the latch: the device that fails all requests after a
// lost write. If the cache does not work, the volume is used without it. A partly created cache is an error,
// because the image can't be used then. So is a missing latch (I8).
func (c Cache) Over(ctx context.Context, m helper.Mapped) (helper.Mapped, error) {
	device, err := "", error(nil)
	if c.ready != nil {
		if device, err = c.layPrepared(ctx, m.Device); err != nil {
			m.NoCache = err.Error()
		}
	}
	if device == "" && !errors.Is(err, dmcache.ErrNotRemoved) {
		device, err = c.ActivateUncached(ctx, m.Device) // may take the whole start timeout: udev reads the image, and Ceph is slow after a power cut
	}
	if err != nil {
		return m, fmt.Errorf("create device mapper device on %s: %w", m.Device, err)
	}
	m.Device, m.Image = device, m.Device
	return m, nil
}

func (c Cache) layPrepared(ctx context.Context, image string) (device string, err error) {
	if err := <-c.ready; err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, c.limit)
	defer cancel()
	return c.Activate(ctx, image)
}
