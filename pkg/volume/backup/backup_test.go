package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// diffOf writes a diff as `rbd export-diff` does.
func diffOf(from, to string, size uint64, changes ...change) []byte {
	out := []byte(banner)
	number := func(n uint64) { out = binary.LittleEndian.AppendUint64(out, n) }
	name := func(tag byte, text string) {
		if text != "" {
			out = binary.LittleEndian.AppendUint32(append(out, tag), uint32(len(text)))
			out = append(out, text...)
		}
	}
	name(tagFrom, from)
	name(tagTo, to)
	out = append(out, tagSize)
	number(size)
	for _, c := range changes {
		if c.data == "" {
			out = append(out, tagZeros)
			number(c.at)
			number(c.zeros)
			continue
		}
		out = append(out, tagData)
		number(c.at)
		number(uint64(len(c.data)))
		out = append(out, c.data...)
	}
	return append(out, tagEnd)
}

type change struct {
	at    uint64
	data  string
	zeros uint64
}

// memory is an image in memory.
type memory []byte

func (m *memory) Resize(size uint64) error {
	*m = append(*m, make([]byte, max(0, int(size)-len(*m)))...)[:size]
	return nil
}
func (m *memory) WriteAt(p []byte, off int64) (int, error) { return copy((*m)[off:], p), nil }
func (m *memory) Zero(off, length int64) error {
	clear((*m)[off : off+length])
	return nil
}

