package release

import (
	"context"
	"errors"
	"time"
)

// A killed process closes its files before it exits. On a network file system whose server is away, that close waits
// until the server is back, and no signal interrupts it. The process keeps the container's mounts, and with them the
// volume's device. A forced unmount of the share would end the wait, but it would also fail the requests of the
// node's virtual machines on that share. So a stop never touches a share. It counts such processes as contained,
// writes the volume back, and cuts the volume off. The volume is not vacated, so the next holder needs a proof (I3).

// exitTimeout is how long killed processes may take to exit after their volume was written back. The leader fences a
// holder that has not reported 20 s after the container's own timeout, and the other steps need some of that time.
const exitTimeout = 8 * time.Second

var errStuck = errors.New("killed processes keep the volume in use, because they wait for something else, such as a share that does not respond")

// syncAndContainStuck writes back the file system. If that works, the volume is not what remaining processes wait for.
func (t *teardown) syncAndContainStuck(ctx context.Context) error {
	if err := t.sync(ctx); err != nil {
		return err
	}
	t.containStuck(ctx)
	return nil
}

// containStuck counts the service as contained if all its remaining processes were killed, and do not exit. They
// never run again (I5, I7).
func (t *teardown) containStuck(ctx context.Context) {
	cgroup := t.record.Cgroups.Container
	if t.result.Contained || !t.cgroups.AllDying(cgroup) {
		return
	}
	hasExited := waitForFact(ctx, exitTimeout, func() (bool, error) {
		populated, err := t.cgroups.Populated(cgroup)
		return err == nil && !populated, err
	}) == nil
	if hasExited { // they were only slow, so this stop can vacate the volume
		t.contain(context.WithoutCancel(ctx), callTimeout)
		return
	}
	const dyingCounts = true
	if !t.host.contain(context.WithoutCancel(ctx), t.runDir, t.record, t.options.Reason, callTimeout, dyingCounts).Done {
		return
	}
	t.result.Contained = true
	t.hasStuckProcesses = true
	if links := t.record.Network.Links; len(links) > 0 {
		t.leaveBridge(links[0])
	}
}

// unmapUnlessStuck does not wait for a device that stuck processes keep in use.
func (t *teardown) unmapUnlessStuck(ctx context.Context) error {
	if t.hasStuckProcesses {
		return errStuck
	}
	return t.unmap(ctx)
}

// isStuck reports whether the process still exists, but never runs again.
func (p Process) isStuck() bool {
	alive, err := p.Alive()
	return err == nil && alive && p.isDying()
}
