package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/status"
)

// releaseTimeout is how long the cluster may take to record the stop: a report from keeponed, one
// commit, and an election if the leader shuts down too.
const releaseTimeout = 10 * time.Second

// stopForShutdown stops every service on a node that shuts down, and waits until the cluster has
// recorded it. Otherwise the silent holder would count as lost and be fenced. Like every local stop
// it needs neither daemon nor quorum, and finishes within a timeout (I7).
func stopForShutdown(ctx context.Context, c *console.Console) error {
	node, damaged := c.NodeSettingsOrDefaults()
	began := time.Now()
	if err := c.Confirm(ctx, "Every service on this node will be stopped. None is started here before the next boot."); err != nil {
		return err
	}
	if err := release.AnnounceShutdown(node.RunDir); err != nil {
		c.Notice("keepone: %v; continuing", err)
	}
	var announced sync.WaitGroup
	announced.Go(func() { announceToCluster(ctx, c) })
	defer announced.Wait()
	records, err := release.List(node.RunDir)
	if err != nil {
		c.Notice("keepone: %v; stopping the others", err)
	}
	if len(records) == 0 && damaged != nil {
		return errors.Join(err, damaged)
	}
	if len(records) == 0 {
		c.Printf("Done: no service was started on this node since it booted.\n")
		waitForHolders(ctx, c, node.Name, began)
		return err
	}
	results := make([]release.Result, len(records))
	var wait sync.WaitGroup
	for i, r := range records {
		wait.Go(func() {
			results[i] = release.Stop(ctx, node.RunDir, r, release.Options{Reason: release.NodeShutsDown, ShutdownTimeout: r.ShutdownTimeout})
		})
	}
	wait.Wait()
	errs := []error{err}
	for i, r := range records {
		errs = append(errs, printStopResult(c, r.Service, results[i]))
	}
	waitUntilReleased(ctx, c, records)
	waitForHolders(ctx, c, node.Name, began)
	return errors.Join(errs...)
}

// announceToCluster tells the cluster that this node is shutting down. A failure is ignored: the node is then reported
// like one that has lost power.
func announceToCluster(ctx context.Context, c *console.Console) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	_ = c.Daemon.Call(ctx, api.MethodShutdown, struct{}{}, nil, &struct{}{})
}

