// Package cephnotify tells Ceph that a node is lost. Where Ceph's monitors and
// OSDs run on the same nodes, Ceph otherwise finds out by its own timeouts, and responds to no client for
// half a minute.
//
// Each node closes its connections with the lost node's daemons, so that no client waits for them.
// Each node with a monitor has the monitors elect a leader, and commit without delay for some seconds. The
// leader of this cluster marks the OSDs of the lost node down and dead, and blocklists its storage clients.
//
// That needs a proof that the whole node is off, because Ceph then serves data without waiting for the lost
// OSDs. If such an OSD still ran, its clients might read old data for some seconds. silent.go has the steps
// that need no proof. rejoin.go and refresh.go bring back OSDs that run, but do not know that Ceph has marked them down.
package cephnotify

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	// window is how long after the proof it is worth telling Ceph. By then it knows by itself, and the node
	// may be back with its OSDs.
	window = 30 * time.Second
	// firstPause is between the first two requests about the lost OSDs. It doubles up to lastPause: each
	// node sends them, and Ceph may need half a minute.
	firstPause = 200 * time.Millisecond
	lastPause  = 2 * time.Second
	// For quickPollsFor after a proof the pause is quickPause, because Ceph then needs only some tenths of a second.
	quickPause    = 50 * time.Millisecond
	quickPollsFor = time.Second
	// shortCommitsFor is how long the monitors commit without delay after a proof. It covers the peering of the OSDs, and
	// the locks that the lost node's VMs take when they start elsewhere.
	shortCommitsFor = 20 * time.Second
)

// Machine contains the operations that work without a quorum of Ceph's monitors.
type Machine interface {
	// LeaveMonitors closes this node's connections with Ceph's monitors at the addresses.
	LeaveMonitors(off []netip.Addr) error
	// LeaveOSDs closes this node's connections with OSDs at the addresses.
	LeaveOSDs(off []netip.Addr) error
	// ReplaceQuorum has the monitors elect a leader if one at the addresses is in their quorum. It
	// does nothing on a node without a monitor.
	ReplaceQuorum(ctx context.Context, off []netip.Addr) error
	// ShortenCommits makes the monitors on this node commit each change of their maps at once, until restore is called.
	// It returns restore also with an error.
	ShortenCommits(ctx context.Context) (restore func() error, err error)
	// AnyResponds reports whether a daemon of Ceph responds at one of the endpoints.
	AnyResponds(ctx context.Context, at []netip.AddrPort) bool
	// CallElection is ReplaceQuorum with the monitors' own timeout, which outlasts the lease of a monitor that still runs.
	CallElection(ctx context.Context, at []netip.Addr) error
	// RejoinQuorum has this node's monitors start an election after they were cut off.
	RejoinQuorum(ctx context.Context) error
	// HasOSDs reports whether an OSD runs on this node.
	HasOSDs() bool
	// FetchMaps makes each OSD on this node fetch the newest map from the monitors. An OSD that is down in that map rejoins.
	FetchMaps(ctx context.Context) error
}

// OSDs is a new connection with Ceph.
type OSDs interface {
	// Up returns the OSDs at the addresses that are up for Ceph.
	Up(ctx context.Context, at []netip.Addr) ([]string, error)
	// Endpoints returns where those OSDs listen.
	Endpoints(ctx context.Context, at []netip.Addr) ([]netip.AddrPort, error)
	// MarkDead is like Up, and marks those OSDs down and dead. If it marks one, it also adds the clients to the blocklist,
	// in the same change of Ceph's map.
	MarkDead(ctx context.Context, at []netip.Addr, clients []string) ([]string, error)
	// MarkSilentDown marks the OSDs at the addresses down, but not dead, unless one of them responds. It returns those that
	// it has marked. It does not check the endpoints that are known to be silent.
	MarkSilentDown(ctx context.Context, at []netip.Addr, silent []netip.AddrPort) ([]string, error)
	Close()
}

