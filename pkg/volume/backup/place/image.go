package place

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// The metadata of an image with backups. Its snapshots have the names of those of the volume.
const (
	markKey    = "keepone.backup"         // imageMark
	entryKey   = "keepone.backup."        // with a number: the manifest of that backup
	writingKey = "keepone.backup-writing" // the image changes since its newest backup
)

// imageMark marks an image as the store for the backups of one service.
type imageMark struct {
	Format  int              `json:"format"`
	ID      string           `json:"id"`
	Service core.ServiceName `json:"service"`
}

// image is a copy of a volume, with a snapshot for each backup.
type image struct {
	ceph cephcli.Client
	name string // POOL/IMAGE
	mark imageMark
}

// openImage refuses an image that it did not create: it may be a volume.
func openImage(ctx context.Context, ceph cephcli.Client, name string, prepareFor core.ServiceName) (backup.Store, error) {
	i := image{ceph: ceph, name: name}
	meta, err := ceph.Metadata(ctx, name)
	var failed *program.Error
	missing := errors.As(err, &failed) && failed.Code == int(syscall.ENOENT)
	switch {
	case missing && prepareFor == "":
		return nil, backup.ErrNotPrepared
	case missing:
		return i.create(ctx, prepareFor)
	case err != nil:
		return nil, err
	case meta[markKey] == "":
		return nil, fmt.Errorf("image %s exists, but is not a backup image", name)
	}
	if err := json.Unmarshal([]byte(meta[markKey]), &i.mark); err != nil {
		return nil, fmt.Errorf("read metadata %s of image %s: %w", markKey, name, err)
	}
	if i.mark.Format != backup.Format {
		return nil, fmt.Errorf("image %s contains backups of format %d, but this version supports format %d", name, i.mark.Format, backup.Format)
	}
	return i, nil
}

func (i image) create(ctx context.Context, service core.ServiceName) (backup.Store, error) {
	i.mark = imageMark{Format: backup.Format, ID: strings.ToLower(rand.Text()[:8]), Service: service}
	text, err := json.Marshal(i.mark)
	if err != nil {
		return nil, err
	}
	// Without exclusive-lock: a program that was killed would keep the lock for half a minute.
	if _, err := i.ceph.RBD(ctx, "create", "--size", "0", "--image-feature", "layering", i.name); err != nil {
		return nil, err
	}
	return i, i.set(ctx, markKey, string(text))
}

func (i image) set(ctx context.Context, key, value string) error {
	_, err := i.ceph.RBD(ctx, "image-meta", "set", i.name, key, value)
	return err
}

func (i image) remove(ctx context.Context, key string) error {
	_, err := i.ceph.RBD(ctx, "image-meta", "remove", i.name, key)
	return err
}

func (i image) removeSnapshot(ctx context.Context, name string) error {
	_, err := i.ceph.RBD(ctx, "snap", "rm", "--no-progress", i.name+"@"+name)
	return err
}

// Ident implements backup.Store.
func (i image) Ident() string { return i.mark.ID }

// All implements backup.Source.
func (i image) All(ctx context.Context) ([]backup.List, error) {
	meta, err := i.ceph.Metadata(ctx, i.name)
	if err != nil {
		return nil, err
	}
	snapshots, err := i.ceph.Snapshots(ctx, i.name)
	if err != nil {
		return nil, err
	}
	var list backup.List
	for key, text := range meta {
		number, ok := strings.CutPrefix(key, entryKey)
		if !ok {
			continue
		}
		b, err := backup.ParseManifest([]byte(text))
		if errors.Is(err, backup.ErrDamaged) {
			b.Number, _ = strconv.Atoi(number)
			b.Problem = fmt.Sprintf("its metadata %s is damaged", key)
		} else if err != nil {
			return nil, err
		} else if !slices.Contains(snapshots, b.Snapshot) {
			b.Problem = fmt.Sprintf("image %s has no snapshot %s", i.name, b.Snapshot)
		}
		b.Service = i.mark.Service
		list = append(list, b)
	}
	if len(list) == 0 {
		return nil, nil
	}
	list.Sort()
	return []backup.List{list}, nil
}

// List implements backup.Source.
func (i image) List(ctx context.Context, service core.ServiceName) (backup.List, error) {
	if service != i.mark.Service {
		return nil, fmt.Errorf("image %s contains the backups of %s", i.name, i.mark.Service)
	}
	all, err := i.All(ctx)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	return all[0], nil
}

