package ceph

import (
	"fmt"
	"time"
)

// OwnPrefix marks the snapshots that keepone created: in their names in Ceph and in backups, and in
// their tags in LVM. `rbd snap ls` and `lvs -o +lv_tags` show it.
const OwnPrefix = "keepone."

// Snapshot is a snapshot of a volume's image.
type Snapshot struct {
	ID      uint64 // Ceph's number. It rises with each snapshot
	Name    string
	Own     bool   // keepone created it
	Size    uint64 // of the image then, in bytes
	Created time.Time
}

const (
	// MappableSnapshots is how many snapshots an image may have. The kernel's client maps no image with
	// more (RBD_MAX_SNAP_COUNT in its source).
	MappableSnapshots = 510
	// MostSnapshots is how many an image may have after keepone has taken one. The rest is for those of
	// rollbacks and of other programs.
	MostSnapshots = 450
	// ManySnapshots is the number from which on operators are warned.
	ManySnapshots = 400
)

// SnapshotWarning describes an image that has at least ManySnapshots.
func SnapshotWarning(image string, snapshots int) string {
	return fmt.Sprintf("image %s has %d snapshots. From %d on keepone takes no more, and no node can map an image with more than %d",
		image, snapshots, MostSnapshots, MappableSnapshots)
}

// FindSnapshot returns the snapshot with a name. If an operator has created one with the same name,
// it returns keepone's.
func FindSnapshot(all []Snapshot, name string) (Snapshot, bool) {
	var found Snapshot
	ok := false
	for _, s := range all {
		if s.Name == name && (!ok || s.Own) {
			found, ok = s, true
		}
	}
	return found, ok
}
