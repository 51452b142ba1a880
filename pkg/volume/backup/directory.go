// Package backup keeps backups of volumes in a directory: a folder for each service, a file of `rbd export-diff`
// for each backup, and a manifest beside it. A backup is valid once its manifest exists, which is written last.
// `age` and `rbd import-diff` restore the files without keepone.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	lockFile     = "lock"
	partialEnd   = ".partial"
	folderMode   = 0o700 // a backup has the secrets of the front-end
	fileMode     = 0o600
	timeInName   = "20060102T150405Z"
	biggestEntry = 128 << 10
)

// Directory is a place for backups.
type Directory struct {
	Path string
	ID   string // part of the names of its snapshots

	layout      layout
	fingerprint string // of the key, according to the mark
	key         *key   // nil if the directory is plain, or after Browse
}

// Errors that an operator can correct. Nothing was changed.
var (
	ErrNotPrepared  = errors.New("not prepared")
	ErrBusy         = errors.New("another backup is running")
	ErrNoKey        = errors.New("encrypted, and there is no key")
	ErrWrongKey     = errors.New("encrypted with another key")
	ErrNotEncrypted = errors.New("not encrypted")
	ErrExposed      = errors.New("others could read a plain backup")
	errNotOurs      = errors.New("not a file that keepone wrote")
)

// IsEncrypted reports whether the directory's backups are encrypted.
func (d Directory) IsEncrypted() bool { return d.layout == encryptedLayout }

// Key returns the key with which the directory was opened, or "".
func (d Directory) Key() string {
	if d.key == nil {
		return ""
	}
	return d.key.identity.String()
}

// serviceFolder matches the names that a service can have, unlike lost+found and the folders that a NAS adds.
var serviceFolder = regexp.MustCompile(`^[a-z0-9][a-z0-9-]*$`)

// services returns the names of the folders that may contain backups.
func (d Directory) services() ([]core.ServiceName, error) {
	entries, err := os.ReadDir(d.Path)
	var names []core.ServiceName
	for _, e := range entries {
		if e.IsDir() && serviceFolder.MatchString(e.Name()) {
			names = append(names, core.ServiceName(e.Name()))
		}
	}
	return names, err
}

// All implements Source.
func (d Directory) All(ctx context.Context) ([]List, error) {
	services, err := d.services()
	if err != nil {
		return nil, err
	}
	var lists []List
	for _, service := range services {
		list, err := d.List(ctx, service)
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
		if !strings.HasSuffix(e.Name(), d.layout.manifestEnd) {
			continue
		}
		path := filepath.Join(d.folder(service), e.Name())
		b, err := d.readManifest(path)
		number, hasOurName := numberOf(e.Name())
		switch {
		case err == nil:
			b.Service = service // the folder may have been renamed
			b.Problem, err = d.problemOf(b)
		case !hasOurName, errors.Is(err, fs.ErrNotExist): // a file of somebody else, or one that has just expired
			continue
		case errors.Is(err, ErrDamaged), errors.Is(err, errNotOurs):
			b = Backup{Service: service, Number: number, Problem: fmt.Sprintf("its manifest %s is damaged", path)}
			if d.key != nil {
				b.Problem += ", or was not written with the key"
			}
			err = nil
		}
		if err != nil {
			return nil, err
		}
		list = append(list, b)
	}
	list.Sort()
	return list, nil
}

// ourName matches the names that Named gives.
var ourName = regexp.MustCompile(`^(\d{4,9})-\d{8}T\d{6}Z-(full|changes)\.`)

// numberOf returns the number in the name of a backup's file, or false if keepone gives no such name.
func numberOf(name string) (int, bool) {
	match := ourName.FindStringSubmatch(name)
	if match == nil {
		return 0, false
	}
	number, err := strconv.Atoi(match[1])
	return number, err == nil
}

// readManifest returns ErrDamaged for any content that is not valid, because the mark determines the format.
func (d Directory) readManifest(path string) (Backup, error) {
	text, err := readSmall(path, biggestEntry)
	if err != nil {
		return Backup{}, err
	}
	var b Backup
	if d.IsEncrypted() {
		b, err = unwrap(text, d.key)
	} else {
		b, err = ParseManifest(text)
	}
	if err != nil || b.File != filepath.Base(b.File) || !strings.HasSuffix(b.File, d.layout.diffEnd) {
		return Backup{}, ErrDamaged
	}
	return b, nil
}

// problemOf returns why a backup can't be used, as far as that is known without reading its file.
func (d Directory) problemOf(b Backup) (string, error) {
	file := filepath.Join(d.folder(b.Service), b.File)
	size := b.Size
	if d.IsEncrypted() {
		size = b.StoredSize
	}
	switch info, err := os.Stat(file); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Sprintf("%s is missing", file), nil
	case err != nil:
		return "", err
	case uint64(info.Size()) != size:
		return fmt.Sprintf("%s is %d bytes long, expected %d", file, info.Size(), size), nil
	}
	return b.Damage, nil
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
	file, err := os.OpenFile(filepath.Join(folder, lockFile), os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, fileMode)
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
	if now, err := Browse(d.Path); err != nil || now.layout != d.layout { // it was encrypted since it was opened
		return nil, errors.Join(cmp.Or(err, ErrBusy), file.Close())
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
		if err := removeFile(filepath.Join(folder, d.layout.stem(b)+d.layout.manifestEnd)); err != nil {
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

// removePartial removes what interrupted backups and conversions have left. The lock is held.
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
		isOrphan := strings.HasSuffix(e.Name(), d.layout.diffEnd) && !mayBeListed
		if strings.HasSuffix(e.Name(), partialEnd) || isOrphan {
			if err := removeFile(filepath.Join(d.folder(service), e.Name())); err != nil {
				return err
			}
		}
	}
	if d.IsEncrypted() {
		return d.removeConverted(list)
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
		return nil, fmt.Errorf("%s is %w", path, errNotOurs)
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
	case errors.Is(err, ErrNoKey):
		return fmt.Sprintf("%s is encrypted: specify its key with --key-file", path)
	case errors.Is(err, ErrWrongKey):
		return fmt.Sprintf("%s is encrypted with another key: specify that key with --key-file", path)
	case errors.Is(err, ErrNotEncrypted):
		return fmt.Sprintf("%s should be encrypted, but is not, so anyone with access could have written its backups. "+
			"Check what is mounted there. If you trust it, mount it at another path and use that without --key-file", path)
	case errors.Is(err, ErrExposed):
		return fmt.Sprintf("%s is not encrypted, and %v. Run `keepone volume backup encrypt --to %[1]s`", path, err)
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return fmt.Sprintf("%s is full. The earlier backups are unchanged. Free space there, or keep fewer backups", path)
	case errors.Is(err, unix.EROFS):
		return fmt.Sprintf("%s is read-only: mount it for writing", path)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Sprintf("root on this node is not permitted to write to %s: give the directory to the user to whom the share maps root, which is nobody on NFS by default. Cause: %v", path, err)
	case errors.Is(err, unix.ESTALE), errors.Is(err, unix.ENOTCONN), errors.Is(err, unix.EHOSTDOWN):
		return fmt.Sprintf("the share of %s no longer responds: mount it again", path)
	}
	return fmt.Sprintf("use %s: %v", path, err)
}
