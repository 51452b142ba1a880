// Package backup keeps backups of volumes in a directory: a folder for each service, a file of `rbd export-diff`
// for each backup, and a manifest beside it. A backup is valid once its manifest exists, which is written last.
// `rbd import-diff` restores the files without keepone.
package backup

import (
	"context"
	"crypto/rand"
	_ "embed" // for readme.txt
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	markFile     = "keepone-backups.json"
	readmeFile   = "README.txt"
	lockFile     = "lock"
	manifestEnd  = ".json"
	diffEnd      = ".rbd-diff"
	partialEnd   = ".partial"
	folderMode   = 0o700 // a backup has the secrets of the front-end
	fileMode     = 0o600
	idLength     = 8
	timeInName   = "20060102T150405Z"
	biggestMark  = 64 << 10
	biggestEntry = 64 << 10
)

//go:embed readme.txt
var readme []byte

// mark is the content of the file that marks a directory as one for backups.
type mark struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
}

// Directory is a place for backups.
type Directory struct {
	Path string
	ID   string // part of the names of its snapshots
}

// Errors that an operator can correct. Nothing was changed.
var (
	ErrNotPrepared = errors.New("not prepared")
	ErrBusy        = errors.New("another backup is running")
)

// Open opens a directory that Prepare has marked. Without the mark it returns ErrNotPrepared, because the share
// may not be mounted, and the backups would then go to the node's own disk.
func Open(path string) (Directory, error) {
	text, err := readSmall(filepath.Join(path, markFile), biggestMark)
	if errors.Is(err, fs.ErrNotExist) {
		return Directory{}, ErrNotPrepared
	}
	if err != nil {
		return Directory{}, err
	}
	var m mark
	if err := json.Unmarshal(text, &m); err != nil {
		return Directory{}, fmt.Errorf("read %s: %w", filepath.Join(path, markFile), err)
	}
	if m.Format != Format {
		return Directory{}, fmt.Errorf("%s contains backups of format %d, but this version supports format %d", path, m.Format, Format)
	}
	if len(m.ID) != idLength || strings.Trim(m.ID, "abcdefghijklmnopqrstuvwxyz234567") != "" {
		return Directory{}, fmt.Errorf("%s has no valid id", filepath.Join(path, markFile))
	}
	return Directory{Path: path, ID: m.ID}, nil
}

// Prepare marks a directory for backups. It creates the last folder of the path if it is missing. A
// marked directory stays as it is.
func Prepare(path string) (Directory, error) {
	if d, err := Open(path); !errors.Is(err, ErrNotPrepared) {
		return d, err
	}
	if err := os.Mkdir(path, folderMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return Directory{}, err
	}
	if err := atomicfile.WriteShared(filepath.Join(path, readmeFile), readme, fileMode); err != nil {
		return Directory{}, err
	}
	text, err := json.Marshal(mark{Format: Format, ID: strings.ToLower(rand.Text()[:idLength])})
	if err == nil {
		err = atomicfile.WriteShared(filepath.Join(path, markFile), append(text, '\n'), fileMode)
	}
	if err != nil {
		return Directory{}, err
	}
	return Open(path)
}

// All implements Source.
func (d Directory) All(ctx context.Context) ([]List, error) {
	entries, err := os.ReadDir(d.Path)
	if err != nil {
		return nil, err
	}
	var lists []List
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		list, err := d.List(ctx, core.ServiceName(e.Name()))
		if err != nil {
			return nil, err
		}
		if len(list) > 0 {
			lists = append(lists, list)
		}
	}
	return lists, nil
}

func (d Directory) folder(service core.ServiceName) string {
	return filepath.Join(d.Path, string(service))
}

// List implements Source. It checks that the files are there, and does not read them.
func (d Directory) List(_ context.Context, service core.ServiceName) (List, error) {
	entries, err := os.ReadDir(d.folder(service))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var list List
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), manifestEnd) {
			continue
		}
		b, err := d.manifest(service, e.Name())
		if err != nil {
			return nil, err
		}
		list = append(list, b)
	}
	list.Sort()
	return list, nil
}

