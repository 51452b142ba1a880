package cephnotify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// This file is for a node that is down without a proof, as after a pulled plug. It only does sooner what Ceph would do by
// itself, and Ceph still waits for the read leases of the lost OSDs. Daemons that respond are left alone, because the node may
// be silent only to keepone.

// silentLoss is one loss of a node without a proof.
type silentLoss struct {
	Notifier
	node core.OffNode
	// holder is nil unless the node has lost a service. Only then is the election short, because the front-end waits for it.
	holder *witness
	log    *slog.Logger
}

// notify stops early if the node is heard again or proven off.
func (l silentLoss) notify(ctx context.Context) {
	ctx, cancel := clock.WithTimeout(ctx, window-l.Now().Sub(l.node.Since))
	defer cancel()
	if l.monitorResponds(ctx) || !l.stillDown(l.node) {
		return
	}
	if err := l.Machine.LeaveMonitors(l.node.Addresses); err != nil {
		l.log.Info("can't close the connections with the Ceph monitor of a silent node", "err", err)
	}
	if l.holder != nil {
		// I6: its monitor may serve old maps for some seconds. The next holder waits for the map with its blocklist entries.
		defer clock.Go(ctx, func(ctx context.Context) { l.hurryMonitors(ctx, l.node, l.log) })()
	} else if err := l.Machine.CallElection(ctx, l.node.Addresses); err != nil {
		l.log.Info("can't start an election of Ceph's monitors without a silent node", "err", err)
	}
	if l.holder != nil && l.Placement.IsApart() {
		_ = clock.Pause(ctx, apartDelay)
	}
	if !l.awaitMark(ctx) {
		return
	}
	if err := l.Machine.LeaveOSDs(l.node.Addresses); err != nil {
		l.log.Info("can't close the connections with the OSDs of a silent node", "err", err)
	}
}

func (l silentLoss) monitorResponds(ctx context.Context) bool {
	if len(l.holder.silentDaemons(ctx)) > 0 {
		return false
	}
	return l.Machine.AnyResponds(ctx, ceph.MonitorEndpoints(l.node.Addresses))
}

// awaitMark returns true once no OSD of the node is up for Ceph. The leader marks them down at most once.
func (l silentLoss) awaitMark(ctx context.Context) bool {
	osds := l.Connect()
	defer osds.Close()
	mayMark := true
	for polls := newPolls(ctx); ctx.Err() == nil && l.stillDown(l.node); {
		up, err := osds.Up(ctx, l.node.Addresses)
		if err == nil && len(up) == 0 {
			return true
		}
		// Check the node again: the query may have taken long, and the OSDs of a node that is back must stay up.
		leaderMayMark := mayMark && l.Leads()
		if err == nil && leaderMayMark && l.stillDown(l.node) {
			mayMark = false
			marked, err := l.markDown(ctx, osds)
			failure, _ := errors.AsType[*fault.Failure](err)
			switch {
			case len(marked) > 0:
				l.log.Info("marked the OSDs of a silent node down", "osds", marked)
				return true
			case failure != nil && failure.Code == fault.CodeNoCap:
				l.log.Warn("keepone's Ceph user is not permitted to mark OSDs down, "+
					"so Ceph needs about 30 s to notice a lost node: see keepone ceph setup", "err", err)
			case err != nil:
				l.log.Info("can't mark the OSDs of a silent node down", "err", err)
			}
		}
		polls.pause(ctx, err == nil && l.holder != nil)
	}
	return false
}

// markDown marks the OSDs of the node down if the gate allows it, and returns them.
func (l silentLoss) markDown(ctx context.Context, osds OSDs) ([]string, error) {
	state, _ := l.Watch()
	verdict := core.Gate(&state, core.View{}, l.Now(), core.Intervention{Kind: core.MarkOSDsDown, Machine: l.node.Name})
	if !verdict.Allows() { // I10
		return nil, errors.New(verdict.Reason)
	}
	if outcome, err := l.Propose(ctx, state.RecordOSDMark(l.node.Name, l.Now())); outcome != core.Done {
		return nil, fmt.Errorf("record the mark: %s: %w", outcome, err)
	}
	return osds.MarkSilentDown(ctx, l.node.Addresses, l.holder.silentDaemons(ctx))
}

func (n Notifier) stillDown(down core.OffNode) bool {
	state, _ := n.Watch()
	return slices.ContainsFunc(state.DownNodes(), func(is core.OffNode) bool { return is.Name == down.Name && is.Since == down.Since })
}
