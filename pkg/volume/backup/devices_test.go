package backup

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
)

// inMemory implements Image.
type inMemory []byte

func (m *inMemory) Resize(size uint64) error {
	*m = append(*m, make([]byte, size)...)[:size]
	return nil
}

func (m *inMemory) WriteAt(p []byte, off int64) (int, error) { return copy((*m)[off:], p), nil }

func (m *inMemory) Zero(off, length int64) error {
	clear((*m)[off : off+length])
	return nil
}

func sectionOf(data []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data)))
}

func TestDiffsOfDevicesRestoreEachState(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	var state, restored inMemory
	d := Devices{Buffer: make([]byte, 8*compared), Unchanged: func() error { return nil }}
	for i := range 30 {
		state = append(bytes.Clone(state), make([]byte, (1+rng.IntN(3))*compared/2)...)
		state[rng.IntN(len(state))] = 1
		at := rng.IntN(len(state))
		clear(state[at:min(len(state), at+compared)])
		d.From, d.Base, d.To, d.Image = d.To, d.Image, string(rune('A'+i)), sectionOf(state)
		var file bytes.Buffer
		if err := d.Write(t.Context(), &file); err != nil || file.Len() > 3*compared+200 {
			t.Fatalf("diff %d has %d bytes: %v", i, file.Len(), err)
		}
		if diff, err := ReadDiff(&file, &restored, nil); err != nil || diff.From != d.From || !bytes.Equal(restored, state) {
			t.Fatalf("diff %d: %+v, %v", i, diff, err)
		}
	}
}

func TestADiffOfAChangedDeviceHasNoEnd(t *testing.T) {
	var file bytes.Buffer
	d := Devices{To: "a", Image: sectionOf([]byte("data")), Buffer: make([]byte, 2*compared), Unchanged: func() error { return io.ErrClosedPipe }}
	err := d.Write(t.Context(), &file)
	if _, read := ReadDiff(&file, nil, nil); !errors.Is(err, io.ErrClosedPipe) || !errors.Is(read, ErrDamaged) {
		t.Errorf("written: %v, read: %v", err, read)
	}
	if d.Image = io.NewSectionReader(bytes.NewReader(nil), 0, 4); !errors.Is(d.Write(t.Context(), io.Discard), ErrUnread) {
		t.Error("a device that was cut off gives a diff")
	}
}
