// Package hooks keeps OpenNebula from losing hooks while it starts and stops. It runs in the front-end's container.
//
// oned passes each event to its hook driver, which publishes it with ZeroMQ. ZeroMQ drops an event that nobody has subscribed to.
// The hook server, opennebula-hem, starts after oned, and subscribes when it has read the hooks through the API. So the events of
// the first seconds have to wait in the driver's input.
package hooks

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/procs"
)

// Limits contains how long events are held. OneFlow and Sunstone get theirs from the same driver.
type Limits struct {
	Start     time.Duration // until the hook server's process exists. A site may have disabled it
	Subscribe time.Duration // until it has subscribed. It must be below the time that a driver gets to load
}

// DefaultLimits are those in a container.
var DefaultLimits = Limits{Start: 15 * time.Second, Subscribe: 45 * time.Second}

const (
	pollInterval = 50 * time.Millisecond
	// maxHandshake is more than a client of ZeroMQ sends before its first message, and less than that with the four subscriptions
	// that the hook server always makes.
	maxHandshake = 128
)

// Hold waits for the hook server.
type Hold struct {
	Driver int        // the hook driver's process
	Input  *os.File   // what oned writes to the driver. Nothing is read from it
	Server func() int // returns the hook server's process, or 0
	Limits Limits
}

// Await returns when the driver may read its input: when the hook server has subscribed, when oned stops, or after a limit.
func (h Hold) Await(ctx context.Context) error {
	began := time.Now()
	var before uint64
	for !h.isClosed() {
		server := h.Server()
		waited := time.Since(began)
		if waited > h.Limits.Subscribe || (server == 0 && waited > h.Limits.Start) {
			return fmt.Errorf("opennebula-hem has not subscribed within %v", waited.Round(time.Second))
		}
		// The subscriptions are complete if no more have arrived, and neither process is in the middle of its work.
		received := receivedFrom(server, h.Driver)
		hasSubscribed := received > maxHandshake && received == before
		if hasSubscribed && isIdle(server) && isIdle(h.Driver) {
			return nil
		}
		before = received
		if err := clock.Pause(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

// isClosed reports whether oned has closed the driver's input.
func (h Hold) isClosed() bool {
	input := []unix.PollFd{{Fd: int32(h.Input.Fd())}} //nolint:gosec // a descriptor is small
	ready, _ := unix.Poll(input, 0)
	return ready > 0
}

// receivedFrom returns the most bytes that a process has read from one TCP connection with a client, or 0 if that is not known.
func receivedFrom(client, pid int) uint64 {
	ofClient, own := procs.Descriptors(client), procs.Descriptors(pid)
	if len(ofClient) == 0 || len(own) == 0 {
		return 0
	}
	all, _ := netlink.SocketDiagTCPInfo(unix.AF_INET) // the driver does not enable IPv6
	clientPorts := map[uint16]bool{}
	for _, s := range all {
		if slices.Contains(ofClient, socketName(s)) {
			clientPorts[s.InetDiagMsg.ID.SourcePort] = true
		}
	}
	var most uint64
	for _, s := range all {
		isFromClient := slices.Contains(own, socketName(s)) && clientPorts[s.InetDiagMsg.ID.DestinationPort]
		if isFromClient && s.TCPInfo != nil && s.InetDiagMsg.RQueue == 0 {
			most = max(most, s.TCPInfo.Bytes_received)
		}
	}
	return most
}

func socketName(s *netlink.InetDiagTCPInfoResp) string {
	return fmt.Sprintf("socket:[%d]", s.InetDiagMsg.INode)
}

// isIdle reports whether each thread of a process waits for an event.
func isIdle(pid int) bool {
	return !slices.ContainsFunc(procs.Threads(pid), func(thread procs.Process) bool { return thread.State != "S" })
}

// AwaitRunning returns when the hook server has handled its events, and none of its hooks runs any more.
func AwaitRunning(ctx context.Context, server int) error {
	for {
		table := procs.Read()
		if !table.Runs(server) || (len(table.ChildrenOf(server)) == 0 && isIdle(server)) {
			return nil
		}
		if err := clock.Pause(ctx, pollInterval); err != nil {
			return fmt.Errorf("wait for hooks that still run: %w", err)
		}
	}
}
