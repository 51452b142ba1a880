package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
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
	b.File = fmt.Sprintf("%04d-%s-%s%s", b.Number, b.Time.Format(timeInName), kind, diffEnd)
	return b
}

// Write implements Store.
func (d Directory) Write(ctx context.Context, b Backup, export Export, each func(Progress)) (Backup, error) {
	b = b.Named()
	folder := d.folder(b.Service)
	partial := filepath.Join(folder, b.File+partialEnd)
	file, err := os.OpenFile(partial, os.O_RDWR|os.O_CREATE|os.O_TRUNC, fileMode)
	if err != nil {
		return b, err
	}
	defer func() {
		_ = file.Close()
		_ = removeFile(partial) // after a success it has its name already
	}()
	err = Copy(ctx, &b, export, file, each)
	if err == nil {
		err = file.Sync()
	}
	if err != nil {
		return b, err
	}
	if err := checkWritten(b, file, each); err != nil {
		return b, fmt.Errorf("read back %s: %w", partial, err)
	}
	if err := os.Rename(partial, filepath.Join(folder, b.File)); err != nil {
		return b, err
	}
	if err := atomicfile.SyncDir(folder); err != nil {
		return b, err
	}
	text, err := json.MarshalIndent(b, "", "  ")
	if err == nil {
		err = atomicfile.WriteShared(filepath.Join(folder, strings.TrimSuffix(b.File, diffEnd)+manifestEnd), append(text, '\n'), fileMode)
	}
	if err != nil {
		return b, errors.Join(err, removeFile(filepath.Join(folder, b.File)))
	}
	return b, nil
}

// checkWritten reads the file from its disk, not from memory.
func checkWritten(b Backup, file *os.File, each func(Progress)) error {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	_ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED)
	return Check(b, file, nil, func(p Progress) { p.Checks = true; each(p) })
}

// Read implements Source.
func (d Directory) Read(_ context.Context, b Backup) (io.ReadCloser, error) {
	return os.Open(filepath.Join(d.folder(b.Service), b.File))
}
