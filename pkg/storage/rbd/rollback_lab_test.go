//go:build cgo && lab

package rbd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/ceph/go-ceph/rbd"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// TestRollBack: the image gets its old content, and the state before is kept. An interrupted
// rollback is completed.
func TestRollBack(t *testing.T) {
	w := world{freshImage(t, ownFeatures...)}
	h := w.Holder(t).(holder)
	if err := takeover.Acquire(t.Context(), h, 1, func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	img := w.Control(t).(*Image)
	const first, second, third = 0, 4, 8 // objects of 4 MiB
	write := func(index int, text string) {
		t.Helper()
		if _, err := h.WriteAt([]byte(text), int64(index)<<20); err != nil {
			t.Fatal(err)
		}
	}
	read := func(index int, length int) string {
		text := make([]byte, length)
		if _, err := h.ReadAt(text, int64(index)<<20); err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	write(first, "old")
	write(second, "same")
	if err := img.takeSnapshot("x"); err != nil {
		t.Fatal(err)
	}
	write(first, "new")
	write(third, "more")
	if err := img.OrderRollback("x", "saved"); err != nil {
		t.Fatal(err)
	}
	if err := img.OrderRollback("x", "saved"); err != nil { // not begun: replaced
		t.Fatal(err)
	}
	interrupted, cancel := context.WithCancelCause(t.Context())
	stop := errors.New("interrupted")
	if _, err := h.RollBack(interrupted, func(percent int) { cancel(stop) }); !errors.Is(err, stop) {
		t.Fatalf("interrupted rollback: %v", err)
	}
	wantCode(t, img.OrderRollback("x", "other"), fault.CodeBusy)
	for _, needed := range []string{"x", "saved"} {
		wantCode(t, img.RemoveSnapshot(needed), fault.CodeSnapshot)
	}
	seen, err := img.Look()
	if err != nil {
		t.Fatal(err)
	}
	wantCode(t, img.CheckRollback(seen.Rollback, false), fault.CodeRollback)
	percent := 0
	if note, err := h.RollBack(t.Context(), func(p int) { percent = max(percent, p) }); err != nil || note != "" || percent != 100 {
		t.Fatalf("rollback: %q, %d %%, %v", note, percent, err)
	}
	if a, b, c := read(first, 3), read(second, 4), read(third, 4); a != "old" || b != "same" || c != "\x00\x00\x00\x00" {
		t.Errorf("after the rollback: %q %q %q", a, b, c)
	}
	if got := readSnapshot(t, img, "saved", 3); got != "new" {
		t.Errorf("the saved state begins with %q", got)
	}
	if seen, err := img.Look(); err != nil || seen.Rollback != "" {
		t.Errorf("the order is still there: %q, %v", seen.Rollback, err)
	}
	write(first, "next")
	if got := readSnapshot(t, img, "x", 3); got != "old" {
		t.Errorf("the snapshot now begins with %q", got)
	}
}

// TestOldOrder: an order that no holder has begun, and that nobody waits for, is ignored.
func TestOldOrder(t *testing.T) {
	w := world{freshImage(t, ownFeatures...)}
	img := w.Control(t).(*Image)
	wantCode(t, img.OrderRollback("none", "saved"), fault.CodeSnapshot)
	if err := img.takeSnapshot("x"); err != nil {
		t.Fatal(err)
	}
	if err := img.OrderRollback("x", "saved"); err != nil {
		t.Fatal(err)
	}
	seen, err := img.Look()
	if err != nil {
		t.Fatal(err)
	}
	wantCode(t, img.CheckRollback(seen.Rollback, true), fault.CodeRollback)
	if err := img.CheckRollback(seen.Rollback, false); err != nil {
		t.Error(err)
	}
	if after, err := img.Look(); err != nil || after.Rollback != seen.Rollback {
		t.Errorf("the order has changed: %q, %v", after.Rollback, err)
	}
}

// TestRollBackWithoutItsSnapshot: another program has removed the snapshot. The image keeps its
// state if the rollback was not begun, and gets it back if it was.
func TestRollBackWithoutItsSnapshot(t *testing.T) {
	for _, begun := range []bool{false, true} {
		w := world{freshImage(t, ownFeatures...)}
		h := w.Holder(t).(holder)
		if err := takeover.Acquire(t.Context(), h, 1, func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
		img := w.Control(t).(*Image)
		if err := img.takeSnapshot("x"); err != nil {
			t.Fatal(err)
		}
		if err := h.Write(0, "new"); err != nil {
			t.Fatal(err)
		}
		if err := img.OrderRollback("x", "saved"); err != nil {
			t.Fatal(err)
		}
		if begun {
			interrupted, cancel := context.WithCancel(t.Context())
			_, _ = h.RollBack(interrupted, func(int) { cancel() })
			cancel()
		}
		tool(t, "rbd", "snap", "rm", "--no-progress", w.volume.Name()+"@keepone.x")
		note, err := h.RollBack(t.Context(), func(int) {})
		if got, readErr := h.Read(0); err != nil || note == "" || readErr != nil || got != "new\x00" {
			t.Errorf("begun %t: %q, %v; the image begins with %q, %v", begun, note, err, got, readErr)
		}
	}
}

// locked returns an image with its holder, which has the lock.
func locked(t *testing.T, args ...string) (holder, *Image) {
	t.Helper()
	w := world{freshImage(t, args...)}
	h := w.Holder(t).(holder)
	if err := takeover.Acquire(t.Context(), h, 1, func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	return h, w.Control(t).(*Image)
}

// small are the arguments for an image with 64 objects.
var small = []string{"--size", "4M", "--object-size", "64K", "--image-feature", "layering,exclusive-lock"}

const (
	smallObject  = 64 << 10
	smallObjects = 64
)

// content returns the whole image, or a snapshot of it.
func content(t *testing.T, img *Image, snapshot string) []byte {
	t.Helper()
	ioctx, err := img.conn.pool(img.volume)
	if err != nil {
		t.Fatal(err)
	}
	at, err := rbd.OpenImageReadOnly(ioctx, img.volume.Image, snapshot)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = at.Close() }()
	all := make([]byte, smallObject*smallObjects)
	if _, err := at.ReadAt(all, 0); err != nil {
		t.Fatal(err)
	}
	return all
}

// TestRollBackRestoresEachByte: whatever was written, zeroed or discarded since, and however often
// the rollback is interrupted, the image has the snapshot's content afterwards.
func TestRollBackRestoresEachByte(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	h, img := locked(t, small...)
	change := func() {
		for range random.IntN(60) {
			offset := random.IntN(smallObjects * smallObject)
			length := min(1+random.IntN(2*smallObject), smallObjects*smallObject-offset)
			var err error
			switch random.IntN(4) {
			case 0:
				_, err = h.img.Discard(uint64(offset), uint64(length))
			case 1:
				err = h.Zero(int64(offset>>9<<9), int64(length>>9<<9))
			default:
				_, err = h.WriteAt(bytes.Repeat([]byte{byte(1 + random.IntN(255))}, length), int64(offset))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	names := []string{}
	const rounds = 12
	for round := range rounds {
		if round == rounds/2 { // from here on the pool has too many other objects to list them
			fillPool(t, img, listedPerObject*smallObjects)
		}
		change()
		name := fmt.Sprintf("s%d", round)
		if err := img.takeSnapshot(name); err != nil {
			t.Fatal(err)
		}
		names = append(names, name)
		change()
		to, before := names[random.IntN(len(names))], content(t, img, rbd.NoSnapshot)
		want := content(t, img, ceph.OwnPrefix+to)
		saved := fmt.Sprintf("before-%d", round)
		if err := img.OrderRollback(to, saved); err != nil {
			t.Fatal(err)
		}
		for starts := 0; ; starts++ {
			ctx, cancel := context.WithCancel(t.Context())
			stop := random.IntN(smallObjects)
			var mu sync.Mutex
			_, err := h.RollBack(ctx, func(int) {
				mu.Lock()
				defer mu.Unlock()
				if stop--; stop < 0 {
					cancel()
				}
			})
			cancel()
			if err == nil {
				break
			}
			if starts > smallObjects || !errors.Is(err, context.Canceled) {
				t.Fatalf("round %d: after %d starts: %v", round, starts, err)
			}
		}
		if !bytes.Equal(content(t, img, rbd.NoSnapshot), want) || !bytes.Equal(content(t, img, ceph.OwnPrefix+to), want) {
			t.Fatalf("round %d: the image or the snapshot differs from %s as it was", round, to)
		}
		if !bytes.Equal(content(t, img, ceph.OwnPrefix+saved), before) {
			t.Fatalf("round %d: the state before was not kept", round)
		}
	}
}

// fillPool adds objects to the image's pool that belong to no image.
func fillPool(t *testing.T, img *Image, objects int) {
	t.Helper()
	ioctx, err := img.conn.pool(img.volume)
	if err != nil {
		t.Fatal(err)
	}
	for n := range objects + 1 {
		name := fmt.Sprintf("other.%d", n)
		if err := ioctx.WriteFull(name, []byte{1}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = ioctx.Delete(name) })
	}
}

// TestRollBackOfALargeImage: a rollback costs as much as the image has data, whatever its size is.
func TestRollBackOfALargeImage(t *testing.T) {
	h, img := locked(t, "--size", "1T", "--image-feature", "layering,exclusive-lock")
	if err := h.Write(7, "old"); err != nil {
		t.Fatal(err)
	}
	if err := img.takeSnapshot("monday"); err != nil {
		t.Fatal(err)
	}
	for _, index := range []int{7, 200_000} {
		if err := h.Write(index, "new"); err != nil {
			t.Fatal(err)
		}
	}
	if err := img.OrderRollback("monday", "saved"); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if _, err := h.RollBack(t.Context(), func(int) {}); err != nil {
		t.Fatal(err)
	}
	t.Logf("rolled back in %s", time.Since(began))
	for index, want := range map[int]string{7: "old\x00", 200_000: "\x00\x00\x00\x00"} {
		if got, err := h.Read(index); err != nil || got != want {
			t.Errorf("object %d has %q, %v", index, got, err)
		}
	}
}

// TestSnapshotDuringRollback: a snapshot would have a mixture of two states, and change afterwards.
// That is so for each snapshot that was not added before the first object was rolled back.
func TestSnapshotDuringRollback(t *testing.T) {
	h, img := locked(t, small...)
	if err := img.takeSnapshot("monday"); err != nil {
		t.Fatal(err)
	}
	for n := range smallObjects {
		if _, err := h.WriteAt([]byte("new"), int64(n)*smallObject); err != nil {
			t.Fatal(err)
		}
	}
	prepared, err := img.PrepareSnapshot("prepared")
	if err != nil {
		t.Fatal(err)
	}
	if err := img.OrderRollback("monday", "saved"); err != nil {
		t.Fatal(err)
	}
	ordered, err := img.PrepareSnapshot("ordered") // nothing is rolled back yet
	if err != nil {
		t.Fatal(err)
	}
	var once sync.Once
	if _, err := h.RollBack(t.Context(), func(int) {
		once.Do(func() {
			_, err := img.PrepareSnapshot("backup-5")
			wantRefused(t, err)
			wantRefused(t, prepared.Add())
			wantRefused(t, ordered.Add())
		})
	}); err != nil {
		t.Fatal(err)
	}
	if err := img.takeSnapshot("backup-5"); err != nil {
		t.Errorf("after the rollback: %v", err)
	}
}

func wantRefused(t *testing.T, err error) {
	t.Helper()
	if failure, _ := errors.AsType[*fault.Failure](err); failure == nil || failure.Code != fault.CodeSnapshot {
		t.Errorf("a snapshot during the rollback: %v", err)
	}
}

// TestOrderOfAnOlderVersion: an order that was begun without a number of objects is completed from
// the first object on.
func TestOrderOfAnOlderVersion(t *testing.T) {
	h, img := locked(t, small...)
	if err := img.takeSnapshot("monday"); err != nil {
		t.Fatal(err)
	}
	want := content(t, img, rbd.NoSnapshot)
	if _, err := h.WriteAt([]byte("new"), 0); err != nil {
		t.Fatal(err)
	}
	if err := img.takeSnapshot("saved"); err != nil {
		t.Fatal(err)
	}
	monday, err := img.snapshotNamed("monday")
	if err != nil {
		t.Fatal(err)
	}
	if err := h.img.SetMetadata(rollbackKey, fmt.Sprintf(`{"To":%d,"Name":"monday","Saved":"saved","Begun":true}`, monday.ID)); err != nil {
		t.Fatal(err)
	}
	if _, err := h.RollBack(t.Context(), func(int) {}); err != nil || !bytes.Equal(content(t, img, rbd.NoSnapshot), want) {
		t.Errorf("completed: %v", err)
	}
}

// TestTooManySnapshots: the kernel could not map the image with more. A rollback may use the reserve.
func TestTooManySnapshots(t *testing.T) {
	_, img := locked(t, small...)
	_, err := img.prepareSnapshot("none", 0)
	wantCode(t, err, fault.CodeSnapshot)
	if _, err := img.prepareSnapshot("first", 1); err != nil {
		t.Error(err)
	}
	if ceph.MostSnapshots >= ceph.MappableSnapshots || core.ScheduledSnapshots >= ceph.ManySnapshots {
		t.Error("there is no reserve")
	}
}

// takeSnapshot takes a snapshot of an image that no other client writes to.
func (i *Image) takeSnapshot(name string) error {
	return rollbackImage{image: i}.Keep(context.Background(), name)
}
