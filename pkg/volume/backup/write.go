package backup

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

// Named returns the backup with its format and the name of its file.
func (b Backup) Named() Backup {
	kind := "changes"
	if b.Full() {
		kind = "full"
	}
	b.Format, b.Time = Format, b.Time.UTC().Truncate(time.Second)
	b.File = fmt.Sprintf("%04d-%s-%s%s", b.Number, b.Time.Format(timeInName), kind, plainLayout.diffEnd)
	return b
}

// Write implements Store.
func (d Directory) Write(ctx context.Context, b Backup, export Export, each func(Progress)) (Backup, error) {
	b = b.Named()
	b.File = plainLayout.stem(b) + d.layout.diffEnd
	fill := func(w io.Writer) error { return Copy(ctx, &b, export, w, each) }
	if err := d.writeData(&b, fill, each); err != nil {
		return b, err
	}
	if err := d.Update(ctx, b); err != nil {
		return b, errors.Join(err, removeFile(filepath.Join(d.folder(b.Service), b.File)))
	}
	return b, nil
}

// writeData stores what fill writes as the file of b, provided that the disk returns the same bytes.
func (d Directory) writeData(b *Backup, fill func(io.Writer) error, each func(Progress)) error {
	if d.IsEncrypted() && d.key == nil {
		return ErrNoKey
	}
	folder := d.folder(b.Service)
	partial := filepath.Join(folder, b.File+partialEnd)
	file, err := os.OpenFile(partial, os.O_RDWR|os.O_CREATE|os.O_EXCL, fileMode)
	if err != nil {
		return err
	}
	defer func() {
		_ = file.Close()
		_ = removeFile(partial) // after a success it has its name already
	}()
	written := crc32.New(castagnoli)
	if err := d.fill(file, written, fill); err != nil {
		return err
	}
	if err := file.Sync(); err != nil {
		return err
	}
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if d.IsEncrypted() {
		b.StoredSize = uint64(info.Size())
	}
	_ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED) // so that it is not read from memory
	if err := readBack(io.NewSectionReader(file, 0, info.Size()), written.Sum32(), each); err != nil {
		return fmt.Errorf("read back %s: %w", partial, err)
	}
	if err := os.Rename(partial, filepath.Join(folder, b.File)); err != nil {
		return err
	}
	return atomicfile.SyncDir(folder)
}

// castagnoli detects a disk or a share that returns other bytes than it got. It costs a twentieth of a decryption with SHA-256,
// which each later verification does.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// readBack returns ErrDamaged unless a file has this checksum.
func readBack(file io.Reader, want uint32, each func(Progress)) error {
	sum, block := crc32.New(castagnoli), make([]byte, atOnce)
	for total := uint64(0); ; {
		n, err := file.Read(block)
		sum.Write(block[:n])
		total += uint64(n)
		each(Progress{Checks: true, Bytes: total})
		switch {
		case errors.Is(err, io.EOF) && sum.Sum32() != want:
			return fmt.Errorf("%w: it differs from what was written", ErrDamaged)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
}

// fill encrypts what write writes, or makes sure that nobody else can read the file. sum gets the same bytes as the file.
func (d Directory) fill(file *os.File, sum io.Writer, write func(io.Writer) error) error {
	if d.IsEncrypted() {
		buffered := bufio.NewWriterSize(io.MultiWriter(file, sum), atOnce) // its small chunks would each change two pages partly
		if err := d.key.encrypt(buffered, write); err != nil {
			return err
		}
		return buffered.Flush()
	}
	var stat unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &stat); err != nil {
		return err
	}
	if err := checkPrivate(stat.Mode, int(stat.Uid)); err != nil {
		return err
	}
	return write(io.MultiWriter(file, sum))
}

// checkPrivate returns ErrExposed if a share has ignored the mode of a new file, or has given it to another user.
func checkPrivate(mode uint32, owner int) error {
	const readableByOthers = 0o044
	if mode&readableByOthers != 0 || owner != os.Geteuid() {
		return fmt.Errorf("%w: new files get the mode %04o and the owner %d", ErrExposed, mode&0o777, owner)
	}
	return nil
}

// Update implements Source.
func (d Directory) Update(_ context.Context, b Backup) error {
	var manifest any = b
	if d.IsEncrypted() {
		if d.key == nil {
			return ErrNoKey
		}
		wrapped, err := d.key.wrap(b)
		if err != nil {
			return err
		}
		manifest = wrapped
	}
	text, err := json.MarshalIndent(manifest, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.WriteShared(filepath.Join(d.folder(b.Service), d.layout.stem(b)+d.layout.manifestEnd), append(text, '\n'), fileMode)
}

// Read implements Source.
func (d Directory) Read(_ context.Context, b Backup) (io.ReadCloser, error) {
	file, err := os.Open(filepath.Join(d.folder(b.Service), b.File))
	if err != nil {
		return nil, err
	}
	content, err := d.content(file)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return struct {
		io.Reader
		io.Closer
	}{content, file}, nil
}

// content returns the diff in a stored file.
func (d Directory) content(file io.Reader) (io.Reader, error) {
	switch {
	case !d.IsEncrypted():
		return file, nil
	case d.key == nil:
		return nil, ErrNoKey
	}
	return d.key.decrypt(file)
}
