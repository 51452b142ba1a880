package lun

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// The kernel reads the size and the cache mode of a path only when it scans the path. multipathd's device gets
// both from its paths when its table is loaded.

// growthTimeout is how long the regular check waits for the Lock. A start or a job that has it grows the devices itself.
const growthTimeout = 50 * time.Millisecond

func (u *Unit) rescan(p path) error {
	if err := os.WriteFile(filepath.Join(u.sys, "block", p.name, "device/rescan"), []byte("1"), 0); err != nil {
		return fmt.Errorf("rescan the path %s: %w", p.name, err)
	}
	return nil
}

func multipathd(ctx context.Context, args ...string) error {
	_, err := program.Run(ctx, append([]string{"multipathd"}, args...)...)
	return err
}

// baseDevice returns the device of multipathd, or else an active path.
func (u *Unit) baseDevice() string {
	if u.multipath == "" {
		return u.live[0].name
	}
	return u.multipath
}

// followGrowth is growBase for the regular check, which does not hold the Lock.
func (u *Unit) followGrowth(ctx context.Context, size uint64) error {
	if u.sizeOf(u.baseDevice()) >= size && !slices.ContainsFunc(u.live, u.wasRemoved) {
		return nil
	}
	patient, cancel := context.WithTimeout(ctx, growthTimeout)
	defer cancel()
	unlock, err := u.Lock(patient)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unlock()
	if err := u.growBase(ctx, size); err != nil {
		return err
	}
	return u.restorePaths(ctx)
}

// growBase gives the base device at least the size.
func (u *Unit) growBase(ctx context.Context, size uint64) error {
	base := u.baseDevice()
	if u.sizeOf(base) >= size {
		return nil
	}
	for _, p := range u.live {
		if u.sizeOf(p.name) == u.size {
			continue
		}
		if err := u.rescan(p); err != nil {
			return err
		}
	}
	if u.multipath != "" {
		if err := u.growMultipath(ctx); err != nil {
			return fmt.Errorf("grow the multipath device of LUN %s: %w", u.spec.Name(), err)
		}
	}
	if has := u.sizeOf(base); has < size {
		return fmt.Errorf("the device %s of LUN %s still has %d MiB, and the volume needs %d MiB: see `multipath -ll` and the kernel's log",
			base, u.spec.Name(), has>>20, size>>20)
	}
	return nil
}

// growMultipath first removes the paths that have the old size, such as those that are down. With one of them,
// multipathd refuses to resize its device (0.11), or reports success and keeps the old size (0.9.4).
func (u *Unit) growMultipath(ctx context.Context) error {
	members := u.list(u.multipath, "slaves/*")
	stale := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return u.sizeOf(name) == u.size })
	if len(stale) == len(members) {
		return errors.New("none of its paths has the new size: see `multipath -ll` and the kernel's log")
	}
	for _, name := range stale {
		if err := os.WriteFile(u.removalMark(name), nil, 0o600); err != nil {
			return err
		}
		if err := multipathd(ctx, "del", "path", name); err != nil {
			return err
		}
	}
	return multipathd(ctx, "resize", "map", u.read(u.multipath, "dm/name"))
}

// removalMark returns the file that distinguishes a path that keepone has removed from one that an operator has.
func (u *Unit) removalMark(name string) string { return u.runFile("removed-" + name) }

func (u *Unit) wasRemoved(p path) bool {
	_, err := os.Stat(u.removalMark(p.name))
	return err == nil
}

// restorePaths returns the paths that growMultipath has removed to multipathd, once they respond.
func (u *Unit) restorePaths(ctx context.Context) error {
	for _, p := range u.live {
		if u.multipath == "" || !u.wasRemoved(p) {
			continue
		}
		if err := u.rescan(p); err != nil {
			return err
		}
		// multipathd accepts a path with the size of its device, and a standby path that reports none.
		size := u.sizeOf(p.name)
		if size > u.sizeOf(u.multipath) { // the LUN has grown again
			if err := u.growBase(ctx, size); err != nil {
				return err
			}
		}
		if err := multipathd(ctx, "add", "path", p.name); err != nil {
			return fmt.Errorf("return the path %s of LUN %s to multipathd: %w", p.name, u.spec.Name(), err)
		}
		if err := os.Remove(u.removalMark(p.name)); err != nil {
			return err
		}
	}
	return nil
}

// sendsFlushes reports whether the kernel assumes a volatile write cache behind a device.
func (l layout) sendsFlushes(device string) bool {
	return l.read(device, "queue/write_cache") == "write back"
}

// refreshCacheMode makes the kernel read the LUN's cache mode again. This node must be registered. Under a
// reservation, a target such as tgt refuses that query without a key. The kernel then assumes that there is no
// cache and sends no flushes, so that a power cut of the target would lose acknowledged writes (I8).
func (u *Unit) refreshCacheMode(ctx context.Context) error {
	hasCache := false
	for _, p := range u.live {
		if !u.sendsFlushes(p.name) {
			if err := u.rescan(p); err != nil {
				return err
			}
		}
		isUsed := slices.Contains(u.list(u.multipath, "slaves/*"), p.name)
		hasCache = hasCache || (isUsed && u.sendsFlushes(p.name))
	}
	if u.multipath == "" || !hasCache || u.sendsFlushes(u.multipath) {
		return nil
	}
	name := u.read(u.multipath, "dm/name")
	if err := multipathd(ctx, "reload", "map", name); err != nil {
		return fmt.Errorf("enable flushes on the multipath device %s: %w", name, err)
	}
	if !u.sendsFlushes(u.multipath) {
		return fmt.Errorf("LUN %s has a write cache, but its multipath device %s sends no flushes: see /sys/block/%s/queue/write_cache",
			u.spec.Name(), name, u.multipath)
	}
	return nil
}
