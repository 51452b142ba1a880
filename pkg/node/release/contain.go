package release

import (
	"context"
	"fmt"
	"math"
	"time"
)

// containGrant contains every run of the record's grant, because the expired lease was the grant's. That includes
// a run that was started since the guard read the record (I5).
func (h *host) containGrant(ctx context.Context, runDir string, r Record, reason string) ContainResult {
	last := r
	last.Run = math.MaxInt
	return h.sparingLaterRuns(runDir, last).contain(ctx, runDir, r, reason, defaultContainTimeout, true)
}

// contain makes sure that no process of the record's run can run, and that its links are down. The
// order of its steps:
//
//  1. The tombstone. A paused starter may be outside of the cgroup, and must do nothing when it
//     continues.
//  2. The kill, which waits for nothing.
//  3. The links, so that the service is silent even if its processes take long to exit.
//
// With dyingCounts, processes count as contained that were killed and can't exit because their disk does not
// respond. They never run again (I5). A caller that unmounts the volume next needs them gone.
func (h *host) contain(ctx context.Context, runDir string, r Record, reason string, limit time.Duration, dyingCounts bool) ContainResult {
	started := time.Now()
	h = h.sparingLaterRuns(runDir, r)
	ctx, cancel := context.WithTimeout(ctx, limit) // for all steps together
	defer cancel()
	var c ContainResult
	note := func(err error) bool {
		if err != nil {
			c.Reasons = append(c.Reasons, err.Error())
		}
		return err == nil
	}
	note(WriteTombstone(runDir, r.Service, r.Epoch, r.Run, reason))
	_ = h.killCgroup(r.Cgroups.Container) // I5: before anything that may wait. Its result is checked below
	r = h.withCurrentInit(runDir, r)
	_ = r.Init.Signal(sigKill)
	for _, link := range r.Network.Links {
		_ = h.setLinkDown(link)
	}
	empty := note(h.emptyCgroup(ctx, r.Cgroups.Container, limit))
	if empty && h.cgroups.IsFrozen(r.Cgroups.Container) {
		_ = h.setFrozen(r, false) // systemd may give the same cgroup to the next run
	}
	exited := note(killInit(ctx, r))
	if !empty {
		c.Reasons = append(c.Reasons, h.cgroups.Survivors(r.Cgroups.Container)...)
		empty = dyingCounts && h.cgroups.AllDying(r.Cgroups.Container)
		if empty && !exited {
			// I5: an init that hangs in the kernel counts as exited only if neither it nor any process
			// of its PID namespace can run again.
			exited = r.Init.killNamespace() && r.Init.isDying()
		}
	}
	silent := true
	for _, link := range r.Network.Links {
		silent = note(h.waitLinkDown(ctx, link, limit)) && silent
	}
	c.Done = empty && exited && silent
	if c.Done {
		note(Mark(runDir, r.Service, r.Epoch, r.Run, MarkContained, reason))
	}
	c.Took = time.Since(started)
	return c
}

// emptyCgroup kills the cgroup again and again until it is empty. It tries at least once, even if ctx is done.
func (h *host) emptyCgroup(ctx context.Context, path string, limit time.Duration) error {
	var killed time.Time
	var killErr error
	err := waitForFact(ctx, limit, func() (bool, error) {
		populated, err := h.cgroups.Populated(path)
		if err == nil && !populated {
			return true, nil
		}
		if killed.IsZero() || time.Since(killed) >= killInterval {
			killErr = h.killCgroup(path)
			killed = time.Now()
			if populated, again := h.cgroups.Populated(path); again == nil && !populated {
				return true, nil
			}
		}
		if err == nil {
			err = killErr
		}
		return false, err
	})
	if err != nil {
		return fmt.Errorf("empty cgroup %s: %w", path, err)
	}
	return nil
}

// killInit kills the container's init and waits until it has exited. LXC may have put it outside of
// the cgroup. All processes of a PID namespace end with its init.
func killInit(ctx context.Context, r Record) error {
	if err := r.Init.Signal(sigKill); err != nil {
		return fmt.Errorf("kill init: %w", err)
	}
	if err := r.Init.Wait(ctx); err != nil {
		return fmt.Errorf("kill init: %w", err)
	}
	return nil
}

// callTimeout is thousands of times what the kernel needs to kill a cgroup or to set a link down.
// The kernel has one lock for all cgroups and one for all links. A process that waits for its disk,
// or a network card's driver, may hold them for seconds.
const callTimeout = 200 * time.Millisecond

func (h *host) killCgroup(path string) error {
	return h.calls.doOnce("kill "+path, callTimeout, func() error { return h.cgroups.Kill(path) })
}

// setLinkDown sets a link down. A link that does not exist is down: it is removed with its
// container. The key of the call has the link's index, which no later link has.
func (h *host) setLinkDown(link string) error {
	index, err := h.links.Find(link)
	if err != nil || index == 0 {
		return err
	}
	if up := linkUpCall(link, index); h.calls.isRunning(up) { // I5: it could take effect after this call
		return fmt.Errorf("%s: %w", up, errStillRunning)
	}
	return h.calls.doOnce(fmt.Sprintf("set link %s (%d) down", link, index), callTimeout, func() error { return h.links.Down(index) })
}

// waitLinkDown waits until a link is down or does not exist.
func (h *host) waitLinkDown(ctx context.Context, link string, limit time.Duration) error {
	return waitForFact(ctx, limit, func() (bool, error) {
		err := h.setLinkDown(link)
		return err == nil, err
	})
}
