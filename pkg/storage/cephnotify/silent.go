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
)

// This file is for a node that is down without a proof, as after a pulled plug. It only does sooner what Ceph would do by
// itself, and Ceph still waits for the leases of the lost daemons. Daemons that respond are left alone, because the node may
// be silent only to keepone.

// notifySilent stops early if the node is heard again or proven off.
func (n Notifier) notifySilent(ctx context.Context, down core.OffNode) {
	ctx, cancel := clock.WithTimeout(ctx, window-n.Now().Sub(down.Since))
	defer cancel()
	log := n.Log.With("node", string(down.Name))
	if n.Machine.MonitorResponds(ctx, down.Addresses) || !n.stillDown(down) {
		return
	}
	if err := n.Machine.LeaveMonitors(down.Addresses); err != nil {
		log.Info("can't close the connections with the Ceph monitor of a silent node", "err", err)
	}
	if err := n.Machine.CallElection(ctx, down.Addresses); err != nil {
		log.Info("can't start an election of Ceph's monitors without a silent node", "err", err)
	}
	if !n.awaitSilentDown(ctx, down, log) {
		return
	}
	if err := n.Machine.LeaveOSDs(down.Addresses); err != nil {
		log.Info("can't close the connections with the OSDs of a silent node", "err", err)
	}
}

// awaitSilentDown returns true once no OSD of the node is up for Ceph. The leader marks them down at most once.
func (n Notifier) awaitSilentDown(ctx context.Context, down core.OffNode, log *slog.Logger) bool {
	osds := n.Connect()
	defer osds.Close()
	mayMark := true
	for pause := firstPause; ctx.Err() == nil && n.stillDown(down); pause = min(2*pause, lastPause) {
		up, err := osds.Up(ctx, down.Addresses)
		if err == nil && len(up) == 0 {
			return true
		}
		// Check the node again: the query may have taken long, and the OSDs of a node that is back must stay up.
		leaderMayMark := mayMark && n.Leads()
		if err == nil && leaderMayMark && n.stillDown(down) {
			mayMark = false
			marked, err := n.markSilentDown(ctx, osds, down)
			failure, _ := errors.AsType[*fault.Failure](err)
			switch {
			case len(marked) > 0:
				log.Info("marked the OSDs of a silent node down", "osds", marked)
				return true
			case failure != nil && failure.Code == fault.CodeNoCap:
				log.Warn("keepone's Ceph user is not permitted to mark OSDs down, "+
					"so Ceph needs about 30 s to notice a lost node: see keepone ceph setup", "err", err)
			case err != nil:
				log.Info("can't mark the OSDs of a silent node down", "err", err)
			}
		}
		_ = clock.Pause(ctx, pause)
	}
	return false
}

// markSilentDown marks the OSDs of a node down if the gate allows it, and returns them.
func (n Notifier) markSilentDown(ctx context.Context, osds OSDs, down core.OffNode) ([]string, error) {
	state, _ := n.Watch()
	verdict := core.Gate(&state, core.View{}, n.Now(), core.Intervention{Kind: core.MarkOSDsDown, Machine: down.Name})
	if !verdict.Allows() { // I10
		return nil, errors.New(verdict.Reason)
	}
	if outcome, err := n.Propose(ctx, state.RecordOSDMark(down.Name, n.Now())); outcome != core.Done {
		return nil, fmt.Errorf("record the mark: %s: %w", outcome, err)
	}
	return osds.MarkSilentDown(ctx, down.Addresses)
}

func (n Notifier) stillDown(down core.OffNode) bool {
	state, _ := n.Watch()
	return slices.ContainsFunc(state.DownNodes(), func(is core.OffNode) bool { return is.Name == down.Name && is.Since == down.Since })
}