func TestReadDiff(t *testing.T) {
	whole := diffOf("a", "b", 8, change{at: 1, data: "xyz"}, change{at: 2, zeros: 1})
	image := memory("........")
	if diff, err := ReadDiff(bytes.NewReader(whole), &image, nil); err != nil || diff != (Diff{From: "a", To: "b", Size: 8}) || string(image) != ".x\x00z...." {
		t.Errorf("%+v, %v, image %q", diff, err, image)
	}
	for n := range whole {
		if _, err := ReadDiff(bytes.NewReader(whole[:n]), nil, nil); !errors.Is(err, ErrDamaged) {
			t.Errorf("the first %d bytes: %v", n, err)
		}
	}
	for name, bad := range map[string][]byte{
		"more after the end": append(slices.Clone(whole), 'e'),
		"outside the image":  diffOf("", "b", 8, change{at: 6, data: "xyz"}),
		"past all numbers":   diffOf("", "b", 8, change{at: 1, zeros: 1<<64 - 1}),
		"unknown record":     append([]byte(banner), 'x'),
		"long name":          append([]byte(banner), 'f', 255, 255, 255, 255),
	} {
		if _, err := ReadDiff(bytes.NewReader(bad), &image, nil); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
	cause := errors.New("the disk failed")
	if _, err := ReadDiff(io.MultiReader(bytes.NewReader(whole[:20]), failing{cause}), nil, nil); !errors.Is(err, cause) {
		t.Errorf("a failed read: %v", err)
	}
}

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

// FuzzReadDiff: any file is read without a crash, and never changes anything outside the image.
func FuzzReadDiff(f *testing.F) {
	f.Add(diffOf("a", "b", 8, change{at: 1, data: "xyz"}, change{at: 2, zeros: 1}))
	f.Fuzz(func(t *testing.T, text []byte) {
		_, _ = ReadDiff(bytes.NewReader(text), &bounded{t: t}, nil)
	})
}

type bounded struct {
	t    *testing.T
	size uint64
}

func (b *bounded) Resize(size uint64) error { b.size = size; return nil }

func (b *bounded) WriteAt(p []byte, off int64) (int, error) {
	return len(p), b.Zero(off, int64(len(p)))
}

func (b *bounded) Zero(off, length int64) error {
	if off < 0 || length < 0 || uint64(off)+uint64(length) > b.size {
		b.t.Fatalf("changes %d bytes at %d of %d", length, off, b.size)
	}
	return nil
}

// target is a directory with backups of one image.
type target struct {
	Directory
	t     *testing.T
	now   time.Time
	snaps []string // of the image
}

// newTarget returns an encrypted directory.
func newTarget(t *testing.T) *target {
	t.Helper()
	return newTargetWith(t, newKey(t))
}

func newKey(t *testing.T) string {
	t.Helper()
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func newTargetWith(t *testing.T, key string) *target {
	t.Helper()
	d, err := Prepare(filepath.Join(t.TempDir(), "backups"), key)
	if err != nil {
		t.Fatal(err)
	}
	return &target{Directory: d, t: t, now: time.Date(2026, 1, 1, 2, 0, 0, 0, time.UTC)}
}

func (d *target) list() List {
	d.t.Helper()
	list, err := d.List(d.t.Context(), "one")
	if err != nil {
		d.t.Fatal(err)
	}
	return list
}

const secretDocument = "cluster = \"secret <é>\""

// backUp makes the next backup, of an image with one byte more each time.
func (d *target) backUp(policy Policy) (Backup, Plan, error) {
	d.t.Helper()
	unlock, err := d.Lock(d.t.Context(), "one")
	if err != nil {
		d.t.Fatal(err)
	}
	defer unlock()
	plan := d.list().Next(d.ID, d.snaps, policy)
	d.now = d.now.Add(24 * time.Hour)
	n := uint64(plan.Number)
	changes := []change{{at: n - 1, data: fmt.Sprint(n)}}
	if plan.Base == "" {
		changes = []change{{data: "123456789"[:n]}}
	}
	b, err := d.Write(d.t.Context(), Backup{Service: "one", Number: plan.Number, Time: d.now, Snapshot: plan.Snapshot, Base: plan.Base, Image: "rbd/one", Document: secretDocument},
		func(_ context.Context, w io.Writer) error {
			_, err := w.Write(diffOf(plan.Base, plan.Snapshot, n, changes...))
			return err
		}, func(Progress) {})
	if err == nil {
		d.snaps = []string{"monday", plan.Snapshot}
	}
	return b, plan, err
}

func (d *target) mustBackUp(policy Policy) Plan {
	d.t.Helper()
	_, plan, err := d.backUp(policy)
	if err != nil {
		d.t.Fatal(err)
	}
	return plan
}

func (d *target) restored(at time.Time) string {
	d.t.Helper()
	chain, err := d.list().At(at)
	if err != nil {
		return err.Error()
	}
	var image memory
	if err := Restore(d.t.Context(), d, chain, &image, func(Backup, Progress) {}); err != nil {
		return err.Error()
	}
	return string(image)
}

// TestChains makes backups for some days, restores each, and removes the old ones.
func TestChains(t *testing.T) {
	d, policy := newTarget(t), Policy{FullAfter: 2, Keep: 2}
	for day, full := range []bool{true, false, false, true, false, false, true} {
		if plan := d.mustBackUp(policy); (plan.Base == "") != full || plan.Number != day+1 || (plan.Why != "") != full {
			t.Errorf("day %d: %+v", day+1, plan)
		}
	}
	for day := 1; day <= 7; day++ {
		if got := d.restored(time.Date(2026, 1, 1+day, 12, 0, 0, 0, time.UTC)); got != "1234567"[:day] {
			t.Errorf("day %d: %q", day, got)
		}
	}
	if got := d.restored(time.Time{}); got != "1234567" {
		t.Errorf("newest: %q", got)
	}
	if got := d.restored(time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)); !strings.Contains(got, "the oldest is of 2026-01-02") {
		t.Errorf("before all: %q", got)
	}
	expired := d.list().Expired(policy)
	for len(expired) > 0 { // an interruption after each one
		if err := d.Remove(t.Context(), expired[:1]); err != nil {
			t.Fatal(err)
		}
		list := d.list()
		for i := range list {
			if _, err := list.Chain(i); err != nil {
				t.Error(err)
			}
		}
		expired = list.Expired(policy)
	}
	if list := d.list(); len(list) != 4 || list[0].Number != 4 {
		t.Errorf("kept %+v", list)
	}
}

// TestFullIfNeeded: without a usable base the next backup is full, and says why.
func TestFullIfNeeded(t *testing.T) {
	policy := Policy{FullAfter: 9, Keep: 1}
	for name, c := range map[string]struct {
		breakIt func(*target)
		why     string
	}{
		"snapshot gone": {func(d *target) { d.snaps = nil }, "no longer has the snapshot"},
		"file gone":     {func(d *target) { _ = os.Remove(d.file(0)) }, "is missing"},
		"file cut":      {func(d *target) { _ = os.Truncate(d.file(1), 10) }, "is 10 bytes long, expected"},
		"manifest damaged": {func(d *target) {
			_ = os.WriteFile(d.manifestFile(1), []byte("{"), 0o600)
		}, "manifest"},
	} {
		t.Run(name, func(t *testing.T) {
			d := newTarget(t)
			d.mustBackUp(policy)
			d.mustBackUp(policy)
			c.breakIt(d)
			plan := d.mustBackUp(policy)
			if plan.Base != "" || !strings.Contains(plan.Why, c.why) || plan.Number != 3 {
				t.Errorf("%+v", plan)
			}
			if got := d.restored(time.Time{}); got != "123" {
				t.Errorf("restored %q", got)
			}
		})
	}
}

func (d *target) file(i int) string { return filepath.Join(d.folder("one"), d.list()[i].File) }

func (d *target) manifestFile(i int) string {
	return strings.TrimSuffix(d.file(i), d.layout.diffEnd) + d.layout.manifestEnd
}

// TestInterrupted: a backup that fails leaves the earlier ones as they are, and nothing else.
func TestInterrupted(t *testing.T) {
	policy := Policy{FullAfter: 9, Keep: 1}
	d := newTarget(t)
	d.mustBackUp(policy)
	before := d.names()
	cause := errors.New("rbd was killed")
	b := Backup{Service: "one", Number: 2, Time: d.now, Snapshot: "s2", Base: d.list()[0].Snapshot}
	good := diffOf(b.Base, b.Snapshot, 4, change{data: "abcd"})
	for name, c := range map[string]struct {
		export Export
		want   error
	}{
		"export fails":     {func(_ context.Context, w io.Writer) error { _, _ = w.Write(good[:30]); return cause }, cause},
		"fails at the end": {func(_ context.Context, w io.Writer) error { _, _ = w.Write(good); return cause }, cause},
		"ends early":       {func(_ context.Context, w io.Writer) error { _, _ = w.Write(good[:30]); return nil }, ErrDamaged},
	} {
		if _, err := d.Write(d.t.Context(), b, c.export, func(Progress) {}); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
		if after := d.names(); !slices.Equal(before, after) {
			t.Errorf("%s: left %v", name, after)
		}
	}
	wrong := func(_ context.Context, w io.Writer) error { _, err := w.Write(diffOf("", "s2", 4)); return err }
	if _, err := d.Write(d.t.Context(), b, wrong, func(Progress) {}); err == nil || !strings.Contains(err.Error(), `exported "" to "s2"`) {
		t.Errorf("a diff of other snapshots: %v", err)
	}
	// A power cut leaves files, which the next backup removes.
	for _, name := range []string{"0002-x-full.rbd-diff.age", "0002-x-full.rbd-diff.age.partial"} {
		if err := os.WriteFile(filepath.Join(d.folder("one"), name), good, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got := d.restored(time.Time{}); got != "1" {
		t.Errorf("restored %q", got)
	}
	unlock, err := d.Lock(t.Context(), "one")
	if err != nil || !slices.Equal(before, d.names()) {
		t.Fatalf("%v, left %v", err, d.names())
	}
	unlock()
}

func (d *target) names() []string {
	entries, err := os.ReadDir(d.folder("one"))
	if err != nil {
		d.t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// TestNotPrepared: the mount point of a share that is not mounted gets no backup.
func TestNotPrepared(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{dir, filepath.Join(dir, "missing")} {
		if _, err := Open(path, ""); !errors.Is(err, ErrNotPrepared) {
			t.Errorf("%s: %v", path, err)
		}
	}
	first, err := Prepare(dir, "")
	if err != nil {
		t.Fatal(err)
	}
	if again, err := Prepare(dir, ""); err != nil || again != first {
		t.Errorf("prepared twice: %+v, %v", again, err)
	}
	if err := os.WriteFile(filepath.Join(dir, markFile), []byte(`{"format": 3, "id": "abcdefgh"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir, ""); err == nil || !strings.Contains(err.Error(), "format 3") {
		t.Errorf("a later format: %v", err)
	}
}

func TestOneAtATime(t *testing.T) {
	d := newTarget(t)
	unlock, err := d.Lock(d.t.Context(), "one")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Lock(d.t.Context(), "one"); !errors.Is(err, ErrBusy) {
		t.Errorf("locked twice: %v", err)
	}
	unlock()
	if unlock, err = d.Lock(d.t.Context(), "one"); err != nil {
		t.Error(err)
	} else {
		unlock()
	}
}

// TestUnused: snapshots of other directories and of operators stay.
func TestUnused(t *testing.T) {
	list := List{{Format: 1, Number: 3, Snapshot: "keepone.backup-aaaaaaaa-3"}}
	snapshots := []string{"monday", "keepone.backup-bbbbbbbb-1", "keepone.backup-aaaaaaaa-2", "keepone.backup-aaaaaaaa-3", "keepone.backup-aaaaaaaa-4"}
	plan := list.Next("aaaaaaaa", snapshots, Policy{FullAfter: 0})
	if want := []string{"keepone.backup-aaaaaaaa-2", "keepone.backup-aaaaaaaa-4"}; plan.Base != "" || !slices.Equal(plan.Unused, want) {
		t.Errorf("%+v", plan)
	}
}

func TestExplain(t *testing.T) {
	for err, want := range map[error]string{
		unix.ENOSPC: "is full", unix.EROFS: "is read-only", unix.EACCES: "is not permitted to write", unix.ESTALE: "no longer responds",
		ErrNotPrepared: "is mounted", ErrBusy: "is running", errors.New("x"): "use /mnt: x",
	} {
		if got := Explain("/mnt", &os.PathError{Op: "write", Path: "/mnt/f", Err: err}); !strings.Contains(got, want) && err.Error() != "x" {
			t.Errorf("%v: %s", err, got)
		}
	}
}
