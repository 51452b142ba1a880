package imagefs

import (
	"sync"

	"golang.org/x/sys/unix"
)

// Gate is a Device that can be disconnected from the one behind it. The kernel may send requests for as long as the file
// is in use, and librbd crashes if its image is closed during one.
type Gate struct {
	device Device

	mu      sync.Mutex
	isShut  bool
	running sync.WaitGroup
}

// NewGate returns an open Gate.
func NewGate(device Device) *Gate { return &Gate{device: device} }

// Shut makes all later requests fail. It does not wait for the running ones.
func (g *Gate) Shut() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isShut = true
}

// Drain shuts the gate, and returns when no request is running. That takes for as long as the storage hangs.
func (g *Gate) Drain() {
	g.Shut()
	g.running.Wait()
}

func (g *Gate) pass(request func() error) error {
	g.mu.Lock()
	if g.isShut {
		g.mu.Unlock()
		return unix.ESHUTDOWN
	}
	g.running.Add(1)
	g.mu.Unlock()
	defer g.running.Done()
	return request()
}

// Size implements Device.
func (g *Gate) Size() (size uint64, err error) {
	err = g.pass(func() (err error) {
		size, err = g.device.Size()
		return err
	})
	return size, err
}

// ReadAt implements Device.
func (g *Gate) ReadAt(p []byte, off int64) (n int, err error) {
	err = g.pass(func() (err error) {
		n, err = g.device.ReadAt(p, off)
		return err
	})
	return n, err
}

// WriteAt implements Device.
func (g *Gate) WriteAt(p []byte, off int64) (n int, err error) {
	err = g.pass(func() (err error) {
		n, err = g.device.WriteAt(p, off)
		return err
	})
	return n, err
}

// Flush implements Device.
func (g *Gate) Flush() error { return g.pass(g.device.Flush) }

// Zero implements Device.
func (g *Gate) Zero(off, length int64) error {
	return g.pass(func() error { return g.device.Zero(off, length) })
}
