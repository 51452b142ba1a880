package backup

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// compared is the block size in which Devices compares, and omits unchanged data.
const compared = 64 << 10

// ErrUnread is returned for a volume that Devices could not read.
var ErrUnread = errors.New("can't read the volume")

// Devices writes a diff of block devices, as `rbd export-diff` does of an image.
type Devices struct {
	From, To string            // names of the snapshots
	Image    *io.SectionReader // with the content of To
	Base     *io.SectionReader // with that of From; nil: only zeros
	Buffer   []byte            // for one read of each
	// Unchanged is called after the last read. The diff gets its end record only if it returns nil.
	Unchanged func() error
}

// Write writes the diff.
func (e Devices) Write(ctx context.Context, w io.Writer) error {
	out, little := bufio.NewWriter(w), binary.LittleEndian
	head := []byte(banner)
	if e.From != "" {
		head = append(little.AppendUint32(append(head, tagFrom), uint32(len(e.From))), e.From...)
	}
	head = append(little.AppendUint32(append(head, tagTo), uint32(len(e.To))), e.To...)
	_, err := out.Write(little.AppendUint64(append(head, tagSize), uint64(e.Image.Size())))
	step := int64(len(e.Buffer) / 2)
	for at := int64(0); at < e.Image.Size() && err == nil; at += step {
		length := min(step, e.Image.Size()-at)
		is, was := e.Buffer[:length], e.Buffer[step:step+length]
		if err := errors.Join(ctx.Err(), readPart(e.Image, is, at), readPart(e.Base, was, at)); err != nil {
			return err
		}
		for i := int64(0); i < length && err == nil; i += compared {
			if end := min(i+compared, length); !bytes.Equal(is[i:end], was[i:end]) {
				_, _ = out.Write(little.AppendUint64(little.AppendUint64([]byte{tagData}, uint64(at+i)), uint64(end-i))) // the next write repeats its error
				_, err = out.Write(is[i:end])
			}
		}
	}
	if err == nil {
		err = e.Unchanged()
	}
	if err != nil {
		return err
	}
	return errors.Join(out.WriteByte(tagEnd), out.Flush())
}

// readPart gives zeros for what lies behind the end.
func readPart(from *io.SectionReader, part []byte, at int64) error {
	has := 0
	if from != nil {
		has = int(min(int64(len(part)), max(from.Size()-at, 0)))
	}
	clear(part[has:])
	if has == 0 {
		return nil
	}
	if n, err := from.ReadAt(part[:has], at); n < has {
		return fmt.Errorf("%w at %d: %w", ErrUnread, at, err)
	}
	return nil
}
