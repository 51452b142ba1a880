package guard

import (
	"context"
	"os"
	"sync"
	"time"
)

// HostShuttingDown is the flag with which the guard of a standalone host announces that it is being stopped. All bits are
// taken, but such a host gets no acknowledgements, so it never accepts maintenance mode.
const HostShuttingDown = MaintenanceAccepted

// HostHasCrash is the flag with which the guard of a standalone host announces that a VM is down after a crash. Such a host has
// no daemon, so the bit is free.
const HostHasCrash = DaemonHealthy

// crashedMark is the file that `keepone-host watch-ceph` creates for HostHasCrash.
const crashedMark = "/run/keepone-crashed"

const (
	// announcements is how many heartbeats have HostShuttingDown, because a datagram may be lost.
	announcements = 3
	// announceTimeout limits the delay of the shutdown if the guard sends few heartbeats, or none.
	announceTimeout = 3 * time.Second
)

// RunOnHost is Run for a standalone host. When ctx is done, its last heartbeats announce the shutdown, so that the cluster
// gives the host time to reboot.
func (p *Process) RunOnHost(ctx context.Context) error {
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	var timeout sync.WaitGroup
	defer timeout.Wait()
	defer stop()
	timeout.Go(func() {
		select {
		case <-ctx.Done():
		case <-running.Done():
		}
		select {
		case <-time.After(announceTimeout):
			stop()
		case <-running.Done():
		}
	})
	p.guard.Links = &announcingLinks{Links: p.guard.Links, shutdown: ctx.Done(), announced: stop, crashedMark: crashedMark}
	return p.Run(running)
}

// announcingLinks adds HostShuttingDown to the heartbeats once shutdown is closed, and HostHasCrash while crashedMark exists.
type announcingLinks struct {
	Links
	shutdown  <-chan struct{}
	announced func() // called with the last announcement
	sent      int

	crashedMark string // on a tmpfs, so that no disk can delay a heartbeat
}

func (l *announcingLinks) SendHeartbeat(h Heartbeat) {
	if _, err := os.Lstat(l.crashedMark); err == nil {
		h.Flags |= HostHasCrash
	}
	select {
	case <-l.shutdown:
		h.Flags |= HostShuttingDown
		l.sent++
	default:
	}
	l.Links.SendHeartbeat(h)
	if l.sent == announcements {
		l.announced()
	}
}
