package lab

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// The timers of an emulated node cost almost half a processor even at rest, so three nodes on two cores have little
// left for their work. In slow motion all clocks of the machines, including their watchdogs, run more slowly than the
// lab's. To their programs the processor then appears that much faster. Ceph, the BMCs and the switch keep real time.

// slowdown is small, because every timeout in the machines takes that many times longer.
const slowdown = 2

// allowsSlowMotion reports whether a case has three or more machines and is not a measurement.
func (c Case) allowsSlowMotion() bool { return c.Machines && c.Nodes > 2 && !c.Measures }

// Slowdown returns how many real seconds a second on the nodes takes.
func (l *Lab) Slowdown() int {
	if l.opts.SlowMotion && DescribeMachines() == Emulated {
		return slowdown
	}
	return 1
}

// PassOnNodes waits until the nodes' clocks have advanced by d.
func (l *Lab) PassOnNodes(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d * time.Duration(l.Slowdown())):
		return nil
	}
}

// Clock returns the slowdown of the node's clock, and how far it is behind real time. Both are the same for all nodes.
func (n *Node) Clock() (slowdown int, behind time.Duration) {
	slowdown = n.lab.Slowdown()
	elapsed := time.Since(n.lab.began)
	return slowdown, elapsed - elapsed/time.Duration(slowdown)
}

// isolateSharedMemory gives the lab its own /dev/shm, because a machine in slow motion leaves files there when it is killed.
func (l *Lab) isolateSharedMemory() error {
	const dir = "/dev/shm"
	if l.Slowdown() == 1 || below(dir, l.Work) || below(dir, l.BinDir) {
		return nil
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "mode=1777"); err != nil {
		return fmt.Errorf("mount %s: %w", dir, err)
	}
	return nil
}
