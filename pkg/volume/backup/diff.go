package backup

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
)

// banner starts a file of `rbd export-diff`. Ceph documents the format in doc/dev/rbd-diff.
const banner = "rbd diff v1\n"

// Tags of the format's records.
const (
	tagFrom  = 'f'
	tagTo    = 't'
	tagSize  = 's'
	tagData  = 'w'
	tagZeros = 'z'
	tagEnd   = 'e'
)

const (
	// longestName is far above the length of a snapshot's name.
	longestName = 4096
	// atOnce is how much of a record is in memory.
	atOnce = 1 << 20
)

// Image receives what a diff changes.
type Image interface {
	Resize(size uint64) error
	WriteAt(p []byte, off int64) (int, error)
	Zero(off, length int64) error
}

// Diff describes a complete file of `rbd export-diff`.
type Diff struct {
	From string // snapshot that it is based on; empty if it has the whole image
	To   string // snapshot that it leads to
	Size uint64 // of the image
}

// ErrDamaged is returned for a diff that is incomplete or does not match its manifest.
var ErrDamaged = errors.New("damaged")

// ReadDiff reads a diff to its end, and passes its changes to image unless that is nil. It calls each with the
// position in the image. It returns ErrDamaged if the diff is incomplete. The image is usable only if ReadDiff
// returns nil.
func ReadDiff(r io.Reader, image Image, each func(position uint64)) (Diff, error) {
	d := decoder{r: bufio.NewReaderSize(r, atOnce), image: image, each: each}
	if d.each == nil {
		d.each = func(uint64) {}
	}
	start := make([]byte, len(banner))
	if _, err := io.ReadFull(d.r, start); err != nil || string(start) != banner {
		return d.diff, fmt.Errorf("%w: it does not start with the header of `rbd export-diff`", orCause(err))
	}
	for {
		more, err := d.record()
		if err != nil {
			return d.diff, err
		}
		if !more {
			return d.diff, nil
		}
	}
}

type decoder struct {
	r     *bufio.Reader
	image Image
	each  func(uint64)
	diff  Diff
	sized bool // the image has its size
	block []byte
}

// record reads one record. It returns false after the last one.
func (d *decoder) record() (bool, error) {
	tag, err := d.r.ReadByte()
	if err != nil {
		return false, fmt.Errorf("%w: it ends too early", orCause(err))
	}
	switch tag {
	case tagFrom:
		d.diff.From, err = d.name()
	case tagTo:
		d.diff.To, err = d.name()
	case tagSize:
		d.diff.Size, err = d.size()
		if err == nil && d.image != nil {
			err = d.image.Resize(d.diff.Size)
		}
		d.sized = true
	case tagData, tagZeros:
		err = d.change(tag)
	case tagEnd:
		if _, err := d.r.ReadByte(); !errors.Is(err, io.EOF) {
			return false, fmt.Errorf("%w: it continues after its end", orCause(err))
		}
		return false, nil
	default:
		err = fmt.Errorf("%w: unknown record %q", ErrDamaged, tag)
	}
	return true, err
}

func (d *decoder) number() (uint64, error) {
	var b [8]byte
	if _, err := io.ReadFull(d.r, b[:]); err != nil {
		return 0, fmt.Errorf("%w: it ends too early", orCause(err))
	}
	return binary.LittleEndian.Uint64(b[:]), nil
}

// size reads the size of the image. It must fit an int64, because the offsets of an Image have that type.
func (d *decoder) size() (uint64, error) {
	size, err := d.number()
	if err != nil {
		return 0, err
	}
	if size > math.MaxInt64 {
		return 0, fmt.Errorf("%w: an image can't have %d bytes", ErrDamaged, size)
	}
	return size, nil
}

func (d *decoder) name() (string, error) {
	var b [4]byte
	if _, err := io.ReadFull(d.r, b[:]); err != nil {
		return "", fmt.Errorf("%w: it ends too early", orCause(err))
	}
	n := binary.LittleEndian.Uint32(b[:])
	if n > longestName {
		return "", fmt.Errorf("%w: a snapshot's name is %d bytes long", ErrDamaged, n)
	}
	name := make([]byte, n)
	if _, err := io.ReadFull(d.r, name); err != nil {
		return "", fmt.Errorf("%w: it ends too early", orCause(err))
	}
	return string(name), nil
}

// change reads a record that changes a range of the image.
func (d *decoder) change(tag byte) error {
	at, err := d.number()
	if err != nil {
		return err
	}
	length, err := d.number()
	if err != nil {
		return err
	}
	if !d.sized || length > d.diff.Size || at > d.diff.Size-length {
		return fmt.Errorf("%w: it changes %d bytes at %d of an image of %d", ErrDamaged, length, at, d.diff.Size)
	}
	d.each(at + length)
	if tag == tagZeros {
		if d.image == nil || length == 0 {
			return nil
		}
		return d.image.Zero(int64(at), int64(length))
	}
	if d.block == nil {
		d.block = make([]byte, atOnce)
	}
	for length > 0 {
		part := d.block[:min(length, atOnce)]
		if _, err := io.ReadFull(d.r, part); err != nil {
			return fmt.Errorf("%w: it ends too early", orCause(err))
		}
		if d.image != nil {
			if _, err := d.image.WriteAt(part, int64(at)); err != nil {
				return err
			}
		}
		at, length = at+uint64(len(part)), length-uint64(len(part))
	}
	return nil
}

// orCause returns the error of a read that failed, and ErrDamaged if the file is truncated.
func orCause(err error) error {
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return ErrDamaged
	}
	return err
}
