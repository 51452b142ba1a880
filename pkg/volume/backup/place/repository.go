package place

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/restic"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// Tags of what keepone stores in a restic repository.
const (
	dataTag     = "keepone-backup"
	manifestTag = "keepone-manifest"
	contentTag  = "manifest=" // with the manifest itself, so that one call lists all
)

// repository is a restic repository with the files of a directory.
type repository struct {
	restic restic.Repository
	id     string
}

func openRestic(ctx context.Context, r restic.Repository, prepare bool) (backup.Store, error) {
	id, err := r.ID(ctx)
	if errors.Is(err, restic.ErrNone) && prepare {
		if err := r.Init(ctx); err != nil {
			return nil, err
		}
		id, err = r.ID(ctx)
	}
	if err != nil {
		return nil, err
	}
	return repository{restic: r, id: id[:min(len(id), 8)]}, nil
}

// Ident implements backup.Store.
func (r repository) Ident() string { return r.id }

func pathOf(b backup.Backup) string { return string(b.Service) + "/" + b.File }

// stored lists the content of the repository.
type stored struct {
	list      backup.List
	data      map[string]string   // restic's snapshot of each file
	manifests map[string][]string // those of each file's manifest: several after an interrupted Update
}

func (r repository) inventory(ctx context.Context) (stored, error) {
	s := stored{data: map[string]string{}, manifests: map[string][]string{}}
	all, err := r.restic.Snapshots(ctx)
	if err != nil {
		return s, err
	}
	for _, one := range all {
		if slices.Contains(one.Tags, dataTag) && len(one.Paths) == 1 {
			s.data[strings.TrimPrefix(one.Paths[0], "/")] = one.ID
		}
	}
	for _, one := range all {
		for _, tag := range one.Tags {
			text, ok := strings.CutPrefix(tag, contentTag)
			if !ok {
				continue
			}
			b, err := backup.ParseManifest(unquote(text))
			if err != nil {
				return s, fmt.Errorf("restic's snapshot %s: %w", one.ID, err)
			}
			if s.data[pathOf(b)] == "" {
				b.Problem = fmt.Sprintf("the repository has no file %s", pathOf(b))
			}
			s.manifests[pathOf(b)] = append(s.manifests[pathOf(b)], one.ID)
			s.list = slices.DeleteFunc(s.list, func(older backup.Backup) bool { return pathOf(older) == pathOf(b) })
			s.list = append(s.list, b)
		}
	}
	s.list.Sort()
	return s, nil
}

// quote replaces commas, which restic takes for the end of a tag. A manifest has none in its strings.
func quote(manifest []byte) string {
	return strings.NewReplacer(",", ";", ";", `\u003b`).Replace(string(manifest)) // JSON has a semicolon only in a string
}

func unquote(tag string) []byte { return []byte(strings.ReplaceAll(tag, ";", ",")) }

// All implements backup.Source.
func (r repository) All(ctx context.Context) ([]backup.List, error) {
	s, err := r.inventory(ctx)
	if err != nil {
		return nil, err
	}
	byService := map[core.ServiceName]backup.List{}
	var names []core.ServiceName
	for _, b := range s.list {
		if byService[b.Service] == nil {
			names = append(names, b.Service)
		}
		byService[b.Service] = append(byService[b.Service], b)
	}
	slices.Sort(names)
	var lists []backup.List
	for _, name := range names {
		lists = append(lists, byService[name])
	}
	return lists, nil
}

// List implements backup.Source.
func (r repository) List(ctx context.Context, service core.ServiceName) (backup.List, error) {
	s, err := r.inventory(ctx)
	return slices.DeleteFunc(s.list, func(b backup.Backup) bool { return b.Service != service }), err
}

// Read implements backup.Source.
func (r repository) Read(ctx context.Context, b backup.Backup) (io.ReadCloser, error) {
	s, err := r.inventory(ctx)
	if err != nil {
		return nil, err
	}
	id := s.data[pathOf(b)]
	if id == "" {
		return nil, fmt.Errorf("the repository has no file %s", pathOf(b))
	}
	return backup.Pipe(ctx, func(ctx context.Context, out io.Writer) error {
		err := r.restic.Get(ctx, id, pathOf(b), out)
		if errors.Is(err, restic.ErrCorrupt) {
			return fmt.Errorf("%w: %w", backup.ErrDamaged, err)
		}
		return err
	}), nil
}

// Lock implements backup.Store. The caller has locked the volume's backups.
func (r repository) Lock(ctx context.Context, service core.ServiceName) (func(), error) {
	if err := r.restic.Unlock(ctx); err != nil {
		return nil, err
	}
	s, err := r.inventory(ctx)
	if err != nil {
		return nil, err
	}
	var left []string
	for path, id := range s.data {
		if strings.HasPrefix(path, string(service)+"/") && len(s.manifests[path]) == 0 {
			left = append(left, id)
		}
	}
	return func() {}, r.restic.Forget(ctx, false, left...)
}

// Write implements backup.Store.
func (r repository) Write(ctx context.Context, b backup.Backup, export backup.Export, each func(backup.Progress)) (backup.Backup, error) {
	b = b.Named()
	err := feed(ctx, func(to io.Writer) error { return backup.Copy(ctx, &b, export, to, each) },
		func(ctx context.Context, in io.Reader) error { return r.restic.Put(ctx, pathOf(b), in, dataTag) })
	if err != nil {
		return b, err
	}
	file, err := r.Read(ctx, b)
	if err != nil {
		return b, err
	}
	err = backup.Check(b, file, nil, func(p backup.Progress) { p.Checks = true; each(p) })
	if err = errors.Join(err, file.Close()); err != nil {
		return b, fmt.Errorf("read back %s: %w", pathOf(b), err)
	}
	return b, r.putManifest(ctx, b)
}

func (r repository) putManifest(ctx context.Context, b backup.Backup) error {
	text, err := json.Marshal(b)
	if err != nil {
		return err
	}
	return r.restic.Put(ctx, pathOf(b)+".json", bytes.NewReader(text), manifestTag, contentTag+quote(text))
}

// Update implements backup.Source. It adds the new manifest before it removes the old one.
func (r repository) Update(ctx context.Context, b backup.Backup) error {
	s, err := r.inventory(ctx)
	if err != nil {
		return err
	}
	if err := r.putManifest(ctx, b); err != nil {
		return err
	}
	return r.restic.Forget(ctx, false, s.manifests[pathOf(b)]...)
}

// Remove implements backup.Store.
func (r repository) Remove(ctx context.Context, backups []backup.Backup) error {
	s, err := r.inventory(ctx)
	if err != nil {
		return err
	}
	var manifests, data []string
	for _, b := range backups {
		manifests = append(manifests, s.manifests[pathOf(b)]...)
		if id := s.data[pathOf(b)]; id != "" {
			data = append(data, id)
		}
	}
	if err := r.restic.Forget(ctx, false, manifests...); err != nil {
		return err
	}
	return r.restic.Forget(ctx, true, data...)
}