// Notifier tells Ceph about each node that is down or proven off.
type Notifier struct {
	Watch   func() (core.State, <-chan struct{})
	Now     func() core.Time
	Leads   func() bool
	Machine Machine
	Connect func() OSDs
	Log     *slog.Logger
	// MoreAddresses returns the addresses of a node in Ceph's own network. It may be nil.
	MoreAddresses func(*core.State, core.NodeName) []netip.Addr
	// Placement is kept up to date by Run. If it is nil, Ceph is queried at once after each proof.
	Placement *Placement
	// Propose commits the record of a mark.
	Propose func(context.Context, core.Command) (core.Outcome, error)
	// LastStall returns when Ceph last left this node's check of a volume without a response. After that, the OSDs on
	// the node Self are told when Ceph has marked them down.
	LastStall func() time.Time
	Self      core.NodeName
}

// Run notifies Ceph of lost nodes until ctx is done. State must be up to date when it starts. It ignores nodes that are
// off by then, because an earlier daemon or the other nodes have reported them, and they may be booting.
func (n Notifier) Run(ctx context.Context) {
	notifiedOff := map[core.NodeName]core.BootID{}
	before, _ := n.Watch()
	for _, off := range before.OffNodes() {
		notifiedOff[off.Name] = off.BootID
	}
	notifiedDown := map[core.NodeName]core.Time{}
	for _, down := range before.DownNodes() {
		notifiedDown[down.Name] = down.Since
	}
	var group clock.Group
	defer group.Wait()
	if n.Placement != nil {
		group.Go(ctx, func(ctx context.Context) { n.Placement.survey(ctx, n) })
	}
	group.Go(ctx, n.refreshOSDs)
	group.Go(ctx, n.rejoinAfterMarks)
	holders := witnesses{}
	for ctx.Err() == nil {
		state, changed := n.Watch()
		holders.update(ctx, n, &group, &state)
		for _, off := range state.OffNodes() {
			if notifiedOff[off.Name] == off.BootID {
				continue
			}
			notifiedOff[off.Name] = off.BootID
			if n.Now().Sub(off.Since) < window {
				group.Go(ctx, func(ctx context.Context) { n.notifyOff(ctx, n.withAllAddresses(&state, off)) })
			}
		}
		for _, down := range state.DownNodes() {
			since, wasNotified := notifiedDown[down.Name]
			notifiedDown[down.Name] = down.Since
			isNew := !wasNotified || since != down.Since
			isRecent := isNew && n.Now().Sub(down.Since) < window
			if isRecent && !state.Maintenance.On {
				loss := silentLoss{Notifier: n, node: n.withAllAddresses(&state, down), holder: holders[down.Name], log: n.Log.With("node", string(down.Name))}
				group.Go(ctx, loss.notify)
			}
		}
		_, _ = clock.Wait(ctx, clock.Ever, changed)
	}
}

func (n Notifier) withAllAddresses(state *core.State, node core.OffNode) core.OffNode {
	if n.MoreAddresses != nil {
		node.Addresses = slices.Concat(node.Addresses, n.MoreAddresses(state, node.Name))
	}
	return node
}

func (n Notifier) notifyOff(ctx context.Context, off core.OffNode) {
	ctx, cancel := clock.WithTimeout(ctx, window-n.Now().Sub(off.Since))
	defer cancel()
	log := n.Log.With("node", string(off.Name))
	if err := n.Machine.LeaveMonitors(off.Addresses); err != nil {
		log.Info("can't close the connections with the Ceph monitor of a node that is off: they time out after 30 s", "err", err)
	}
	defer clock.Go(ctx, func(ctx context.Context) { n.hurryMonitors(ctx, off, log) })()
	if n.Placement.IsApart() {
		_ = clock.Pause(ctx, apartDelay)
	}
	if !n.awaitDown(ctx, off, log) {
		return
	}
	// Clients ask for the new map of the OSDs when a connection is closed. Earlier there was none.
	if err := n.Machine.LeaveOSDs(off.Addresses); err != nil {
		log.Info("can't close the connections with the OSDs of a node that is off: their clients need up to 15 s to use others", "err", err)
	}
}

