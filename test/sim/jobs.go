package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage/rollback"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// beside runs a helper that outlives its daemon. The caller gets each line, until its context ends.
func (d *daemon) beside(ctx context.Context, work func(q *process, say func(any)) error, each func(any)) error {
	p, s := processOf(ctx), spanOf(ctx)
	var lines []any
	var failed error
	ended := false
	child := d.n.shells.run(func(q *process) {
		failed = work(q, func(line any) { lines = append(lines, line); p.g.stir() })
		ended = true
		p.g.stir()
	})
	for {
		if err := (hand{p, s}).Await(ctx, time.Second, func() bool { return len(lines) > 0 || ended }); err != nil {
			return fmt.Errorf("wait for the helper, which continues: %w: %w", helper.ErrControl, err)
		}
		for len(lines) > 0 {
			line := lines[0]
			lines = lines[1:]
			each(line)
		}
		switch {
		case ended:
			return failed
		case child.gone:
			return helper.ErrControl
		}
	}
}

// volumeJob is `keeponed helper volume`. It implements volume.Jobs.Run.
func (d *daemon) volumeJob(ctx context.Context, job volume.Job, each func(volume.JobProgress)) error {
	img := d.image(job.Volume.Spec)
	return d.beside(ctx, func(q *process, say func(any)) error {
		v := openImage{p: q, s: q.within(job.Limit), img: img}
		if !q.w.net.reachesCeph(d.n) {
			q.sleep(cephTimeout)
			return broken(fault.CodeCephAway, "Ceph does not answer")
		}
		if err := q.w.ceph.ask(q, v.s, false); err != nil {
			return err
		}
		if job.Volume.Spec.LUN != "" && job.Snapshot != nil && *job.Snapshot != (volume.SnapshotJob{}) {
			if err := v.usePool(d.n, job); err != nil {
				return err
			}
		}
		done := volume.JobProgress{Done: true}
		var err error
		switch {
		case job.Snapshot != nil:
			err = v.snapshots(q.ctx(v.s), d.n, *job.Snapshot)
			done.Snapshots = &volume.Snapshots{All: img.listed()}
		case job.Grow != nil:
			done.Grown, err = v.grow(d.n, *job.Grow)
		case job.Export != nil:
			q.sleep(q.w.between(time.Second, 10*time.Second))
		case job.Restore != nil, job.Fill != nil:
			q.sleep(q.w.between(time.Second, 10*time.Second))
			err = broken(fault.CodeImageExists, "the image exists already")
		}
		if err != nil {
			return err
		}
		say(done)
		return nil
	}, func(line any) { each(line.(volume.JobProgress)) })
}

// snapshots takes or removes a snapshot, or orders a rollback.
func (v openImage) snapshots(ctx context.Context, n *node, order volume.SnapshotJob) error {
	switch {
	case order.Take != "":
		if v.img.snapshot(order.Take) != nil {
			return broken(fault.CodeSnapshot, fmt.Sprintf("the image has a snapshot %q already", order.Take))
		}
		allowed, err := rollback.MayKeep(ctx, v)
		if err != nil {
			return err
		}
		if err := v.p.w.ceph.ask(v.p, v.s, true); err != nil { // a number for it
			return err
		}
		if order.Freeze != nil {
			n.holding(order.Freeze.Service).flush(v.p)
		}
		if v.img.order != allowed {
			return broken(fault.CodeSnapshot, "a rollback has begun meanwhile")
		}
		if v.keyless() {
			return errDevice
		}
		v.img.take(order.Take)
	case order.Remove != "":
		s := v.img.snapshot(order.Remove)
		switch {
		case s == nil:
			return broken(fault.CodeSnapshot, "there is no such snapshot")
		case s.clones > 0:
			return broken(fault.CodeBusy, "the snapshot has clones")
		}
		if err := rollback.MayRemove(ctx, v, s.Snapshot); err != nil {
			return err
		}
		v.img.snaps = slices.DeleteFunc(v.img.snaps, func(o *snap) bool { return o == s })
	case order.RollBack != "":
		return rollback.Order(ctx, v, order.RollBack, order.Saved)
	}
	return nil
}

// grow grows an image, and its file system if it is mounted here.
func (v openImage) grow(n *node, order volume.GrowJob) (*volume.Grown, error) {
	if err := v.p.w.ceph.ask(v.p, v.s, true); err != nil {
		return nil, err
	}
	img := v.img
	g := &volume.Grown{Was: img.size, Size: order.Size}
	if order.More {
		g.Size += img.size
	}
	if g.Size < img.size {
		return nil, broken(fault.CodeImageLarger, "the image is larger already")
	}
	img.size = g.Size
	if h := n.holding(order.Service); order.Run != "" && h.mounted && h.client != nil && h.client.img == img && h.flush(v.p) && h.mounted {
		img.fs, g.FileSystem = img.size, true
	}
	return g, nil
}

// backups is where the backups of a service are. It has all that pkg/volume/backup writes to a directory.
type backups struct {
	list    backup.List
	files   map[int]map[int]object // by number of the backup: the objects that have changed since its base
	truth   map[int]content        // by number: what was backed up
	writing *process               // the backup that holds the lock
}

