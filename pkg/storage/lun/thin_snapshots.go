package lun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/rollback"
)

// A snapshot is the logical volume "s" and its ID, which is its time in milliseconds. Its name is in a tag, because
// LVM refuses many names.
const snapshotPrefix = "s"

// timeTag precedes the time of a snapshot whose ID is later, because an older snapshot has a date in the future.
const timeTag = "keepone-time."

// PoolWarning is the usage of a pool at which snapshots and clones are refused, because a full pool makes the
// service fail.
const PoolWarning = 0.85

var _ rollback.Image = Thin{}

func snapshotName(s ceph.Snapshot) string { return snapshotPrefix + strconv.FormatUint(s.ID, 10) }

func (all logicals) snapshots() (found []ceph.Snapshot) {
	for _, l := range all {
		digits, is := strings.CutPrefix(l.Name, snapshotPrefix)
		id, err := strconv.ParseUint(digits, 10, 63)
		for tag := range strings.SplitSeq(l.Tags, ",") {
			if name, own := strings.CutPrefix(tag, ceph.OwnPrefix); own && is && err == nil {
				found = append(found, ceph.Snapshot{ID: id, Name: name, Own: true, Size: l.Size, Created: l.created(id)})
			}
		}
	}
	slices.SortFunc(found, func(a, b ceph.Snapshot) int { return cmp.Compare(a.ID, b.ID) })
	return found
}

// created returns the time of the snapshot with this ID.
func (l logical) created(id uint64) time.Time {
	for tag := range strings.SplitSeq(l.Tags, ",") {
		digits, isTime := strings.CutPrefix(tag, timeTag)
		if at, err := strconv.ParseInt(digits, 10, 64); isTime && err == nil {
			return time.UnixMilli(at).UTC()
		}
	}
	return time.UnixMilli(int64(id)).UTC()
}

// Snapshots lists the snapshots. It works on any node without a key, and needs the Lock.
func (u *Unit) Snapshots(ctx context.Context, h Header) (all []ceph.Snapshot, err error) {
	if h.Group == "" {
		return nil, nil
	}
	name := readerPrefix + u.id
	if err := Remove(ctx, name); err != nil { // of a job that was killed
		return nil, err
	}
	device, err := u.attach(ctx, name, h.Size, "--readonly")
	if err == nil {
		all, err = u.Thin(h, name, device).Snapshots(ctx)
	}
	return all, errors.Join(err, Remove(context.WithoutCancel(ctx), name))
}

// Snapshots implements rollback.Image.
func (t Thin) Snapshots(ctx context.Context) ([]ceph.Snapshot, error) {
	all, err := t.list(ctx)
	return all.snapshots(), err
}

// Order implements rollback.Image.
func (t Thin) Order(context.Context) (string, error) {
	h, err := t.u.Header()
	if h == nil {
		return "", err
	}
	return h.Rollback, nil
}

// Replace implements rollback.Image. The Lock and the reservation keep other writers away.
func (t Thin) Replace(ctx context.Context, was, is string) error {
	h, err := t.u.Volume(ctx)
	if err != nil {
		return err
	}
	if h.Rollback != was {
		return t.u.fail(fault.CodeBusy, "received another rollback request at the same time")
	}
	h.Rollback = is
	return t.u.SetHeader(h)
}

// Keep implements rollback.Image. The volume's writes wait for a moment.
func (t Thin) Keep(ctx context.Context, name string) error {
	all, err := t.Snapshots(ctx)
	if err != nil {
		return err
	}
	return t.keep(ctx, name, all)
}

func (t Thin) keep(ctx context.Context, name string, all []ceph.Snapshot) error {
	if _, has := ceph.FindSnapshot(all, name); has {
		return t.u.fail(fault.CodeSnapshot, "already has a snapshot %q", name)
	}
	if err := t.refuseLeftover(volumeName); err != nil { // lvcreate loads the table of an active origin
		return err
	}
	now := time.Now().UnixMilli()
	s := ceph.Snapshot{ID: uint64(now)}
	command := []string{"lvcreate", "--snapshot", "--permission", "r", "--addtag", ceph.OwnPrefix + name}
	if len(all) > 0 && all[len(all)-1].ID >= s.ID {
		s.ID = all[len(all)-1].ID + 1
		command = append(command, "--addtag", timeTag+strconv.FormatInt(now, 10))
	}
	return t.each(ctx, append(command, "--name", snapshotName(s), t.path(volumeName)))
}

// Restore implements rollback.Image. It replaces the volume by a new snapshot of the snapshot, and copies nothing.
func (t Thin) Restore(ctx context.Context, to ceph.Snapshot, _ uint64, _ func(uint64) error) error {
	if err := t.drop(ctx, volumeName); err != nil {
		return err
	}
	if err := t.each(ctx, t.writable(volumeName, to)); err != nil {
		return err
	}
	return t.extend(ctx, to.Size)
}

func (t Thin) writable(name string, of ceph.Snapshot) []string {
	return []string{"lvcreate", "--snapshot", "--permission", "rw", "--setactivationskip", "n", "--name", name, t.path(snapshotName(of))}
}

// drop removes a logical volume, if there is one with the name.
func (t Thin) drop(ctx context.Context, name string) error {
	return t.each(ctx, []string{"lvremove", "--yes", "--select", "lv_name=" + name, t.header.Group})
}

