package sim

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage"
	pkgceph "github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/rollback"
)

// content is what an image has, apart from its metadata.
type content struct {
	objects [objects]object
	fs      uint64 // size of its file system
	spoilt  bool   // by a failed upgrade: the service does not answer after its next start
	gate    string // the mark of the SSH gate; empty: it is open
}

// snap is a snapshot of an image.
type snap struct {
	pkgceph.Snapshot
	content
	clones   int
	database *database // of OpenNebula, at that time
}

// past is what operators did to an image. Only the simulator knows all of it.
type past struct {
	wanted   map[uint64]int       // by snapshot: requests to roll back to it that were not refused
	begun    map[uint64]int       // rollbacks to it that holders have begun
	states   int                  // number of the newest rollback. Each object has that of its last one
	target   rolling              // of the newest one
	undone   []string             // names of the snapshots with the states before each completed rollback
	runs     []*upgradeRun        // of upgrades
	upgrades map[string]*upgraded // by the snapshot before it
}

// rolling identifies a rollback.
type rolling struct {
	to    uint64
	saved string
}

// firstSnapshot is the name of the snapshot that each image has from the beginning.
const firstSnapshot = "first"

const volumeSize = 10 << 30

func newImage(w *World) *image {
	img := &image{w: w, size: volumeSize, past: past{wanted: map[uint64]int{}, begun: map[uint64]int{}, upgrades: map[string]*upgraded{}}}
	img.fs = volumeSize
	img.take(firstSnapshot)
	return img
}

// take takes a snapshot. It has every write that has landed.
func (img *image) take(name string) *snap {
	w := img.w
	if img.mixed() {
		w.checks.breaks("I8: snapshot %s has parts of two states of its volume", name)
	}
	img.ids++
	s := &snap{content: img.content, Snapshot: pkgceph.Snapshot{ID: img.ids, Name: name, Own: true, Size: img.size, Created: time.Unix(0, 0).Add(w.now)}}
	s.database = w.cloud.dump()
	img.snaps = append(img.snaps, s)
	return s
}

// mixed reports whether the image has objects of two states, because a rollback is not complete.
func (img *image) mixed() bool {
	return slices.ContainsFunc(img.objects[:], func(o object) bool { return o.state != img.objects[0].state })
}

// awaitsRollback reports whether the image has an order that a holder has begun, or that the next holder will begin.
func (img *image) awaitsRollback() bool {
	if img.order == "" {
		return false
	}
	name := service(slices.Index(img.w.ceph.images, img))
	hasBegun := img.snapshot(savedBy(img.order)) != nil || img.mixed()
	return hasBegun || img.w.raft.newest().RollsBack(name)
}

func (img *image) snapshot(name string) *snap {
	for _, s := range img.snaps {
		if s.Name == name {
			return s
		}
	}
	return nil
}

func (img *image) listed() (all []pkgceph.Snapshot) {
	for _, s := range img.snaps {
		all = append(all, s.Snapshot)
	}
	return all
}

// openImage is an image on the connection of a process. It implements rollback.Image.
type openImage struct {
	p        *process
	s        *span
	img      *image
	cl       *client           // the data client that holds the lock; nil: a control connection
	by       *node             // whose key a job on a LUN uses
	progress func(percent int) // of Restore
}

var _ rollback.Image = openImage{}

// Order implements rollback.Image. Its caller has just read the header of the image.
func (v openImage) Order(context.Context) (string, error) { return v.img.order, nil }

// Replace implements rollback.Image.
func (v openImage) Replace(_ context.Context, was, is string) error {
	if err := v.p.w.ceph.ask(v.p, v.s, false); err != nil {
		return err
	}
	switch {
	case v.cl != nil && v.lost(), v.keyless():
		return errDevice
	case v.img.order != was:
		return broken(fault.CodeBusy, "the order to roll the image back was changed at the same time")
	}
	if v.img.order = is; is == "" && was != "" && !v.img.mixed() && v.cl != nil {
		v.img.past.undone = append(v.img.past.undone, v.img.past.target.saved)
	}
	return nil
}

// Snapshots implements rollback.Image.
func (v openImage) Snapshots(context.Context) ([]pkgceph.Snapshot, error) { return v.img.listed(), nil }

// Keep implements rollback.Image.
func (v openImage) Keep(_ context.Context, name string) error {
	if err := v.p.w.ceph.ask(v.p, v.s, true); err != nil {
		return err
	}
	if v.lost() {
		return errDevice
	}
	v.img.take(name)
	return nil
}

func (v openImage) lost() bool { return !v.cl.alive || v.cl.barred() }

// Restore implements rollback.Image.
func (v openImage) Restore(ctx context.Context, to pkgceph.Snapshot, done uint64, save func(done uint64) error) error {
	w, img := v.p.w, v.img
	at := slices.IndexFunc(img.snaps, func(s *snap) bool { return s.ID == to.ID })
	if at < 0 {
		return broken(fault.CodeSnapshot, "the snapshot was removed")
	}
	from := img.snaps[at]
	img.size = max(img.size, from.Size)
	img.begins(rolling{to: to.ID, saved: savedBy(img.order)}, to.Name, done)
	for ; done < objects; done++ {
		if err := ctx.Err(); err != nil {
			return saved(save(done), err)
		}
		v.p.sleep(w.between(100*time.Millisecond, 3*time.Second) + w.between(0, w.ceph.slow))
		for !w.ceph.answers() || !w.net.reachesCeph(v.p.n) || w.ceph.blocked[done] > w.now {
			if err := ctx.Err(); err != nil {
				return err
			}
			v.p.sleep(100 * time.Millisecond)
		}
		if !v.cl.alive || !v.cl.restore(int(done), from) {
			return errDevice
		}
		v.progress(int(done+1) * 100 / objects)
		if w.chance(0.5) {
			if err := save(done + 1); err != nil {
				return err
			}
		}
	}
	img.fs, img.spoilt = from.fs, from.spoilt
	img.gate = from.gate
	if img == w.ceph.images[0] {
		w.cloud.restore(from.database)
	}
	return nil
}

// saved returns the error that interrupted a rollback, with that of saving its progress.
func saved(failed, cause error) error {
	if failed != nil {
		return failed
	}
	return cause
}

// begins notes that a holder carries out a rollback, or continues the last one.
func (img *image) begins(r rolling, name string, done uint64) {
	p := &img.past
	if r == p.target && (done > 0 || img.mixed()) {
		return
	}
	p.target = r
	p.states++
	p.begun[r.to]++
	c := img.w.checks
	switch {
	case name == r.saved: // the snapshot was removed: it gets back the state before
	case strings.HasPrefix(name, beforeUpgrade):
		p.upgrades[name].undone(c, name)
	case p.wanted[r.to] == 0:
		c.breaks("I8: a volume is rolled back to %s, and no accepted request asked for that", name)
	}
	img.w.say("an image is rolled back to %s", name)
}

// restore makes an object as it was in the snapshot.
func (cl *client) restore(k int, from *snap) bool {
	if !cl.reach(k) {
		return false
	}
	o := &cl.img.objects[k]
	cl.n.w.checks.lands(cl, k, o, write{epoch: cl.epoch})
	o.value, o.acked, o.state, o.touched = from.objects[k].value, from.objects[k].acked, cl.img.past.states, max(o.touched, cl.epoch)
	return true
}

// savedBy returns the snapshot that an order names for the state before the rollback.
func savedBy(order string) string {
	var o storage.Rollback
	_ = json.Unmarshal([]byte(order), &o) // package rollback has read it
	return o.Saved
}