// waitUntilReleased waits until the cluster has no grant for any of the records. After
// releaseTimeout it prints a warning and returns.
func waitUntilReleased(ctx context.Context, c *console.Console, records []release.Record) {
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	for {
		var snapshot api.Snapshot
		err := c.Daemon.Call(ctx, api.MethodSnapshot, struct{}{}, nil, &snapshot)
		if err == nil && !hasGrant(snapshot.State, records) {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
		if err == nil {
			err = errors.New("the cluster still lists this node as the holder")
		}
		if ctx.Err() != nil {
			c.Printf("The cluster may not have recorded the stop: %v. It may count this node as lost and fence it.\n", err)
			return
		}
	}
}

// hasGrant reports whether the cluster has a grant for one of the records.
func hasGrant(s core.State, records []release.Record) bool {
	for _, r := range records {
		if g := s.Services[r.Service].Grant; g != nil && g.BootID == r.BootID {
			return true
		}
	}
	return false
}

// How long a node waits for the others if several shut down at once.
const (
	// shutdownTimeout covers everything that keepone-shutdown.service does. It is below the unit's timeout.
	shutdownTimeout = 190 * time.Second
	// announceTimeout is how long the leader may need to learn that this node shuts down.
	announceTimeout = 3 * time.Second
	// lateShutdownTimeout is the wait for a holder that may also shut down: nodes on one UPS do so within seconds.
	lateShutdownTimeout = 15 * time.Second
	// noLeaderTimeout is the wait in a cluster without a leader, which can't record stops.
	noLeaderTimeout = 30 * time.Second
	// recentShutdown is how long a silent node still counts as shutting down.
	recentShutdown = time.Minute

	pollInterval = 200 * time.Millisecond
)

// pending is what a node waits for before it shuts down.
type pending struct {
	reason string // empty: nothing
	limit  time.Duration
}

// waitForHolders keeps this node up until no service runs on a node that shuts down with it, as
// after a power failure with a UPS. A holder needs the others: without a quorum its lease expires and
// the service is killed, and without Ceph's monitors and OSDs its data can't be written back. The
// reboot of one node alone waits for nothing.
func waitForHolders(ctx context.Context, c *console.Console, self core.NodeName, began time.Time) {
	ctx, cancel := context.WithDeadline(ctx, began.Add(shutdownTimeout))
	defer cancel()
	var last pending
	since := time.Now()
	hasWaited := false
	for {
		var snapshot api.Snapshot
		next := pending{}
		if err := c.Query(ctx, api.MethodSnapshot, struct{}{}, &snapshot); err == nil { // I7: keeponed may hang
			next = pendingHolders(snapshot, self, hasWaited)
		} else if hasWaited {
			next = pending{"keeponed does not respond", announceTimeout}
		}
		if next.reason != last.reason {
			last = next
			since = time.Now()
		}
		left := min(next.limit-time.Since(since), shutdownTimeout-time.Since(began))
		if next.reason == "" || left <= 0 || ctx.Err() != nil {
			return
		}
		if next.limit > announceTimeout && time.Since(since) < pollInterval {
			hasWaited = true
			c.Printf("Waiting for at most %s: %s.\n", left.Round(time.Second), next.reason)
		}
		select {
		case <-ctx.Done():
		case <-time.After(pollInterval):
		}
	}
}

// pendingHolders returns what a node that shuts down waits for. hasWaited is true if it has
// already waited for other nodes.
func pendingHolders(s api.Snapshot, self core.NodeName, hasWaited bool) pending {
	hasLeaderView := !s.Facts.FromFollower && s.Facts.Quorum && s.Facts.View.Settled
	if hasWaited && !hasLeaderView {
		return pending{"no leader knows which nodes have stopped their services", noLeaderTimeout}
	}
	// This comes before the wait for the leader. If the leader has shut down first, its successors can need longer
	// than announceTimeout to collect the reports.
	if wait := pendingServices(s, self); wait.reason != "" {
		return wait
	}
	if !isShuttingDown(s, self) || !s.Facts.View.Settled {
		// Two nodes that begin at the same time must not both miss the other.
		return pending{"the leader does not know yet that this node is shutting down", announceTimeout}
	}
	return pending{}
}

// isShuttingDown reports whether a node is shutting down, or has done so recently.
func isShuttingDown(s api.Snapshot, name core.NodeName) bool {
	seen := s.Facts.View.Nodes[name]
	switch {
	case seen.Silent >= recentShutdown:
		return false
	case s.Facts.Own[name].ShuttingDown:
		return true
	case seen.Report != nil:
		return false // an announcement remains after a cancelled shutdown, so a current report overrides it
	}
	// Reports are lost with the leader that received them. Announcements are replicated.
	return status.WasShutDown(&s.State, name, s.Facts.Now.Add(-seen.Silent))
}

// pendingServices returns the wait for the services on other nodes. There is none unless another node shuts down too.
func pendingServices(s api.Snapshot, self core.NodeName) pending {
	var others, stopping, running []string
	for _, name := range s.State.NodeNames() {
		if name != self && isShuttingDown(s, name) {
			others = append(others, string(name))
		}
	}
	if len(others) == 0 {
		return pending{}
	}
	for _, name := range s.State.ServiceNames() {
		g := s.State.Services[name].Grant
		switch {
		case g == nil || g.Node == self:
		case isShuttingDown(s, g.Node):
			stopping = append(stopping, fmt.Sprintf("%s on %s", name, g.Node))
		default:
			running = append(running, fmt.Sprintf("%s on %s", name, g.Node))
		}
	}
	wait := pending{}
	switch {
	case len(stopping) > 0:
		wait = pending{"other nodes are shutting down too, and have not stopped " + strings.Join(stopping, ", "), shutdownTimeout}
	case len(running) > 0:
		wait = pending{fmt.Sprintf("%s is shutting down too, and the node of %s may follow", strings.Join(others, ", "), strings.Join(running, ", ")), lateShutdownTimeout}
	}
	return wait
}
