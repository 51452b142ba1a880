//go:build cgo

package rbd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ceph/go-ceph/rbd"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// harmless is the address that Check blocklists to test the permission to do so: a documentation address (RFC
// 5737) without clients.
const harmless = "192.0.2.1:0/1"

// unsafeSettings lists Ceph's client settings with which a take-over loses data, and the values that are fine.
var unsafeSettings = []struct {
	name string
	fine []string
	why  string
}{
	{"rbd_blocklist_on_break_lock", []string{"true"}, "a lock that is broken must cut its owner off"},
	{"rbd_read_from_replica_policy", []string{"default"}, "a replica may serve what the old holder wrote too late"},
	{"rados_replica_read_policy", []string{"default"}, "a replica may serve what the old holder wrote too late"},
	// A flush that only reaches the old holder's local disk is lost with that node (I8).
	{"rbd_persistent_cache_mode", []string{"disabled"}, "a flush must reach Ceph, not a local cache"},
}

// Inspect opens the image read-only and returns its state. It changes nothing and leaves no watch.
func (c *Conn) Inspect(volume core.VolumeSpec) (*storage.Image, error) {
	img, err := c.open(volume, true)
	if err != nil {
		return nil, err
	}
	defer func() { _ = img.Close() }()
	return c.inspectImage(img)
}

// Look is Inspect of an image that is open already.
func (i *Image) Look() (*storage.Image, error) { return i.conn.inspectImage(i.img) }

func (c *Conn) inspectImage(img *rbd.Image) (*storage.Image, error) {
	seen := &storage.Image{}
	var err error
	if seen.Size, err = img.GetSize(); err != nil {
		return nil, classify(err, "read size of image")
	}
	features, err := img.GetFeatures()
	if err != nil {
		return nil, classify(err, "read features of image")
	}
	set := rbd.FeatureSet(features)
	seen.Features = set.Names()
	if seen.Epoch, _, err = readEpoch(img); err != nil {
		return nil, err
	}
	seen.Making, err = img.GetMetadata(makingKey)
	if err != nil && !errors.Is(err, rbd.ErrNotFound) {
		return nil, classify(err, "read "+makingKey+" of image")
	}
	if seen.Making != "" {
		seen.Adoption, err = img.GetMetadata(adoptionKey)
		if err != nil && !errors.Is(err, rbd.ErrNotFound) {
			return nil, classify(err, "read "+adoptionKey+" of image")
		}
	}
	seen.Rollback, err = img.GetMetadata(rollbackKey)
	if err != nil && !errors.Is(err, rbd.ErrNotFound) {
		return nil, classify(err, "read "+rollbackKey+" of image")
	}
	snapshots, err := img.GetSnapshotNames()
	if err != nil {
		return nil, classify(err, "count snapshots of image")
	}
	seen.Snapshots = len(snapshots)
	// An error means that the image is not mirrored, or that Ceph does not know. A start would show
	// it.
	if mirror, err := img.GetMirrorImageInfo(); err == nil {
		seen.Copy = mirror.State == rbd.MirrorImageEnabled && !mirror.Primary
	}
	if seen.By, err = c.Address(); err != nil {
		return nil, err
	}
	// The list of lockers is as fresh as the handle. A read-only one can't list owners.
	_, lockers, err := img.ListLockers()
	if err != nil {
		return nil, classify(err, "list lockers of image")
	}
	for _, l := range lockers {
		seen.Owners = append(seen.Owners, normalizeAddress(l.Addr))
	}
	if len(seen.Owners) > 0 {
		if seen.JobClient, err = readJobClient(img); err != nil {
			return nil, err
		}
	}
	seen.Watchers, err = watchers(img, []string{seen.By})
	return seen, err
}

// Fit refuses an image that is unsuitable for a service, or that stores the epoch of a later grant (I2).
func Fit(volume core.VolumeSpec, seen *storage.Image, epoch core.Epoch) error {
	name := volume.Name()
	if storage.IsLeft(seen.Adoption) {
		return fail(fault.CodeImageUnfinished, "image %s %s", name, storage.LeftReason(seen.Making))
	}
	if seen.Making != "" {
		return fail(fault.CodeImageUnfinished, "image %s is incomplete: a volume job began to create it at %s and has not finished", name, seen.Making)
	}
	if seen.Copy {
		return fail(fault.CodeImageCopy, "%s", storage.CopyReason(name))
	}
	if seen.Size == 0 {
		return fail(fault.CodeImageEmpty, "image %s has size 0: its creation never finished, or it was shrunk", name)
	}
	for _, f := range seen.Features {
		if f == rbd.FeatureNameExclusiveLock {
			if seen.Epoch > epoch {
				return fail(fault.CodeEpochAhead, "image %s carries epoch %d, but this start has epoch %d", name, seen.Epoch, epoch)
			}
			return nil
		}
	}
	return fail(fault.CodeImageFeatures, "image %s lacks exclusive-lock: rbd feature enable %s exclusive-lock", name, name)
}

