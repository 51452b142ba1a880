package sim

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// TestVolumeChecks: each check of snapshots, rollbacks and backups fails if its guarantee is broken.
func TestVolumeChecks(t *testing.T) {
	const undone = beforeUpgrade + "1"
	for want, spoil := range map[string]func(w *World, holder *node){
		"snapshot x has parts of two states": func(w *World, _ *node) {
			w.ceph.images[0].objects[1].state = 1
			w.ceph.images[0].take("x")
		},
		"mounts a volume that has parts of two states": func(w *World, holder *node) {
			w.ceph.images[0].objects[1].state = 1
			_ = holder.here[0].mount()
		},
		"no accepted request asked for that": func(w *World, _ *node) {
			img := w.ceph.images[0]
			img.begins(rolling{to: img.snapshot(firstSnapshot).ID, saved: "x"}, firstSnapshot, 0)
		},
		"no command has changed it since": func(w *World, _ *node) {
			w.ceph.images[0].begins(rolling{to: 9, saved: "x"}, undone, 0)
		},
		"after an upgrade that succeeded": func(w *World, _ *node) {
			img := w.ceph.images[0]
			img.past.upgrades[undone] = &upgraded{ended: 1, answered: true}
			img.begins(rolling{to: 9, saved: "x"}, undone, 0)
		},
		"object 2 of backup 1 has write 0": func(w *World, _ *node) {
			img, to := w.ceph.images[0], w.backups["one"]
			img.objects[2].value.seq = 7
			img.take("backup-sim-1")
			if err := to.write(img, "one", backup.Plan{Number: 1, Snapshot: "keepone.backup-sim-1"}, w.now); err != nil {
				panic(err)
			}
			delete(to.files[1], 2)
			to.check(w.checks)
		},
		"no backup can be restored": func(w *World, _ *node) {
			to := w.backups["one"]
			to.list = backup.List{{Number: 2, Base: "keepone.backup-sim-1"}}
			to.check(w.checks)
		},
	} {
		t.Run(want, func(t *testing.T) {
			w, holder := calmWorld(t)
			spoil(w, holder)
			wantBroken(t, w, want)
		})
	}
}
