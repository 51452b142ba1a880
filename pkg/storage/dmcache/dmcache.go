// Package dmcache puts a cache on the node's own disk over a mapped image, with the kernel's device
// mapper:
//
//	NAME        multipath: uses the cache, and after its failure the image itself
//	NAME-cache  cache, written through: the disk has what is often read, the image everything that is written
//	/dev/rbdN   the image
//
// A volume without a cache also gets the device NAME, directly over the image. After a request has failed
// permanently, that device fails all further requests (decision 0030).
//
// Each activation begins with an empty cache, because the content of an older one may be older than
// the image (I6). The multipath device is there because the disk may fail while the file system is
// in use, and a cache alone passes the errors of its disk on (decision 0024).
package dmcache

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Run runs a program and returns its output. It is program.Output, or a fake in tests.
type Run func(ctx context.Context, argv ...string) ([]byte, error)

// Cache is the cache of one activation.
type Cache struct {
	Service core.ServiceName
	Epoch   core.Epoch
	Name    string // of the device with the file system; pkg/node/release finds it by this name
	Spec    core.CacheSpec
	Run     Run // nil: this machine
}

func (c Cache) run(ctx context.Context, argv ...string) (string, error) {
	run := c.Run
	if run == nil {
		run = program.Output
	}
	out, err := run(ctx, argv...)
	return strings.TrimSpace(string(out)), err
}

// CacheName returns the name of the cache device below the multipath device.
func CacheName(name string) string { return name + "-cache" }

// Activate puts the prepared cache over the image and returns the device to use instead of the
// image. After an error nothing of it is left, or the error is ErrLeft.
func (c Cache) Activate(ctx context.Context, image string) (device string, err error) {
	return c.activate(ctx, image, true)
}

// CheckKernel returns an error if this node's kernel can't map an image or put a device over it. It
// loads the modules, so that a failover needs no root disk for them and does not find one missing.
func CheckKernel(ctx context.Context, run Run) error {
	c := Cache{Run: run}
	for _, needs := range [][]string{{"dmsetup", "--version"}, {"modprobe", "--all", "rbd", "dm-multipath", "dm-round-robin"}} {
		if _, err := c.run(ctx, needs...); err != nil {
			return fmt.Errorf("krbd needs the kernel modules rbd and dm-multipath, and dmsetup: %w", err)
		}
	}
	return nil
}

// ActivateUncached is Activate without a cache. The kernel marks a page as clean even if writing it has failed,
// and the next flush succeeds. Through this device no flush succeeds after a failed write, so that the file system
// notices (I8).
func (c Cache) ActivateUncached(ctx context.Context, image string) (device string, err error) {
	return c.activate(ctx, image, false)
}

func (c Cache) activate(ctx context.Context, image string, cached bool) (device string, err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Remove(context.WithoutCancel(ctx)))
		}
	}()
	sectors, err := c.sectors(ctx, image)
	if err != nil {
		return "", err
	}
	ways := imagePaths(image)
	if cached {
		if err := c.create(ctx, CacheName(c.Name), c.cacheTable(sectors, image)); err != nil {
			return "", err
		}
		ways = slices.Insert(ways, 0, "/dev/mapper/"+CacheName(c.Name))
	}
	if err := c.create(ctx, c.Name, multipathTable(sectors, ways...)); err != nil {
		return "", err
	}
	// The kernel's own name of the device. udev creates the other one later.
	node, err := c.run(ctx, "dmsetup", "info", "--columns", "--noheadings", "--options", "blkdevname", c.Name)
	if err == nil && !strings.HasPrefix(node, "dm-") {
		err = errors.New("this is not a device mapper device")
	}
	if err != nil {
		return "", fmt.Errorf("find device of %s: %q: %w", c.Name, node, err)
	}
	return "/dev/" + node, nil
}

// sectors returns the size of the mapped image.
func (c Cache) sectors(ctx context.Context, image string) (uint64, error) {
	text, err := c.run(ctx, "blockdev", "--getsz", image)
	if err != nil {
		return 0, fmt.Errorf("read size of %s: %w", image, err)
	}
	sectors, err := strconv.ParseUint(text, 10, 64)
	if err != nil || sectors == 0 {
		return 0, fmt.Errorf("read size of %s: %q is not a number of sectors", image, text)
	}
	return sectors, nil
}

func (c Cache) create(ctx context.Context, name, table string) error {
	if _, err := c.run(ctx, "dmsetup", "create", name, "--uuid", name, "--table", table); err != nil {
		return fmt.Errorf("create device %s: %w", name, err)
	}
	return nil
}

// cacheTable returns the table of the cache device (admin-guide/device-mapper/cache in the kernel's
// documentation).
func (c Cache) cacheTable(sectors uint64, image string) string {
	block := blockSize(c.Spec.Size) / sector
	return fmt.Sprintf("0 %d cache %s %s %s %d 2 metadata2 writethrough smq 2 migration_threshold %d",
		sectors, c.path(partMeta), c.path(partData), image, block, max(2048, 8*block))
}

// imageTries is how often a request is sent to the image before the volume fails. With krbd, a request that Ceph
// does not respond, or that waits for space in a pool, fails after a minute, so the volume waits for an hour. A
// client that was cut off gets an error at once for each try, and the kernel logs each of them. More tries would
// slow the node down.
const imageTries = 60

func imagePaths(image string) []string { return slices.Repeat([]string{image}, imageTries) }

// multipathTable returns the table of the multipath device. It sends every request to the first
// path that has not failed yet. A failed path is never used again: a cache misses later writes, and
// an image misses those that failed. The same device may be several paths. A request that fails on
// one is repeated on the next, and only the last error reaches the file system.
func multipathTable(sectors uint64, ways ...string) string {
	table := fmt.Sprintf("0 %d multipath 2 queue_mode bio 0 %d 1", sectors, len(ways))
	for _, way := range ways {
		table += " round-robin 0 1 0 " + way
	}
	return table
}

// ErrNotRemoved means that a part of the cache is still over the image, which can't be used then.
var ErrNotRemoved = errors.New("the cache was not removed")

// Remove removes the devices over the image. Nothing may use them any more. Devices that do not exist are not an error.
func (c Cache) Remove(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	for _, name := range []string{c.Name, CacheName(c.Name)} {
		if err := c.remove(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (c Cache) remove(ctx context.Context, name string) error {
	_, err := c.run(ctx, "dmsetup", "remove", "--retry", name)
	var ran *program.Error
	if errors.As(err, &ran) && ctx.Err() == nil && strings.Contains(ran.Output, "No such device") {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotRemoved, err)
	}
	return nil
}
