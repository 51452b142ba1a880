//go:build cgo && lab

package rbd

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// plain are the arguments for an image with the features that keepone uses.
var plain = []string{"--size", "64M", "--image-feature", "layering,exclusive-lock"}

// TestGrowBesideHolder: the holder keeps its lock, sees the new size, and can write to the new part.
func TestGrowBesideHolder(t *testing.T) {
	w := world{freshImage(t, plain...)}
	h := w.Holder(t).(holder)
	if err := takeover.Acquire(t.Context(), h, 1, func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	img := w.Control(t).(*Image)
	const larger = 128 << 20
	for _, was := range []uint64{64 << 20, larger} { // a repeated call succeeds too
		if got, err := img.Grow(t.Context(), larger); err != nil || got != was {
			t.Fatalf("grow: was %d, %v; want %d", got, err, was)
		}
		if size, err := h.Size(); err != nil || size != larger {
			t.Fatalf("the holder has size %d, %v", size, err)
		}
	}
	if err := h.Write(31, "last"); err != nil {
		t.Errorf("write to the new part: %v", err)
	}
	_, err := img.Grow(t.Context(), 100<<20)
	wantCode(t, err, fault.CodeImageLarger)
	if out, err := cluster.Run(t.Context(), "rbd", "info", w.volume.Name()); err != nil || !strings.Contains(string(out), "128 MiB") {
		t.Errorf("%v %s", err, out)
	}
}

// TestGrowManyAtOnce: the largest size remains.
func TestGrowManyAtOnce(t *testing.T) {
	w := world{freshImage(t, plain...)}
	const clients = 4
	ended := make(chan error, clients)
	for n := range clients {
		img := w.Control(t).(*Image)
		go func() {
			_, err := img.Grow(t.Context(), uint64(100+n)<<20)
			ended <- err
		}()
	}
	for range clients {
		if err := <-ended; err != nil {
			wantCode(t, err, fault.CodeImageLarger)
		}
	}
	if seen, err := control(t, "ha").Inspect(w.volume); err != nil || seen.Size != (100+clients-1)<<20 {
		t.Errorf("%+v, %v", seen, err)
	}
}

// TestGrowFeatures: an object map that is shorter than its image makes Ceph lose objects.
func TestGrowFeatures(t *testing.T) {
	v := freshImage(t, "--size", "8M", "--image-feature", "layering,exclusive-lock,object-map,fast-diff")
	_, err := world{v}.Control(t).(*Image).Grow(t.Context(), 16<<20)
	wantCode(t, err, fault.CodeImageFeatures)
	_, command, _ := strings.Cut(err.Error(), "`rbd ")
	command, _, _ = strings.Cut(command, "`")
	if out, err := cluster.Run(t.Context(), "rbd", strings.Fields(command)...); err != nil {
		t.Fatalf("%q: %v %s", command, err, out)
	}
	if _, err := (world{v}).Control(t).(*Image).Grow(t.Context(), 16<<20); err != nil {
		t.Error(err)
	}
}

// TestNotifyWithLostClient: a client that does not answer is reported within the limit.
func TestNotifyWithLostClient(t *testing.T) {
	w := world{freshImage(t, plain...)}
	img := w.Control(t).(*Image)
	h, err := img.header()
	if err != nil {
		t.Fatal(err)
	}
	watcher, err := h.ioctx.Watch(h.object) // it never acknowledges
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = watcher.Delete() }()
	began := time.Now()
	wantCode(t, h.notify(), fault.CodeUnknown)
	if took := time.Since(began); took > 3*notifyTimeout {
		t.Errorf("it took %s", took)
	}
}

// TestHasRoom: Ceph reports free space once its manager has sent statistics.
func TestHasRoom(t *testing.T) {
	img := world{freshImage(t, plain...)}.Control(t).(*Image)
	if err := img.HasRoom(1 << 20); err != nil {
		t.Errorf("without a manager: %v", err)
	}
	// Beside an emulated machine and the race detector, ceph-mgr can need more than a minute to start.
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	stop, err := cluster.Manager(ctx)
	if errors.Is(err, exec.ErrNotFound) {
		t.Skip("ceph-mgr is not installed: the free space of a pool is not tried")
	}
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	for err = nil; err == nil && ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		err = img.HasRoom(1 << 50)
	}
	wantCode(t, err, fault.CodeVolumeFull)
	if err := img.HasRoom(1 << 20); err != nil {
		t.Error(err)
	}
}
