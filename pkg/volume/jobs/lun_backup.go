//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// plainSource is the backupSource for a LUN without a thin pool, and thus without snapshots.
type plainSource struct{ lunSource }

// thinSource is the backupSource for a thin volume on a LUN.
type thinSource struct{ lunSource }

// lunSource is the part that both have in common.
type lunSource struct{ job volume.BackupJob }

func (lunBackend) openBackupSource(job volume.BackupJob) (backupSource, error) {
	if job.Volume.Thin {
		return thinSource{lunSource{job}}, nil
	}
	return plainSource{lunSource{job}}, nil
}

// lock does nothing, because the cluster runs only one backup of a service at a time.
func (lunSource) lock(context.Context, string) (func(), error) { return func() {}, nil }

func (lunSource) close() {}

func (plainSource) snapshots(context.Context) ([]string, error) { return nil, nil }

// export writes the whole volume of a stopped service. Each start changes the header before it writes, so
// an unchanged one shows that the copy is of one moment (I8).
func (s plainSource) export(ctx context.Context, plan backup.Plan, w io.Writer) error {
	u, err := lun.Open(ctx, s.job.Volume)
	if err != nil {
		return err
	}
	before, err := u.Volume(ctx)
	started := errors.New("the service was started meanwhile, and its volume has no snapshots")
	switch {
	case err != nil:
		return err
	case before.Group != "":
		return errors.New("the LUN has a thin volume: set `thin = true` in [service.volume]")
	case before.Started >= s.job.Epoch:
		return started
	}
	device, err := u.Base(ctx, before)
	if err != nil {
		return err
	}
	f, err := openDirect(device)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	return exportDevices(ctx, w, backup.Devices{To: plan.Snapshot, Image: io.NewSectionReader(f, lun.Area, int64(before.Size-lun.Area)), Unchanged: func() error {
		after, err := u.Volume(ctx)
		if err == nil && after != before {
			return started
		}
		return err
	}})
}

// openDirect avoids this node's cache, which may be older than the last holder's writes.
func openDirect(device string) (*os.File, error) {
	f, err := os.OpenFile(device, os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return nil, fmt.Errorf("read the LUN: %w", err)
	}
	return f, nil
}

func exportDevices(ctx context.Context, w io.Writer, e backup.Devices) (err error) {
	if e.Buffer, err = unix.Mmap(-1, 0, 2*lun.Area, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE); err != nil { // aligned
		return fmt.Errorf("read the LUN: %w", err)
	}
	return errors.Join(e.Write(ctx, w), unix.Munmap(e.Buffer))
}

func (s thinSource) snapshots(ctx context.Context) (names []string, err error) {
	err = withLUN(ctx, s.job.Volume, func(u *lun.Unit) error {
		header, err := u.Volume(ctx)
		if err != nil {
			return err
		}
		all, err := u.Snapshots(ctx, header)
		for _, snapshot := range all {
			names = append(names, ceph.OwnPrefix+snapshot.Name)
		}
		return err
	})
	return names, err
}

// export writes what a snapshot has changed since its base. It reads without the LUN's lock, so that no start
// waits for it. What it has read counts only if no other node has used the pool meanwhile (I8).
func (s thinSource) export(ctx context.Context, plan backup.Plan, w io.Writer) error {
	var undo []func()
	defer func() {
		for i := range undo {
			undo[len(undo)-1-i]()
		}
	}()
	e := backup.Devices{From: plan.Base, To: plan.Snapshot}
	open := func(thin lun.Thin, name string) (*io.SectionReader, error) {
		device, closeIt, err := thin.Open(ctx, strings.TrimPrefix(name, ceph.OwnPrefix))
		if err != nil {
			return nil, err
		}
		undo = append(undo, closeIt)
		size, err := blockfs.DeviceSize(device)
		f, opened := openDirect(device)
		undo = append(undo, func() { _ = f.Close() })
		return io.NewSectionReader(f, 0, int64(size)), errors.Join(err, opened)
	}
	if err := withLUN(ctx, s.job.Volume, func(u *lun.Unit) error {
		u.NodeNumber = s.job.NodeNumber
		thin, err := useThin(ctx, u, s.job.Epoch)
		if err != nil {
			return err
		}
		undo = append(undo, func() { // what stays is removed by the next job or start
			_ = withLUN(context.WithoutCancel(ctx), s.job.Volume, func(*lun.Unit) error { return thin.End(ctx) })
		})
		e.Image, err = open(thin, plan.Snapshot)
		if err == nil && plan.Base != "" {
			e.Base, err = open(thin, plan.Base)
		}
		if err == nil {
			e.Unchanged, err = u.Undisturbed()
		}
		return err
	}); err != nil {
		return err
	}
	err := exportDevices(ctx, w, e)
	if errors.Is(err, backup.ErrUnread) {
		err = fmt.Errorf("%w. If the service has stopped or moved meanwhile, repeat the backup", err)
	}
	return err
}
