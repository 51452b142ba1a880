package dmcache

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// ErrVolumeFailed means that a write to the volume has failed, and that the device refuses all
// requests since then (I8).
var ErrVolumeFailed = errors.New("the volume has failed, and must be activated again")

// suspendTimeout is the timeout for the wait for the requests in progress. While the device is suspended, further
// ones wait.
const suspendTimeout = 10 * time.Second

// Guard makes another process resume the suspended device, if this one exits before it calls done.
type Guard func(device string) (done func(), err error)

// Grow makes the devices over the image as large as the image, while they are in use. No request fails. The cache
// begins empty again, as at each activation (I6). noCache is the reason why the volume runs without its configured
// cache, or "".
func (c Cache) Grow(ctx context.Context, image string, guard Guard) (noCache string, err error) {
	sectors, err := c.sectors(ctx, image)
	if err != nil {
		return "", err
	}
	fits := func(name string) bool { // false also if the device does not exist
		table, err := c.run(ctx, "dmsetup", "table", name)
		return err == nil && strings.HasPrefix(table, fmt.Sprintf("0 %d ", sectors))
	}
	cached := c.Spec.Size > 0
	if fits(c.Name) && (!cached || fits(CacheName(c.Name))) {
		return "", nil
	}
	if err := c.replace(ctx, multipathTable(sectors, imagePaths(image)...), guard); err != nil {
		return "", err
	}
	if !cached {
		return "", nil
	}
	if err := c.growCache(ctx, sectors, image, guard); err != nil {
		if errors.Is(err, ErrVolumeFailed) {
			return "", err
		}
		return err.Error(), nil
	}
	return "", nil
}

// growCache recreates the cache and switches to it. The volume has already stopped using the old one.
func (c Cache) growCache(ctx context.Context, sectors uint64, image string, guard Guard) (err error) {
	if err := c.remove(ctx, CacheName(c.Name)); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.remove(context.WithoutCancel(ctx), CacheName(c.Name)))
		}
	}()
	if err := c.Prepare(ctx); err != nil {
		return err
	}
	if err := c.create(ctx, CacheName(c.Name), c.cacheTable(sectors, image)); err != nil {
		return err
	}
	return c.replace(ctx, multipathTable(sectors, append([]string{"/dev/mapper/" + CacheName(c.Name)}, imagePaths(image)...)...), guard)
}

// replace gives the device another table. The paths of a new table have not failed. So the old ones are checked
// while the device is suspended, when no request can fail. If all of them have failed, the device keeps them (I8).
func (c Cache) replace(ctx context.Context, table string, guard Guard) (err error) {
	if _, err := c.run(ctx, "dmsetup", "load", c.Name, "--table", table); err != nil {
		return fmt.Errorf("load table of %s: %w", c.Name, err)
	}
	done, err := guard(c.Name)
	if err != nil {
		return errors.Join(fmt.Errorf("suspend %s: %w", c.Name, err), Resume(ctx, c.Run, c.Name))
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, Resume(context.WithoutCancel(ctx), c.Run, c.Name))
		}
		done()
	}()
	limited, cancel := context.WithTimeout(ctx, suspendTimeout)
	defer cancel()
	if _, err := c.run(limited, "dmsetup", "suspend", "--nolockfs", c.Name); err != nil {
		return fmt.Errorf("suspend %s, which waits for Ceph: %w", c.Name, err)
	}
	status, err := c.run(ctx, "dmsetup", "status", "--noflush", c.Name)
	if err != nil {
		return fmt.Errorf("query %s: %w", c.Name, err)
	}
	if !hasActivePath(status) {
		return fmt.Errorf("%s: %w", c.Name, ErrVolumeFailed)
	}
	if _, err := c.run(ctx, "dmsetup", "resume", c.Name); err != nil {
		return fmt.Errorf("resume %s: %w", c.Name, err)
	}
	return nil
}

// Resume resumes a device with the table that it has. A table that was loaded, and not used yet, is
// dropped. It does nothing to a device that is in use.
func Resume(ctx context.Context, run Run, device string) error {
	c := Cache{Run: run}
	if _, err := c.run(ctx, "dmsetup", "clear", device); err != nil {
		return fmt.Errorf("drop new table of %s: %w", device, err)
	}
	if _, err := c.run(ctx, "dmsetup", "resume", device); err != nil {
		return fmt.Errorf("resume %s: %w", device, err)
	}
	return nil
}

// hasActivePath reports whether the status of a multipath device lists an active path. The state of a path follows
// its device number.
func hasActivePath(status string) bool {
	fields := strings.Fields(status)
	for i, field := range fields {
		major, minor, ok := strings.Cut(field, ":")
		isDevice := ok && isNumber(major) && isNumber(minor)
		if isDevice && i+1 < len(fields) && fields[i+1] == "A" {
			return true
		}
	}
	return false
}

func isNumber(text string) bool {
	_, err := strconv.ParseUint(text, 10, 32)
	return err == nil
}