// Read implements backup.Source.
func (i image) Read(ctx context.Context, b backup.Backup) (io.ReadCloser, error) {
	return backup.Pipe(ctx, func(ctx context.Context, out io.Writer) error {
		return i.ceph.ExportDiff(ctx, i.name, "", b.Snapshot, out)
	}), nil
}

// Lock implements backup.Store. The caller has locked the volume's backups. It undoes an interrupted
// backup.
func (i image) Lock(ctx context.Context, service core.ServiceName) (func(), error) {
	list, err := i.List(ctx, service)
	if err != nil {
		return nil, err
	}
	snapshots, err := i.ceph.Snapshots(ctx, i.name)
	if err != nil {
		return nil, err
	}
	for _, name := range snapshots {
		if strings.HasPrefix(name, "keepone.backup-") && !slices.ContainsFunc(list, func(b backup.Backup) bool { return b.Snapshot == name }) {
			if err := i.removeSnapshot(ctx, name); err != nil {
				return nil, err
			}
		}
	}
	meta, err := i.ceph.Metadata(ctx, i.name)
	if err != nil || meta[writingKey] == "" {
		return func() {}, err
	}
	if len(list) > 0 && hasSnapshot(list[len(list)-1]) {
		_, err = i.ceph.RBD(ctx, "snap", "rollback", "--no-progress", i.name+"@"+list[len(list)-1].Snapshot)
	}
	if err == nil {
		err = i.remove(ctx, writingKey)
	}
	return func() {}, err
}

// hasSnapshot reports whether the snapshot of a listed backup exists, although it may be damaged.
func hasSnapshot(b backup.Backup) bool { return b.Problem == b.Damage }

// Write implements backup.Store.
func (i image) Write(ctx context.Context, b backup.Backup, export backup.Export, each func(backup.Progress)) (backup.Backup, error) {
	b = b.Named()
	if err := i.set(ctx, writingKey, b.Snapshot); err != nil {
		return b, err
	}
	if b.Full() {
		if err := i.empty(ctx); err != nil {
			return b, err
		}
	}
	err := feed(ctx, func(to io.Writer) error { return backup.Copy(ctx, &b, export, to, each) },
		func(ctx context.Context, in io.Reader) error { return i.ceph.ImportDiff(ctx, i.name, in) })
	if err != nil {
		return b, err
	}
	if err := i.check(ctx, b, export, each); err != nil {
		return b, fmt.Errorf("read back image %s: %w", i.name, err)
	}
	b.File = i.name + "@" + b.Snapshot
	stored := b
	stored.Base, stored.SHA256 = "", "" // each snapshot has the whole volume
	err = i.Update(ctx, stored)
	if err == nil {
		err = i.remove(ctx, writingKey)
	}
	return b, err
}

// Update implements backup.Source.
func (i image) Update(ctx context.Context, b backup.Backup) error {
	text, err := json.Marshal(b)
	if err != nil {
		return err
	}
	return i.set(ctx, entryKey+strconv.Itoa(b.Number), string(text))
}

// empty removes the image's data. The snapshots keep theirs. What a full diff leaves out must be
// zeros.
func (i image) empty(ctx context.Context) error {
	text, err := i.ceph.RBD(ctx, "info", "--format", "json", i.name)
	if err != nil {
		return err
	}
	var info struct{ Size uint64 }
	if err := ceph.Unmarshal(text, &info); err != nil || info.Size == 0 { // Ceph refuses the same size
		return err
	}
	_, err = i.ceph.RBD(ctx, "resize", "--no-progress", "--size", "0", "--allow-shrink", i.name)
	return err
}

// check reads the changes of the volume again, and those of the image.
func (i image) check(ctx context.Context, b backup.Backup, export backup.Export, each func(backup.Progress)) error {
	written := backup.Pipe(ctx, export)
	found := backup.Pipe(ctx, func(ctx context.Context, out io.Writer) error {
		return i.ceph.ExportDiff(ctx, i.name, b.Base, b.Snapshot, out)
	})
	err := backup.Compare(written, found, func(position uint64) { each(backup.Progress{Checks: true, Bytes: position, Position: position}) })
	return errors.Join(err, written.Close(), found.Close())
}

// Remove implements backup.Store.
func (i image) Remove(ctx context.Context, backups []backup.Backup) error {
	for _, b := range backups {
		if err := i.remove(ctx, entryKey+strconv.Itoa(b.Number)); err != nil {
			return err
		}
		if hasSnapshot(b) {
			if err := i.removeSnapshot(ctx, b.Snapshot); err != nil {
				return err
			}
		}
	}
	return nil
}
