package dmcache

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/program"
)

const (
	sector = 512
	// removeTimeout is the timeout for two removals. Each is repeated while udev still reads the device.
	removeTimeout = 5 * time.Second
	// udev opens a logical volume briefly after its activation and after each write. An open volume therefore counts
	// as in use only after openPolls further reports.
	openPolls    = 4
	openInterval = 250 * time.Millisecond
)

// Logical volumes of a cache.
const (
	partMeta = "meta"
	partData = "data"
)

// tagKeepone marks the logical volumes that keepone created. It never writes to or removes others.
const tagKeepone = "keepone"

// tagEpoch with a number marks the activation that last used a volume.
const tagEpoch = "epoch-"

// blockSize returns the size of a cache block. The kernel copies whole blocks, so small ones are
// better, but it must not have more than a million of them.
func blockSize(size uint64) uint64 {
	const smallest, most = 64 << 10, 1 << 20
	block := uint64(smallest)
	for size/block > most {
		block *= 2
	}
	return block
}

// metaSize returns the size of the kernel's metadata: 4 MiB and 16 bytes for each block, with space
// for the policy's hints and for changes in progress.
func metaSize(size uint64) uint64 {
	const fixed, each = 8 << 20, 64
	return fixed + size/blockSize(size)*each
}

func (c Cache) volume(part string) string { return "keepone-" + string(c.Service) + "-" + part }

func (c Cache) path(part string) string { return "/dev/" + c.Spec.Group + "/" + c.volume(part) }

// Values of a binary field in the report of lvs --binary. The third value is -1, for unknown.
const (
	binaryNo  = "0"
	binaryYes = "1"
)

// lv is a logical volume in the report of lvs(8).
type lv struct {
	Name   string `json:"lv_name"`
	Size   string `json:"lv_size"`
	Tags   string `json:"lv_tags"`
	Active string `json:"lv_active_locally"`
	Open   string `json:"lv_device_open"`
	Extent string `json:"vg_extent_size"`
}

func (v lv) tags() []string { return strings.Split(v.Tags, ",") }

// mayBeOpen reports whether a program or another device may be using the volume. An inactive volume has no device,
// and lvs reports as unknown whether it is open.
func (v lv) mayBeOpen() bool {
	if v.Active == binaryNo {
		return v.Open == binaryYes
	}
	return v.Open != binaryNo
}

// fits reports whether the volume has the size that LVM gives to a request for want bytes.
func (v lv) fits(want uint64) bool {
	size, err1 := strconv.ParseUint(v.Size, 10, 64)
	extent, err2 := strconv.ParseUint(v.Extent, 10, 64)
	if err1 != nil || err2 != nil {
		return false
	}
	return size >= want && size < want+extent
}

// parseVolumes parses the JSON report of lvs.
func parseVolumes(text []byte) ([]lv, error) {
	var all struct {
		Report []struct {
			LV []lv `json:"lv"`
		} `json:"report"`
	}
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, fmt.Errorf("parse report of lvs: %w", err)
	}
	var list []lv
	for _, r := range all.Report {
		list = append(list, r.LV...)
	}
	return list, nil
}

// lvm runs a program of LVM with normal priority. By default LVM would run before everything else
// on the node, even a failover.
func (c Cache) lvm(ctx context.Context, program string, args ...string) (string, error) {
	return c.run(ctx, append([]string{program, "--config", "activation/process_priority=0 global/notify_dbus=0"}, args...)...)
}

// CreateVolumes creates the logical volumes if they don't exist. This is the slowest step of an activation, so
// call it in advance.
func (c Cache) CreateVolumes(ctx context.Context) error {
	_, err := c.createBoth(ctx)
	return err
}

// listVolumes returns the logical volumes of the group. Without --binary, lvm.conf would decide whether lvs prints
// words or numbers.
func (c Cache) listVolumes(ctx context.Context) ([]lv, error) {
	out, err := c.lvm(ctx, "lvs", "--reportformat", "json", "--binary", "--units", "b", "--nosuffix",
		"--options", "lv_name,lv_size,lv_tags,lv_active_locally,lv_device_open,vg_extent_size", c.Spec.Group)
	if err != nil {
		return nil, fmt.Errorf("inspect volume group %s: %w", c.Spec.Group, err)
	}
	return parseVolumes([]byte(out))
}

