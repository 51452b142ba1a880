// Package cephnotify tells Ceph that a node is lost. Where Ceph's monitors and
// OSDs run on the same nodes, Ceph otherwise finds out by its own timeouts, and responds to no client for
// half a minute.
//
// Each node closes its connections with the lost node's daemons, so that no client waits for them.
// Each node with a monitor has the monitors elect a leader. The leader of this cluster marks the OSDs
// of the lost node down and dead.
//
// That needs a proof that the whole node is off, because Ceph then serves data without waiting for the lost
// OSDs. If such an OSD still ran, its clients might read old data for some seconds. silent.go has the steps
// that need no proof.
package cephnotify

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/worker"
)

const (
	// window is how long after the proof it is worth telling Ceph. By then it knows by itself, and the node
	// may be back with its OSDs.
	window = 30 * time.Second
	// firstPause is between the first two requests about the lost OSDs. It doubles up to lastPause: each
	// node sends them, and Ceph may need half a minute.
	firstPause = 200 * time.Millisecond
	lastPause  = 2 * time.Second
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
}

// OSDs is a new connection with Ceph.
type OSDs interface {
	// Up returns the OSDs at the addresses that are up for Ceph, and marks them down and dead if
	// markDown is set.
	Up(ctx context.Context, at []netip.Addr, markDown bool) ([]string, error)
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
	machine, handlesSilence := n.Machine.(SilentMachine)
	var group clock.Group
	defer group.Wait()
	for ctx.Err() == nil {
		state, changed := n.Watch()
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
			if handlesSilence && isRecent && !state.Maintenance.On {
				group.Go(ctx, func(ctx context.Context) { n.notifySilent(ctx, machine, n.withAllAddresses(&state, down)) })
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
	defer clock.Go(ctx, func(ctx context.Context) {
		if err := n.Machine.ReplaceQuorum(ctx, off.Addresses); err != nil {
			log.Info("can't start an election of Ceph's monitors without a node that is off: they start one after their own timeouts", "err", err)
		}
	})()
	if !n.awaitDown(ctx, off, log) {
		return
	}
	// Clients ask for the new map of the OSDs when a connection is closed. Earlier there was none.
	if err := n.Machine.LeaveOSDs(off.Addresses); err != nil {
		log.Info("can't close the connections with the OSDs of a node that is off: their clients need up to 15 s to use others", "err", err)
	}
}

// awaitDown returns true once no OSD of the lost node is up for Ceph. On the leader it marks them down.
// The leadership may move here meanwhile.
func (n Notifier) awaitDown(ctx context.Context, off core.OffNode, log *slog.Logger) bool {
	osds := n.Connect()
	defer osds.Close()
	pause := firstPause
	for allowed := true; ctx.Err() == nil && n.stillOff(off); pause = min(2*pause, lastPause) {
		marks := allowed && n.Leads()
		up, err := osds.Up(ctx, off.Addresses, marks)
		failure, _ := errors.AsType[*worker.Failure](err)
		switch {
		case err == nil && len(up) == 0:
			return true
		case err == nil && marks:
			log.Info("told Ceph that a node is off", "osds", up)
			return true
		case failure != nil && failure.Code == worker.CodeNoCap && marks:
			allowed = false
			log.Warn("keepone's Ceph user is not permitted to mark OSDs down: "+
				"Ceph needs about 30 s to notice that the node is off; see keepone ceph setup", "err", err)
		case err != nil:
			log.Debug("query Ceph for the OSDs of a node that is off: trying again", "err", err)
		}
		_ = clock.Pause(ctx, pause)
	}
	return false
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