// Take takes a snapshot, unless the pool is nearly full. It returns how long the volume's writes have waited at most.
func (t Thin) Take(ctx context.Context, name string) (time.Duration, error) {
	if _, err := rollback.MayKeep(ctx, t); err != nil {
		return 0, err
	}
	all, err := t.snapshotsAfterCleanup(ctx)
	if err != nil {
		return 0, err
	}
	if len(all) >= ceph.MostSnapshots { // the metadata of the group has room for about a thousand
		return 0, t.u.fail(fault.CodeSnapshot, "has %d snapshots, which is the limit: remove some", len(all))
	}
	if err := t.hasRoom(ctx, 0); err != nil {
		return 0, err
	}
	began := time.Now()
	err = t.keep(ctx, name, all)
	return time.Since(began), err
}

// Remove removes a snapshot.
func (t Thin) Remove(ctx context.Context, name string) error {
	s, err := t.find(ctx, name)
	if err == nil {
		err = rollback.MayRemove(ctx, t, s)
	}
	if err != nil {
		return err
	}
	return t.drop(ctx, snapshotName(s))
}

func (t Thin) find(ctx context.Context, name string) (ceph.Snapshot, error) {
	all, err := t.snapshotsAfterCleanup(ctx)
	s, has := ceph.FindSnapshot(all, name)
	if err == nil && !has {
		err = t.u.fail(fault.CodeSnapshot, "has no snapshot %q", name)
	}
	return s, err
}

// snapshotsAfterCleanup returns the snapshots. It removes the clone of a rehearsal that was left by an earlier holder.
func (t Thin) snapshotsAfterCleanup(ctx context.Context) ([]ceph.Snapshot, error) {
	all, err := t.list(ctx)
	if all.named(cloneName).Name != "" && t.u.named(t.mapperName(cloneName)) == "" {
		err = t.DropClone(ctx)
	}
	return all.snapshots(), err
}

// Open returns a device for reading a snapshot. The device is cut off when the service stops on this node.
func (t Thin) Open(ctx context.Context, name string) (device string, closeIt func(), err error) {
	s, err := t.find(ctx, name)
	if err == nil {
		device, err = t.activate(ctx, snapshotName(s))
	}
	return device, func() { _ = Remove(context.WithoutCancel(ctx), t.mapperName(snapshotName(s))) }, err // one that stays does no harm
}

// Clone returns the device of a writable copy of a snapshot. The device is cut off when the service stops on this node.
func (t Thin) Clone(ctx context.Context, snapshot string) (string, error) {
	s, err := t.find(ctx, snapshot)
	if err != nil {
		return "", err
	}
	return t.newClone(ctx, 0, t.writable(cloneName, s))
}

// EmptyClone is like Clone, but creates an empty volume. It checks that the pool has room for the data that will
// be written.
func (t Thin) EmptyClone(ctx context.Context, size, written uint64) (string, error) {
	return t.newClone(ctx, written, t.empty(cloneName, size))
}

func (t Thin) newClone(ctx context.Context, written uint64, command []string) (string, error) {
	if err := t.hasRoom(ctx, written); err != nil {
		return "", err
	}
	if err := t.each(ctx, command); err != nil {
		return "", err
	}
	return t.deviceOf(cloneName)
}

// DropClone removes the clone, if there is one.
func (t Thin) DropClone(ctx context.Context) error { return t.drop(ctx, cloneName) }

func (t Thin) hasRoom(ctx context.Context, more uint64) error {
	device, err := t.Volume()
	if err != nil {
		device, err = t.Activate(ctx)
	}
	if err != nil {
		return err
	}
	used, err := PoolUsage(ctx, device)
	if err != nil {
		return err
	}
	used += float64(more) / float64(t.header.Size)
	if used >= PoolWarning {
		return t.u.fail(fault.CodeSnapshot, "would have a thin pool that is %.0f%% full: remove snapshots, or grow the LUN and run `keepone volume grow`", 100*used)
	}
	return nil
}

// PoolUsage returns the used share of the thin pool below a device: of its data or of its metadata, whichever is
// higher. It returns 0 for a device without a pool.
func PoolUsage(ctx context.Context, device string) (float64, error) {
	pool := layout{sys: "/sys"}.poolBelow(strings.TrimPrefix(device, "/dev/"))
	if pool == "" {
		return 0, nil
	}
	status, err := program.Output(ctx, "dmsetup", "status", "--noflush", pool)
	if err != nil {
		return 0, fmt.Errorf("read the usage of the thin pool: %w", err)
	}
	return parsePoolStatus(string(status))
}

func parsePoolStatus(status string) (float64, error) {
	var skipped, metadata, allMetadata, data, allData uint64
	if _, err := fmt.Sscanf(status, "%d %d thin-pool %d %d/%d %d/%d", &skipped, &skipped, &skipped, &metadata, &allMetadata, &data, &allData); err != nil || allData == 0 || allMetadata == 0 {
		return 0, fmt.Errorf("the thin pool has failed: its status is %q", strings.TrimSpace(status))
	}
	return max(float64(metadata)/float64(allMetadata), float64(data)/float64(allData)), nil
}
