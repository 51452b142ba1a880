package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Source is a place with backups.
type Source interface {
	// All returns the backups of each service.
	All(ctx context.Context) ([]List, error)
	List(ctx context.Context, service core.ServiceName) (List, error)
	// Read returns the file of `rbd export-diff`.
	Read(ctx context.Context, b Backup) (io.ReadCloser, error)
	// Update replaces the manifest of a backup.
	Update(ctx context.Context, b Backup) error
}

// Store is a place for backups.
type Store interface {
	Source
	// Ident is part of the names of the snapshots that belong to this place.
	Ident() string
	// Lock returns ErrBusy if another process writes backups of this service. It removes what an
	// interrupted one has left.
	Lock(ctx context.Context, service core.ServiceName) (unlock func(), err error)
	// Write stores a backup. b contains all fields except those that Copy adds. When it returns nil, the backup is
	// on disk and was read back. After an error nothing is left that counts as a backup. The lock is held.
	Write(ctx context.Context, b Backup, export Export, each func(Progress)) (Backup, error)
	Remove(ctx context.Context, backups []Backup) error
}

// Export writes the file of `rbd export-diff`.
type Export func(ctx context.Context, to io.Writer) error

// Progress is how far a backup is.
type Progress struct {
	Checks   bool   // it is written, and is being read back
	Bytes    uint64 // of the file, that were written or read back
	Position uint64 // in the image
}

// Copy passes an export to a writer, and enters its size and checksum into b. It returns an error unless the
// export is complete and matches b.
func Copy(ctx context.Context, b *Backup, export Export, to io.Writer, each func(Progress)) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	r, w, err := largePipe()
	if err != nil {
		return err
	}
	exported := make(chan error, 1)
	go func() {
		exported <- export(ctx, w) // before the reader sees the end
		_ = w.Close()
	}()
	count := &counter{to: to, sum: sha256.New()}
	diff, err := ReadDiff(io.TeeReader(r, count), nil, func(position uint64) { each(Progress{Bytes: count.n, Position: position}) })
	var exportErr error
	select {
	case exportErr = <-exported:
		_ = r.Close()
	default: // the reader has failed, and an export that still writes must stop
		_ = r.Close()
		stop()
		<-exported
	}
	switch {
	case count.err != nil:
		return count.err
	case exportErr != nil:
		return exportErr
	case err != nil:
		return fmt.Errorf("`rbd export-diff` produced an invalid file: %w", err)
	case diff.From != b.Base || diff.To != b.Snapshot:
		return fmt.Errorf("`rbd export-diff` exported %q to %q instead of %q to %q", diff.From, diff.To, b.Base, b.Snapshot)
	}
	b.ImageSize = diff.Size
	b.Size = count.n
	b.SHA256 = hex.EncodeToString(count.sum.Sum(nil))
	return nil
}

// largePipe returns a pipe of the kernel, which a program gets as its output without a copy in this process.
func largePipe() (r, w *os.File, err error) {
	if r, w, err = os.Pipe(); err == nil {
		_, _ = unix.FcntlInt(w.Fd(), unix.F_SETPIPE_SZ, atOnce) // a smaller one only needs more context switches
	}
	return r, w, err
}

// counter counts and checksums the bytes that are written, and records a write error.
type counter struct {
	to  io.Writer
	sum hash.Hash
	n   uint64
	err error
}

func (c *counter) Write(p []byte) (int, error) {
	n, err := c.to.Write(p)
	c.sum.Write(p[:n])
	c.n += uint64(n)
	c.err = err
	return n, err
}

// Check reads the file of a backup to its end, and returns ErrDamaged unless it matches the manifest. It passes
// the changes to image unless that is nil.
func Check(b Backup, file io.Reader, image Image, each func(Progress)) error {
	count := &counter{to: io.Discard, sum: sha256.New()}
	diff, err := ReadDiff(io.TeeReader(file, count), image, func(position uint64) { each(Progress{Bytes: count.n, Position: position}) })
	if err != nil {
		return err
	}
	if got := hex.EncodeToString(count.sum.Sum(nil)); b.SHA256 != "" && (got != b.SHA256 || count.n != b.Size) {
		return fmt.Errorf("%w: it contains %d bytes with SHA-256 %s, but the manifest lists %d bytes with %s", ErrDamaged, count.n, got, b.Size, b.SHA256)
	}
	if diff.From != b.Base || diff.To != b.Snapshot || diff.Size != b.ImageSize {
		return fmt.Errorf("%w: it is the file of another backup", ErrDamaged)
	}
	return nil
}

// Restore writes a chain of backups into an image. After an error the image is not usable. It records damage in
// the manifest, so that the next backup does not build on it.
func Restore(ctx context.Context, from Source, chain []Backup, image Image, each func(Backup, Progress)) error {
	for _, b := range chain {
		file, err := from.Read(ctx, b)
		if err == nil {
			err = Check(b, file, image, func(p Progress) { each(b, p) })
			err = errors.Join(err, file.Close())
		}
		if errors.Is(err, ErrDamaged) {
			if failed := from.Update(ctx, b.withResult(err)); failed != nil {
				err = fmt.Errorf("%w. It is still listed as usable: %w", err, failed)
			}
		}
		if err != nil {
			return fmt.Errorf("read the backup of %s: %w", b.Time.Format(time.RFC3339), err)
		}
	}
	return nil
}
