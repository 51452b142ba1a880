package dmcache

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// Status of a cache in use, from the kernel.
type Status struct {
	Problem                string // why it does not cache, or caches nothing new; empty if it works
	Used, Blocks           uint64
	BlockSize              uint64 // bytes
	ReadHits, ReadMisses   uint64 // since the activation
	WriteHits, WriteMisses uint64
	Dirty                  uint64 // blocks that the image does not have; always 0, since the cache is written through
}

// ReadStatus returns the status of the cache below the device with this name.
func ReadStatus(ctx context.Context, run Run, name string) (Status, error) {
	c := Cache{Run: run}
	over, err := c.run(ctx, "dmsetup", "status", "--noflush", name)
	if err != nil {
		return Status{}, fmt.Errorf("query %s: %w", name, err)
	}
	cache, err := c.run(ctx, "dmsetup", "status", "--noflush", CacheName(name))
	if err != nil {
		return Status{}, fmt.Errorf("query %s: %w", CacheName(name), err)
	}
	return parseStatus(over, cache)
}

// parseStatus parses one line for each device. A line contains the first sector, the number of sectors, the
// target, and the status of that target.
func parseStatus(over, cache string) (Status, error) {
	failed, err := cacheFailed(strings.Fields(over))
	if err != nil {
		return Status{}, err
	}
	s, err := parseCache(strings.Fields(cache))
	if failed {
		s.Problem = "its disk has failed, or the image had an error: the volume is used without it until the next activation"
	}
	return s, err
}

// cacheFailed reports whether the multipath device no longer uses its first path, the cache. The state of a path
// follows its device number: A is active, F failed.
func cacheFailed(fields []string) (bool, error) {
	if len(fields) < 3 || fields[2] != "multipath" {
		return false, fmt.Errorf("parse status %q: not a multipath device", strings.Join(fields, " "))
	}
	for i, field := range fields[:len(fields)-1] {
		if strings.Contains(field, ":") {
			return fields[i+1] != "A", nil
		}
	}
	return false, fmt.Errorf("parse status %q: it names no device", strings.Join(fields, " "))
}

// errStatus means that the line is not the status of a cache.
var errStatus = errors.New("not a cache device")

// parseCache parses the fields after the target: size of a metadata block, used/all metadata blocks, size of a
// cache block, used/all cache blocks, read hits, read misses, write hits, write misses, demotions, promotions,
// dirty blocks, features, arguments, policy, mode of the metadata.
func parseCache(fields []string) (Status, error) {
	var s Status
	if len(fields) < 4 || fields[2] != "cache" {
		return s, fmt.Errorf("parse status %q: %w", strings.Join(fields, " "), errStatus)
	}
	fields = fields[3:]
	if len(fields) == 1 { // "Fail", or "Error" in some kernels
		s.Problem = "its disk has failed"
		return s, nil
	}
	const upToDirty = 11
	if len(fields) < upToDirty {
		return s, fmt.Errorf("parse status %q: %w", strings.Join(fields, " "), errStatus)
	}
	used, blocks, _ := strings.Cut(fields[3], "/")
	for _, number := range []struct {
		text string
		into *uint64
	}{
		{fields[2], &s.BlockSize},
		{used, &s.Used},
		{blocks, &s.Blocks},
		{fields[4], &s.ReadHits},
		{fields[5], &s.ReadMisses},
		{fields[6], &s.WriteHits},
		{fields[7], &s.WriteMisses},
		{fields[10], &s.Dirty},
	} {
		var err error
		if *number.into, err = strconv.ParseUint(number.text, 10, 64); err != nil {
			return Status{}, fmt.Errorf("parse status %q: %w", strings.Join(fields, " "), errStatus)
		}
	}
	s.BlockSize *= sector
	for _, field := range fields[upToDirty:] {
		if field == "ro" {
			s.Problem = "its metadata can't be written: nothing new is cached until the next activation"
		}
	}
	return s, nil
}
