package doctor

import (
	"context"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage/dmcache"
)

const (
	// cacheEvery is the pause between two checks of the caches in use. They are only shown to operators.
	cacheEvery   = 5 * time.Second
	cacheTimeout = 5 * time.Second
	// createTimeout allows for creating two logical volumes on a busy machine. Nothing waits for them.
	createTimeout = 3 * time.Minute
)

// Caches creates the logical volumes of the caches that this node may need, and has the state of
// those in use.
type Caches struct {
	self   core.NodeName
	runDir string
	state  func() core.State
	tell   func(context.Context, core.AddEvent) // adds to the history
	log    *slog.Logger

	mu     sync.Mutex
	status map[core.ServiceName]core.Cache
}

// NewCaches returns Caches without results. tell adds an event to the history.
func NewCaches(
	self core.NodeName, runDir string, state func() core.State, tell func(context.Context, core.AddEvent), log *slog.Logger,
) *Caches {
	return &Caches{self: self, runDir: runDir, state: state, tell: tell, log: log}
}

// Status returns the state of each cache in use. The map must not be changed.
func (c *Caches) Status() map[core.ServiceName]core.Cache {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status
}

// Watch runs until ctx is cancelled. A check that hangs on a broken disk delays only the next check.
func (c *Caches) Watch(ctx context.Context) {
	created := map[core.ServiceName]core.CacheSpec{}
	reported := map[core.ServiceName]core.Epoch{} // grants whose problem is in the history
	for ctx.Err() == nil {
		c.create(ctx, created)
		status := map[core.ServiceName]core.Cache{}
		records, err := release.List(c.runDir)
		if err != nil {
			c.log.Debug("read records for caches", "err", err)
		}
		for _, r := range records {
			cache, ok := c.check(ctx, r)
			if !ok || r.Marks.Vacated {
				continue
			}
			status[r.Service] = cache
			if cache.Problem != "" && reported[r.Service] != r.Epoch {
				reported[r.Service] = r.Epoch
				c.report(ctx, r, cache.Problem)
			}
		}
		c.mu.Lock()
		c.status = status
		c.mu.Unlock()
		_ = clock.Pause(ctx, cacheEvery)
	}
}

// create creates the logical volumes of caches in advance, so that a failover does not have to.
func (c *Caches) create(ctx context.Context, created map[core.ServiceName]core.CacheSpec) {
	for _, svc := range cachesToCreate(c.state(), c.self, created) {
		ctx, cancel := context.WithTimeout(ctx, createTimeout)
		if err := (dmcache.Cache{Service: svc.Name, Spec: svc.Volume.Cache}).CreateVolumes(ctx); err != nil {
			c.log.Warn("no cache on this node: the service would be slower here", "service", string(svc.Name), "err", err)
		}
		cancel()
	}
}

// cachesToCreate returns the services whose caches have no logical volumes on the node yet, each once
// per change of its cache. It leaves out a service that the node holds: its logical volumes are in use.
func cachesToCreate(state core.State, self core.NodeName, created map[core.ServiceName]core.CacheSpec) []core.ServiceSpec {
	var list []core.ServiceSpec
	for _, svc := range state.Spec.Services {
		g := state.Services[svc.Name].Grant
		isHeldHere := g != nil && g.Node == self
		if svc.Volume.Cache == created[svc.Name] || !state.Spec.MayHold(self, svc.Name) || isHeldHere {
			continue
		}
		created[svc.Name] = svc.Volume.Cache
		if svc.Volume.Cache != (core.CacheSpec{}) {
			list = append(list, svc)
		}
	}
	return list
}

// check returns the state of a volume's cache from the kernel, or from the record if the volume was
// activated without one. ok is false for a volume that has no cache.
func (c *Caches) check(ctx context.Context, r release.Record) (cache core.Cache, ok bool) {
	switch {
	case r.Storage.NoCacheReason != "":
		return core.Cache{Problem: r.Storage.NoCacheReason}, true
	case !overCache(r.Storage.Device):
		return core.Cache{}, false
	}
	ctx, cancel := context.WithTimeout(ctx, cacheTimeout)
	defer cancel()
	s, err := dmcache.ReadStatus(ctx, nil, release.DeviceMapperName(r.Service, r.Epoch))
	if err != nil {
		c.log.Debug("check a cache", "service", string(r.Service), "err", err)
		return core.Cache{}, false // it is being created or removed
	}
	return core.Cache{
		Problem: s.Problem, Used: s.Used * s.BlockSize, Size: s.Blocks * s.BlockSize, Dirty: s.Dirty * s.BlockSize,
		ReadHits: s.ReadHits, ReadMisses: s.ReadMisses, WriteHits: s.WriteHits, WriteMisses: s.WriteMisses,
	}, true
}

// overCache reports whether a volume's device lies over a cache, and not over the image alone.
func overCache(device string) bool {
	below, _ := filepath.Glob(filepath.Join("/sys/block", filepath.Base(device), "slaves/dm-*"))
	return len(below) > 0
}

// report adds a cache's problem to the history, unless an earlier daemon did so for the same grant.
func (c *Caches) report(ctx context.Context, r release.Record, problem string) {
	c.log.Warn("the volume is used without its cache", "service", string(r.Service), "epoch", uint64(r.Epoch), "reason", problem)
	reason := core.Truncate("its volume has no cache: "+problem, core.MaxText) // the length that is committed
	state := c.state()
	g := state.Services[r.Service].Grant
	if g != nil && slices.ContainsFunc(state.History, func(e core.Event) bool {
		return e.Service == r.Service && e.Reason == reason && e.At >= g.Times.Granted
	}) {
		return
	}
	c.tell(ctx, core.AddEvent{EventKind: core.EventVolume, Service: r.Service, Node: c.self, Reason: reason})
}