// Check tests what a start needs from Ceph: the checks of use, and the permission to blocklist.
func (c *Conn) Check(volume core.VolumeSpec) (*storage.Checked, error) {
	img, err := c.open(volume, true)
	if err != nil {
		return nil, err
	}
	defer func() { _ = img.Close() }()
	found, err := c.use(volume, img)
	if err != nil {
		return nil, err
	}
	if err := c.blocklistAdd(harmless, time.Second); err != nil {
		return nil, err
	}
	if found.FixesBlocklist, err = c.mayRelist(); err != nil {
		return nil, err
	}
	return &found, nil
}

// CheckUse refuses an image that a holder could not use, and waits until it can be read, before the holder's
// client is created. Each client of a start that fails has to be cut off, and the blocklist keeps those entries
// for years.
func (i *Image) CheckUse(ctx context.Context) error {
	found, err := i.conn.use(i.volume, i.img)
	if err != nil {
		return err
	}
	if why := found.Waits(); why != "" {
		return fail(fault.CodeVolumeFull, "%s", why)
	}
	size, err := i.img.GetSize()
	if err != nil || size == 0 {
		return classify(err, "read size of image")
	}
	for block := make([]byte, 512); ; { // each try is bounded
		_, err := i.img.ReadAt(block, 0)
		if errno(err) != unix.ETIMEDOUT || ctx.Err() != nil {
			return classify(err, "read image "+i.volume.Name())
		}
	}
}

// mayRelist tries to remove the harmless entry. 'profile rbd' alone does not allow that. It is
// needed only when an operator has blocklisted the holder's client for a limited time.
func (c *Conn) mayRelist() (bool, error) {
	_, err := c.command(map[string]any{"prefix": "osd blocklist", "blocklistop": "rm", "addr": harmless})
	switch errno(err) {
	case unix.EACCES, unix.EPERM:
		return false, nil
	case unix.ENOENT: // another node's check took it off
		return true, nil
	}
	return err == nil, classify(err, "take "+harmless+" off Ceph's blocklist")
}

// checkSettings refuses Ceph's settings that make a take-over unsafe.
func (c *Conn) checkSettings(volume core.VolumeSpec, img *rbd.Image) error {
	ioctx, err := c.pool(volume)
	if err != nil {
		return err
	}
	places := []place{
		{"this client", c.setting},
		{"pool " + volume.Pool, func(name string) (string, error) { return rbd.GetPoolMetadata(ioctx, "conf_"+name) }},
		{"image " + volume.Name(), func(name string) (string, error) { return img.GetMetadata("conf_" + name) }},
	}
	if err := refuseUnsafe(places); err != nil {
		return err
	}
	if volume.Mapper == core.MapperLibrary || volume.Mapper == core.MapperAuto { // krbd has no such cache
		return cached(places[1:])
	}
	return nil
}

func refuseUnsafe(places []place) error {
	for _, setting := range unsafeSettings {
		for _, p := range places {
			if err := checkSetting(setting.name, setting.fine, setting.why, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// place is where a setting can be made. In a list, later places take precedence.
type place struct {
	where string
	read  func(name string) (string, error)
}

// cached refuses a cache of librbd that the pool or the image enables with write-back. Those
// settings take precedence over this client's (I8, see uncached). Pools have them for virtual
// machines. One of the two settings alone has no effect.
func cached(places []place) error {
	if checkEffectiveSetting("rbd_cache", "false", places) == nil {
		return nil
	}
	return checkEffectiveSetting("rbd_cache_max_dirty", "0", places)
}

// checkEffectiveSetting is judge of the place that wins.
func checkEffectiveSetting(name, fine string, places []place) error {
	for _, p := range slices.Backward(places) {
		if _, err := p.read(name); errors.Is(err, rbd.ErrNotFound) || errno(err) == unix.ENOENT {
			continue
		}
		return checkSetting(name, []string{fine}, "a write must not be acknowledged before Ceph has accepted it", p)
	}
	return nil
}

func (c *Conn) setting(name string) (string, error) {
	if value, ok := c.settings[name]; ok {
		return value, nil
	}
	return "", rbd.ErrNotFound
}

// checkSetting reads one setting in one place. Absent, or unknown to this Ceph, is fine.
func checkSetting(name string, fine []string, why string, p place) error {
	value, err := p.read(name)
	if errors.Is(err, rbd.ErrNotFound) || errno(err) == unix.ENOENT {
		return nil
	}
	if err != nil {
		return classify(err, "read "+name+" of "+p.where)
	}
	for _, f := range fine {
		if strings.EqualFold(value, f) {
			return nil
		}
	}
	return fail(fault.CodeCephConfig, "%s is %q for %s, it must be %q: %s", name, value, p.where, fine[0], why)
}