// listAfterUdev is like listVolumes, but waits briefly while a volume of this cache is open.
func (c Cache) listAfterUdev(ctx context.Context) ([]lv, error) {
	isOursAndOpen := func(v lv) bool {
		isOurs := v.Name == c.volume(partMeta) || v.Name == c.volume(partData)
		return isOurs && v.mayBeOpen()
	}
	for polls := 0; ; polls++ {
		have, err := c.listVolumes(ctx)
		if err != nil {
			return nil, err
		}
		if polls == openPolls || !slices.ContainsFunc(have, isOursAndOpen) {
			return have, nil
		}
		if err := clock.Pause(ctx, openInterval); err != nil {
			return have, nil // the caller's error names the open volume, which says more than a timeout
		}
	}
}

// createBoth returns the logical volumes that existed before.
func (c Cache) createBoth(ctx context.Context) ([]lv, error) {
	have, err := c.listAfterUdev(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.createVolume(ctx, have, partMeta, metaSize(c.Spec.Size)); err != nil {
		return nil, err
	}
	return have, c.createVolume(ctx, have, partData, c.Spec.Size)
}

// Prepare creates the logical volumes if necessary, empties them and marks them with the epoch. It
// does not need the image.
func (c Cache) Prepare(ctx context.Context) error {
	have, err := c.createBoth(ctx)
	if err != nil {
		return err
	}
	// I6: the kernel uses any cache that it finds, and that may be older than the image. Zeroed metadata contains
	// no cache. Without nocreat, dd would write to a new file if udev has not created the volume's link.
	if _, err := c.run(ctx, "dd", "if=/dev/zero", "of="+c.path(partMeta), "bs=1M", "count=1", "oflag=direct", "conv=fsync,notrunc,nocreat", "status=none"); err != nil {
		return fmt.Errorf("empty the cache: %w", err)
	}
	return c.setEpochTag(ctx, have)
}

// HasGroup returns an error if the node does not have the volume group.
func HasGroup(ctx context.Context, run Run, group string) error {
	if _, err := (Cache{Run: run}).lvm(ctx, "vgs", "--noheadings", "--options", "vg_name", group); err != nil {
		return fmt.Errorf("find volume group %s: %w", group, err)
	}
	return nil
}

// createVolume creates or activates one logical volume.
func (c Cache) createVolume(ctx context.Context, have []lv, part string, size uint64) error {
	name := c.Spec.Group + "/" + c.volume(part)
	i := slices.IndexFunc(have, func(v lv) bool { return v.Name == c.volume(part) })
	if i >= 0 {
		switch v := have[i]; {
		case !slices.Contains(v.tags(), tagKeepone):
			return fmt.Errorf("logical volume %s was not created by keepone, since it lacks the tag %s: rename it, or use another volume group", name, tagKeepone)
		case v.mayBeOpen():
			return fmt.Errorf("logical volume %s is in use: dmsetup ls --tree shows by what", name)
		case v.fits(size) && v.Active == binaryYes:
			return nil
		case v.fits(size):
			// After a boot, a service can start before LVM has activated the group.
			if _, err := c.lvm(ctx, "lvchange", "--activate", "y", name); err != nil {
				return fmt.Errorf("activate logical volume %s: %w", name, err)
			}
			return nil
		}
		if _, err := c.lvm(ctx, "lvremove", "--yes", name); err != nil {
			return fmt.Errorf("remove %s, which has a different size: %w", name, err)
		}
	}
	_, err := c.lvm(ctx, "lvcreate", "--yes", "--wipesignatures", "n", "--zero", "n", "--size", strconv.FormatUint(size, 10)+"b",
		"--addtag", tagKeepone, "--name", c.volume(part), c.Spec.Group)
	var ran *program.Error
	if errors.As(err, &ran) && strings.Contains(ran.Output, "already exists") {
		return nil // the daemon creates them ahead, and may have done so just now
	}
	if err != nil {
		return fmt.Errorf("create logical volume %s: %w", name, err)
	}
	return nil
}

// setEpochTag stores the epoch as a tag, which `lvs -o +tags` shows.
func (c Cache) setEpochTag(ctx context.Context, before []lv) error {
	var argv []string
	for _, v := range before {
		if v.Name != c.volume(partMeta) {
			continue
		}
		for _, tag := range v.tags() {
			if strings.HasPrefix(tag, tagEpoch) {
				argv = append(argv, "--deltag", tag)
			}
		}
	}
	argv = append(argv, "--addtag", tagEpoch+strconv.FormatUint(uint64(c.Epoch), 10), c.Spec.Group+"/"+c.volume(partMeta))
	if _, err := c.lvm(ctx, "lvchange", argv...); err != nil {
		return fmt.Errorf("stamp the cache: %w", err)
	}
	return nil
}