// hurryMonitors starts an election without the lost node's monitor, and shortens the monitors' commits for some seconds.
func (n Notifier) hurryMonitors(ctx context.Context, off core.OffNode, log *slog.Logger) {
	restore, err := n.Machine.ShortenCommits(ctx)
	if err != nil {
		log.Info("can't shorten the commits of Ceph's monitor: each change of its maps takes up to a second", "err", err)
	}
	defer func() {
		if err := restore(); err != nil {
			log.Warn("can't restore the settings of Ceph's monitor: trying again later", "err", err)
		}
	}()
	if err := n.Machine.ReplaceQuorum(ctx, off.Addresses); err != nil {
		log.Info("can't speed up the election of Ceph's monitors without a lost node: they use their own timeouts", "err", err)
	}
	_ = clock.Pause(ctx, shortCommitsFor)
}

// awaitDown returns true once no OSD of the lost node is up for Ceph. On the leader it marks them down.
// The leadership may move here meanwhile.
func (n Notifier) awaitDown(ctx context.Context, off core.OffNode, log *slog.Logger) bool {
	osds := n.Connect()
	defer osds.Close()
	polls := newPolls(ctx)
	allowed := true
	for ctx.Err() == nil && n.stillOff(off) {
		up, err := osds.Up(ctx, off.Addresses)
		// Check the node again, because the query has waited for the monitors' election. An OSD that is down already is
		// marked too: without a proof it was not marked dead.
		marks := err == nil && allowed && n.Leads() && n.stillOff(off)
		if marks {
			up, err = n.markDead(ctx, osds, off)
		}
		failure, _ := errors.AsType[*fault.Failure](err)
		switch {
		case err == nil && len(up) == 0:
			return true
		case err == nil && marks:
			log.Info("told Ceph that a node is off", "osds", up)
			return true
		case failure != nil && failure.Code == fault.CodeNoCap && marks:
			allowed = false
			log.Warn("keepone's Ceph user is not permitted to mark OSDs down: "+
				"Ceph needs about 30 s to notice that the node is off; see keepone ceph setup", "err", err)
		case err != nil:
			log.Debug("query Ceph for the OSDs of a node that is off: trying again", "err", err)
		}
		polls.pause(ctx, err == nil)
	}
	return false
}

// polls paces the queries for the OSDs of a lost node.
type polls struct {
	began time.Time
	next  time.Duration
}

func newPolls(ctx context.Context) *polls { return &polls{began: clock.Now(ctx), next: firstPause} }

// pause waits until the next query is due. isImminent means that Ceph responds, and is being hurried.
func (p *polls) pause(ctx context.Context, isImminent bool) {
	if isImminent && clock.Since(ctx, p.began) < quickPollsFor {
		_ = clock.Pause(ctx, quickPause)
		return
	}
	_ = clock.Pause(ctx, p.next)
	p.next = min(2*p.next, lastPause)
}

// markDead marks the node's OSDs down and dead, and blocklists the clients that the next holders would blocklist a moment later.
func (n Notifier) markDead(ctx context.Context, osds OSDs, off core.OffNode) ([]string, error) {
	state, _ := n.Watch()
	return osds.MarkDead(ctx, off.Addresses, lostClients(&state, off.BootID))
}

// lostClients returns the Ceph clients of the grants that a boot has lost.
//
// I8: a client whose grant continues is left alone. The fencing policy may not trust the BMC, and the service may still run.
func lostClients(state *core.State, boot core.BootID) []string {
	var all []string
	for _, spec := range state.Spec.Services {
		for _, client := range state.Services[spec.Name].LostClients {
			if client.BootID == boot && spec.Volume.LUN == "" {
				all = append(all, client.Addresses...)
			}
		}
	}
	return all
}

// stillOff reports whether the node has not booted since the proof.
func (n Notifier) stillOff(off core.OffNode) bool {
	state, _ := n.Watch()
	for _, is := range state.OffNodes() {
		if is.Name == off.Name && is.BootID == off.BootID {
			return true
		}
	}
	return false
}