const placeID = "sim"

// listBackups implements volume.Jobs.List. Nothing damages the simulated backups.
func (d *daemon) listBackups(_ context.Context, job volume.ListJob) (volume.BackupList, error) {
	var list volume.BackupList
	for _, number := range slices.Sorted(maps.Keys(d.n.w.backups[job.Service].truth)) {
		list.Backups = append(list.Backups, volume.Backup{Service: string(job.Service), Number: number})
	}
	return list, nil
}

// backUp is `keeponed helper backup`. It implements volume.Jobs.BackUp.
func (d *daemon) backUp(ctx context.Context, job volume.BackupJob, each func(volume.BackupNews) error) error {
	img, to := d.image(job.Volume), d.n.w.backups[job.Service]
	taken, refused := time.Duration(0), error(nil)
	err := d.beside(ctx, func(q *process, say func(any)) error {
		w := q.w
		if to.writing != nil && !to.writing.gone {
			return broken(fault.CodeBusy, "another node is making a backup")
		}
		to.writing = q
		defer func() { to.writing = nil }()
		ask := func(commit bool) error {
			if !w.net.reachesCeph(d.n) {
				q.sleep(cephTimeout)
				return broken(fault.CodeCephAway, "Ceph does not answer")
			}
			return w.ceph.ask(q, q.within(0), commit)
		}
		if err := ask(false); err != nil {
			return err
		}
		policy := backup.Policy{FullAfter: job.FullAfter, Keep: job.Keep}
		plan := to.list.Next(placeID, img.stored(), policy)
		if job.TidyOnly {
			say(volume.BackupNews{Remove: plan.Unused})
			return nil
		}
		say(volume.BackupNews{Take: plan.Snapshot, Remove: plan.Unused})
		if !q.await(5*time.Minute, func() bool { return taken > 0 || refused != nil || d.n.daemon != d }) || taken == 0 {
			return errDevice // its standard input has ended
		}
		q.sleep(w.between(time.Second, 20*time.Second))
		if err := ask(false); err != nil {
			return err
		}
		if err := to.write(img, job.Service, plan, w.now); err != nil {
			return err
		}
		say(volume.BackupNews{
			Done:   &volume.BackupDone{Full: plan.Base == "", Time: time.Unix(0, 0).Add(taken)},
			Remove: backup.Unused(placeID, append(img.stored(), plan.Snapshot), plan.Snapshot),
		})
		to.expire(policy)
		to.check(w.checks)
		return nil
	}, func(line any) {
		news := line.(volume.BackupNews)
		if err := each(news); news.Take != "" {
			if refused = err; err == nil {
				taken = d.n.w.now
			}
			d.n.shells.stir()
		}
	})
	if refused != nil {
		return refused
	}
	return err
}

// stored returns the names of the snapshots as the image has them.
func (img *image) stored() (names []string) {
	for _, s := range img.snaps {
		names = append(names, "keepone."+s.Name)
	}
	return names
}

func (img *image) storedAs(name string) *snap {
	return img.snapshot(strings.TrimPrefix(name, "keepone."))
}

// write adds a backup, with the objects that differ from its base.
func (to *backups) write(img *image, service core.ServiceName, plan backup.Plan, now time.Duration) error {
	s := img.storedAs(plan.Snapshot)
	var base *snap
	if plan.Base != "" {
		base = img.storedAs(plan.Base)
	}
	if s == nil || plan.Base != "" && base == nil {
		return broken(fault.CodeSnapshot, "a snapshot of the backup was removed")
	}
	changed := map[int]object{}
	for k, o := range s.objects {
		if base == nil || base.objects[k].value != o.value {
			changed[k] = o
		}
	}
	to.list = append(to.list, backup.Backup{
		Format: backup.Format, Service: service, Number: plan.Number, Time: time.Unix(0, 0).Add(now), Snapshot: plan.Snapshot, Base: plan.Base, File: fmt.Sprint(plan.Number),
	})
	to.files[plan.Number], to.truth[plan.Number] = changed, s.content
	return nil
}

func (to *backups) expire(policy backup.Policy) {
	for _, old := range to.list.Expired(policy) {
		to.list = slices.DeleteFunc(to.list, func(b backup.Backup) bool { return b.Number == old.Number })
		delete(to.files, old.Number)
		delete(to.truth, old.Number)
	}
}

// check restores the newest backup, and compares it with what was backed up (I8).
func (to *backups) check(c *checks) {
	chain, err := to.list.At(time.Time{})
	if err != nil {
		c.breaks("I8: no backup can be restored: %v", err)
		return
	}
	restored := map[int]object{}
	for _, b := range chain {
		for k, o := range to.files[b.Number] {
			restored[k] = o
		}
	}
	newest := chain[len(chain)-1].Number
	for k, o := range to.truth[newest].objects {
		if restored[k].value != o.value {
			c.breaks("I8: object %d of backup %d has write %d, and the volume had %d", k, newest, restored[k].value.seq, o.value.seq)
		}
	}
}
