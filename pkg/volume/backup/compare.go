package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
)

// piece is a range of an image. Without data it has zeros.
type piece struct {
	at, length uint64
	data       []byte
}

func (p piece) end() uint64 { return p.at + p.length }

// cut returns the first n bytes, and the rest.
func (p piece) cut(n uint64) (first, rest piece) {
	first, rest = piece{at: p.at, length: n}, piece{at: p.at + n, length: p.length - n}
	if p.data != nil {
		first.data, rest.data = p.data[:n], p.data[n:]
	}
	return first, rest
}

func (p piece) isZero() bool {
	return p.data == nil || len(bytes.Trim(p.data, "\x00")) == 0
}

// pieces is an Image that passes each change on.
type pieces struct {
	yield func(piece, error) bool
	size  uint64
}

var errStopped = errors.New("stopped")

func (p *pieces) pass(one piece) error {
	if !p.yield(one, nil) {
		return errStopped
	}
	return nil
}

func (p *pieces) Resize(size uint64) error { p.size = size; return nil }

func (p *pieces) WriteAt(data []byte, off int64) (int, error) {
	return len(data), p.pass(piece{at: uint64(off), length: uint64(len(data)), data: data})
}

func (p *pieces) Zero(off, length int64) error {
	return p.pass(piece{at: uint64(off), length: uint64(length)})
}

// changes returns the changes of a diff. The data of each one is valid until the next.
func changes(r io.Reader) iter.Seq2[piece, error] {
	return func(yield func(piece, error) bool) {
		if _, err := ReadDiff(r, &pieces{yield: yield}, nil); err != nil && !errors.Is(err, errStopped) {
			yield(piece{}, err)
		}
	}
}

// Compare returns ErrDamaged unless an image contains what was written to it. written is the diff that was
// written, and found that of the image since the same snapshot. Ceph may divide them in different ways, and leave
// out zeros. It calls each with the position.
func Compare(written, found io.Reader, each func(position uint64)) error {
	next, stop := iter.Pull2(changes(found))
	defer stop()
	have, more := piece{}, true
	for want, err := range changes(written) {
		if err != nil {
			return err
		}
		each(want.end())
		for want.length > 0 {
			for more && have.end() <= want.at {
				have, err, more = next()
				if err != nil {
					return err
				}
			}
			var part piece
			switch {
			case !more || have.at >= want.end():
				part, want = want.cut(want.length)
			case want.at < have.at:
				part, want = want.cut(have.at - want.at)
			default:
				_, have = have.cut(want.at - have.at)
				n := min(want.length, have.length)
				var there piece
				part, want = want.cut(n)
				there, have = have.cut(n)
				bothZero := part.isZero() && there.isZero()
				if bothZero || bytes.Equal(part.data, there.data) {
					continue
				}
				return fmt.Errorf("%w: the image differs at %d", ErrDamaged, part.at)
			}
			if !part.isZero() {
				return fmt.Errorf("%w: the image lacks data at %d", ErrDamaged, part.at)
			}
		}
	}
	for more {
		var err error
		_, err, more = next()
		if err != nil {
			return err
		}
	}
	return nil
}
