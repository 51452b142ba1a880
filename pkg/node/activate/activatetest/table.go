// Package activatetest contains the tests that real and fake mappers, disks and containers must pass. They cover
// what an activation relies on when it takes down what it has started.
package activatetest

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/helper"
)

// The parts of an activation, in this order.
const (
	Mapper    = "mapper"
	Loop      = "loop"
	Mount     = "mount"
	Container = "container"
)

// World is a node with a new volume that has a container on it. Nothing is active yet.
type World struct {
	activate.Mapper
	activate.Disk
	activate.Container
	Plan helper.Plan
	Up   func() []string // lists what is active, from the kernel for the real parts

	Taken func() // makes another client lock the volume
	Spoil func() // makes the container's start fail
	Crash func() // kills the mapper
}

// Run tests the parts that fresh returns.
func Run(t *testing.T, fresh func(t *testing.T) World) {
	for name, test := range map[string]func(*testing.T, World){
		"up and down, twice":                upAndDown,
		"a failed map leaves nothing":       failedMap,
		"a failed attach leaves nothing":    failedAttach,
		"a failed start leaves nothing":     failedStart,
		"what was not mounted is unmounted": notMounted,
		"a device is waited for":            clearedWaits,
		"a device that is kept is dropped":  keptAndDropped,
		"a mapper that died was not clean":  crashed,
	} {
		t.Run(name, func(t *testing.T) { test(t, fresh(t)) })
	}
}

func (w World) wantUp(t *testing.T, want ...string) {
	t.Helper()
	if up := w.Up(); !slices.Equal(up, want) {
		t.Fatalf("%v is up, want %v", up, want)
	}
}

func must(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

func (w World) mapped(t *testing.T) (helper.Mapped, activate.Loop) {
	t.Helper()
	m, err := w.Map(t.Context(), w.Plan)
	must(t, "map", err)
	w.wantUp(t, Mapper)
	loop, err := w.Attach(t.Context(), m.File)
	must(t, "attach", err)
	w.wantUp(t, Mapper, Loop)
	return m, loop
}

// mounted mounts the volume and leaves the device to the mount.
func (w World) mounted(t *testing.T) (helper.Mapped, activate.Loop) {
	t.Helper()
	m, loop := w.mapped(t)
	must(t, "check", w.Check(t.Context(), loop.Name(), w.Plan.Volume.Spec.FS))
	must(t, "mount", w.Mount(t.Context(), loop.Name(), w.Plan.Volume.Mount, w.Plan.Volume.Spec.FS))
	must(t, "release", loop.Release())
	w.wantUp(t, Mapper, Loop, Mount)
	return m, loop
}

func (w World) unmounted(t *testing.T, m helper.Mapped, loop activate.Loop) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	must(t, "unmount", w.Unmount(ctx, w.Plan.Volume.Mount))
	w.unmapped(t, m, loop)
}

// unmapped undoes mapped as an activation does. It releases the device again, whoever kept it.
func (w World) unmapped(t *testing.T, m helper.Mapped, loop activate.Loop) {
	t.Helper()
	_ = loop.Release()
	must(t, "clear", loop.Cleared(t.Context()))
	w.wantUp(t, Mapper)
	must(t, "unmap", w.Unmap(t.Context(), w.Plan, m))
	w.wantUp(t)
}

// upAndDown: after a complete clean-up the volume can be activated again.
func upAndDown(t *testing.T, w World) {
	for range 2 {
		m, loop := w.mounted(t)
		init, _, err := w.Start(t.Context(), w.Plan)
		must(t, "start", err)
		w.wantUp(t, Mapper, Loop, Mount, Container)
		must(t, "kill", w.Kill(t.Context(), init))
		w.wantUp(t, Mapper, Loop, Mount)
		must(t, "kill what is dead", w.Kill(t.Context(), init))
		w.unmounted(t, m, loop)
	}
}

// failedMap: a failed Map must have undone itself.
func failedMap(t *testing.T, w World) {
	w.Taken()
	if _, err := w.Map(t.Context(), w.Plan); err == nil {
		t.Fatal("mapped an image that another client has")
	}
	w.wantUp(t)
}

func failedAttach(t *testing.T, w World) {
	if _, err := w.Attach(t.Context(), filepath.Join(w.Plan.Volume.RunDir, "fuse", "image")); err == nil {
		t.Fatal("attached what is not mapped")
	}
	w.wantUp(t)
}

// failedStart: after a failed Start no container is killed. What LXC had started exits by itself, and the unmount
// waits for it.
func failedStart(t *testing.T, w World) {
	m, loop := w.mounted(t)
	w.Spoil()
	if _, _, err := w.Start(t.Context(), w.Plan); err == nil {
		t.Fatal("started a container that is broken")
	}
	w.unmounted(t, m, loop)
}

// notMounted: the clean-up of a mount is prepared before the mount, and is complete after a failed
// one.
func notMounted(t *testing.T, w World) {
	must(t, "unmount", w.Unmount(t.Context(), w.Plan.Volume.Mount))
	m, loop := w.mapped(t)
	w.unmounted(t, m, loop)
}

// clearedWaits: a mapper must keep its device until the kernel has released it.
func clearedWaits(t *testing.T, w World) {
	m, loop := w.mapped(t)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := loop.Cleared(ctx); err == nil {
		t.Error("a device that is attached counts as cleared")
	}
	w.unmapped(t, m, loop)
}

func keptAndDropped(t *testing.T, w World) {
	m, loop := w.mapped(t)
	must(t, "keep", loop.Keep())
	must(t, "drop", loop.Drop())
	w.unmapped(t, m, loop)
}

// crashed: acknowledged writes may be lost, so the volume must not count as vacated (I8).
func crashed(t *testing.T, w World) {
	m, err := w.Map(t.Context(), w.Plan)
	must(t, "map", err)
	w.Crash()
	if err := w.Unmap(t.Context(), w.Plan, m); err == nil {
		t.Error("a mapper that was killed counts as one that ended cleanly")
	}
	if _, err := os.Stat(filepath.Join(w.Plan.Volume.RunDir, "mapper-exit.json")); err == nil {
		t.Error("a mapper that was killed left a word")
	}
}
