package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Encrypt converts a plain directory to an encrypted one, with the first of the keys. It writes an encrypted copy of
// each backup, replaces the mark, and only then removes the plain files. So after an interruption all backups can be
// restored, and the next call continues. It never converts a file in a directory that is encrypted already.
func Encrypt(ctx context.Context, path, keys string, each func(Backup)) error {
	found, err := Browse(path)
	if err != nil {
		return err
	}
	if !found.IsEncrypted() {
		if err := found.convert(ctx, keys, each); err != nil {
			return err
		}
	}
	d, err := Open(path, keys)
	if err != nil {
		return err
	}
	unlock, _, err := d.lockAll(ctx) // which removes the plain files
	if err == nil {
		unlock()
	}
	return err
}

// lockAll locks the folder of each service.
func (d Directory) lockAll(ctx context.Context) (unlock func(), services []core.ServiceName, err error) {
	lists, err := d.All(ctx)
	if err != nil {
		return nil, nil, err
	}
	var unlocks []func()
	unlock = func() {
		for _, one := range unlocks {
			one()
		}
	}
	for _, list := range lists {
		one, err := d.Lock(ctx, list[0].Service)
		if err != nil {
			unlock()
			return nil, nil, err
		}
		unlocks = append(unlocks, one)
		services = append(services, list[0].Service)
	}
	return unlock, services, nil
}

// convert copies the backups of a plain directory, and marks it as encrypted.
func (d Directory) convert(ctx context.Context, keys string, each func(Backup)) error {
	to, err := d.encryptedWith(keys)
	if err != nil {
		return err
	}
	unlock, services, err := d.lockAll(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	for _, service := range services {
		list, err := d.List(ctx, service)
		if err != nil {
			return err
		}
		copied, err := to.List(ctx, service)
		if err != nil {
			return err
		}
		for _, b := range list {
			if b.File == "" { // a damaged manifest
				continue
			}
			each(b)
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := to.addCopy(ctx, b, copied); err != nil {
				return fmt.Errorf("encrypt backup %d of %s: %w", b.Number, service, err)
			}
		}
	}
	return to.writeMark()
}

// addCopy stores an encrypted copy of a plain backup, even of a damaged one. copied lists the copies that exist.
func (d Directory) addCopy(ctx context.Context, b Backup, copied List) error {
	source := filepath.Join(d.folder(b.Service), b.File)
	b.File = plainLayout.stem(b) + encryptedLayout.diffEnd
	b.Damage = b.Problem
	i := slices.IndexFunc(copied, func(c Backup) bool { return c.File == b.File && c.Problem == "" })
	if i >= 0 {
		b.StoredSize = copied[i].StoredSize
		return d.Update(ctx, b)
	}
	plain, err := os.Open(source)
	if errors.Is(err, fs.ErrNotExist) {
		return d.Update(ctx, b)
	}
	if err != nil {
		return err
	}
	defer func() { _ = plain.Close() }()
	written := sha256.New()
	fill := func(w io.Writer) error {
		_, err := io.Copy(w, io.TeeReader(plain, written))
		return err
	}
	if err := d.writeData(&b, fill, func(Progress) {}); err != nil {
		return err
	}
	if err := d.checkContent(ctx, b, written.Sum(nil)); err != nil { // I8: the plain file is removed later
		return errors.Join(err, removeFile(filepath.Join(d.folder(b.Service), b.File)))
	}
	return d.Update(ctx, b)
}

// checkContent returns ErrDamaged unless the decrypted file of a backup has this SHA-256.
func (d Directory) checkContent(ctx context.Context, b Backup, want []byte) error {
	file, err := d.Read(ctx, b)
	if err != nil {
		return err
	}
	found := sha256.New()
	_, err = io.Copy(found, file)
	if err == nil && !bytes.Equal(want, found.Sum(nil)) {
		err = fmt.Errorf("%w: the encrypted copy differs from the plain file", ErrDamaged)
	}
	return errors.Join(err, file.Close())
}

// removeConverted removes the plain files of the backups that a conversion has copied. The lock is held.
func (d Directory) removeConverted(list List) error {
	for _, b := range list {
		hasData := b.Problem == b.Damage
		neverHadData := b.StoredSize == 0
		if b.File == "" || (!hasData && !neverHadData) {
			continue
		}
		for _, end := range []string{plainLayout.diffEnd, plainLayout.manifestEnd} {
			if err := removeFile(filepath.Join(d.folder(b.Service), encryptedLayout.stem(b)+end)); err != nil {
				return err
			}
		}
	}
	return nil
}
