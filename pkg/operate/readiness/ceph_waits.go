package readiness

import (
	"context"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/worker"
)

const (
	// minWaitsTimeout allows a second for Ceph, and half a second for the banners of a node's daemons.
	minWaitsTimeout = 1800 * time.Millisecond
	// apartWaitsTimeout applies if no node has an OSD. A late response is then more likely to come from a busy leader than
	// from the loss of a node, and a cut-off will probably succeed.
	apartWaitsTimeout = 6 * time.Second
	// waitsMargin is how long before a node counts as down the result should be known.
	waitsMargin = 200 * time.Millisecond
)

// WaitsTimeout returns how long Ceph may take to respond while a holder is silent. That includes the start of a helper
// process, which is slow on a busy node. The query may use the time between suspect and down. isApart means that no node has
// an OSD.
//
// Deprecated: See WaitsForNode.
func WaitsTimeout(timing core.Timing, isApart bool) time.Duration {
	timeout := max(minWaitsTimeout, timing.Down-timing.Suspect-waitsMargin)
	if isApart {
		return max(timeout, apartWaitsTimeout)
	}
	return timeout
}

// WaitsForNode reports whether Ceph does not respond within the timeout, or counts on daemons at the addresses that do not.
// Any other failure, such as a missing permission, says nothing about that.
//
// Deprecated: That Ceph waits for a node is no reason for a power-off. Use core.Gate.
func (c *Ceph) WaitsForNode(ctx context.Context, at []netip.Addr, timeout time.Duration) bool {
	conn := c.connect() // the other connections may be waiting for a lost daemon of another node
	defer conn.Close()
	bounded, cancel := clock.WithTimeout(ctx, timeout)
	defer cancel()
	// The helper must not give up first, because its failure would not count.
	answer, err := conn.Do(bounded, worker.Request{Limit: timeout + osdsTimeout, OSDs: &worker.OSDs{At: at, Probe: true}})
	if err != nil {
		return bounded.Err() != nil && ctx.Err() == nil
	}
	return answer.Up != nil && answer.Up.Hang
}

// WaitsFor is WaitsForNode with the shortest timeout.
//
// Deprecated: See WaitsForNode.
func (c *Ceph) WaitsFor(ctx context.Context, at []netip.Addr) bool {
	return c.WaitsForNode(ctx, at, minWaitsTimeout)
}