// manifest reads a manifest. If it is damaged it returns a Backup with a Problem.
func (d Directory) manifest(service core.ServiceName, name string) (Backup, error) {
	path := filepath.Join(d.folder(service), name)
	text, err := readSmall(path, biggestEntry)
	if err != nil {
		return Backup{}, err
	}
	b, err := ParseManifest(text)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return b, fmt.Errorf("read %s: %w", path, err)
	}
	if err != nil || b.File != filepath.Base(b.File) || !strings.HasSuffix(b.File, diffEnd) {
		b = Backup{Problem: fmt.Sprintf("its manifest %s is damaged", path)}
		_, _ = fmt.Sscanf(name, "%d-", &b.Number) // its place in the list
	}
	b.Service = service // the folder may have been renamed
	if b.Problem != "" {
		return b, nil
	}
	file := filepath.Join(d.folder(service), b.File)
	switch info, err := os.Stat(file); {
	case errors.Is(err, fs.ErrNotExist):
		b.Problem = fmt.Sprintf("%s is missing", file)
	case err != nil:
		return b, err
	case uint64(info.Size()) != b.Size:
		b.Problem = fmt.Sprintf("%s is %d bytes long, expected %d", file, info.Size(), b.Size)
	}
	return b, nil
}

// Ident implements Store.
func (d Directory) Ident() string { return d.ID }

// Lock implements Store, also for other nodes. Without support for locks the file system may let two
// processes run.
func (d Directory) Lock(ctx context.Context, service core.ServiceName) (unlock func(), err error) {
	folder := d.folder(service)
	if err := os.Mkdir(folder, folderMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	file, err := os.OpenFile(filepath.Join(folder, lockFile), os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return nil, err
	}
	switch err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); {
	case errors.Is(err, unix.EWOULDBLOCK):
		return nil, errors.Join(ErrBusy, file.Close())
	case errors.Is(err, unix.ENOLCK), errors.Is(err, unix.EOPNOTSUPP), err == nil:
	default:
		return nil, errors.Join(fmt.Errorf("lock %s: %w", file.Name(), err), file.Close())
	}
	if err := d.removePartial(ctx, service); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return func() { _ = file.Close() }, nil
}

// Remove implements Store. It removes each manifest first, so that what is left of a backup does not
// count.
func (d Directory) Remove(_ context.Context, backups []Backup) error {
	for _, b := range backups {
		if b.File == "" { // a damaged manifest; its files stay for a person
			continue
		}
		folder := d.folder(b.Service)
		if err := removeFile(filepath.Join(folder, strings.TrimSuffix(b.File, diffEnd)+manifestEnd)); err != nil {
			return err
		}
		if err := atomicfile.SyncDir(folder); err != nil {
			return err
		}
		if err := removeFile(filepath.Join(folder, b.File)); err != nil {
			return err
		}
	}
	return nil
}

// removePartial removes what interrupted backups have left. The lock is held.
func (d Directory) removePartial(ctx context.Context, service core.ServiceName) error {
	list, err := d.List(ctx, service)
	if err != nil {
		return err
	}
	entries, err := os.ReadDir(d.folder(service))
	if err != nil {
		return err
	}
	for _, e := range entries {
		// A damaged manifest names no file, so any file may be its backup.
		mayBeListed := slices.ContainsFunc(list, func(b Backup) bool { return b.File == e.Name() || b.File == "" })
		isOrphan := strings.HasSuffix(e.Name(), diffEnd) && !mayBeListed
		if strings.HasSuffix(e.Name(), partialEnd) || isOrphan {
			if err := removeFile(filepath.Join(d.folder(service), e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}

func removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func readSmall(path string, limit int64) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > limit {
		return nil, fmt.Errorf("%s is not a file that keepone wrote", path)
	}
	return os.ReadFile(path)
}

// Explain returns what an operator can do about an error of the directory's file system.
func Explain(path string, err error) string {
	switch {
	case errors.Is(err, ErrNotPrepared):
		return fmt.Sprintf("%s contains no keepone backups. If it is on a share, check that the share is mounted on this node", path)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Sprintf("%s does not exist. If it is on a share, check that the share is mounted on this node", path)
	case errors.Is(err, ErrBusy):
		return fmt.Sprintf("another backup of this service to %s is running", path)
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return fmt.Sprintf("%s is full. The earlier backups are unchanged. Free space there, or keep fewer backups", path)
	case errors.Is(err, unix.EROFS):
		return fmt.Sprintf("%s is read-only: mount it for writing", path)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Sprintf("root on this node is not permitted to write to %s: check the share's permissions. NFS needs no_root_squash, and a Windows share needs a user with write permission. Cause: %v", path, err)
	case errors.Is(err, unix.ESTALE), errors.Is(err, unix.ENOTCONN), errors.Is(err, unix.EHOSTDOWN):
		return fmt.Sprintf("the share of %s no longer responds: mount it again", path)
	}
	return fmt.Sprintf("use %s: %v", path, err)
}
