package daemon

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
)

const (
	// modeRetry is the time between two attempts to set maintenance-mode. Pacemaker may be electing
	// its DC.
	modeRetry = 3 * time.Second
	// memberTimeout applies to one attempt through another member: Settle, then a change of the CIB.
	memberTimeout = 45 * time.Second
)

// MethodMaintenance is the method of the node protocol by which the leader sets maintenance-mode
// through another member.
const MethodMaintenance = "hands"

// SetMode is the request of MethodMaintenance.
type SetMode struct {
	On bool
}

// Mode controls Pacemaker's maintenance-mode through this node's Pacemaker.
type Mode interface {
	// Settle waits until Pacemaker has probed every resource.
	Settle(context.Context) error
	// Set returns crm.ErrNotRunning if Pacemaker does not run on this node.
	Set(ctx context.Context, on bool) error
}

// Maintenance sets Pacemaker's maintenance-mode whenever keepone's maintenance mode is enabled or disabled. State
// records the pending change, so that the next leader can complete it.
type Maintenance struct {
	Self    core.NodeName
	Replica Replica
	Mode    Mode
	Member  func(ctx context.Context, name core.NodeName, ask SetMode) error // sends MethodMaintenance
	Commit  func(context.Context, core.Command) error
	Log     *slog.Logger

	free chan struct{} // capacity 1; available unless an earlier Lead still waits for Pacemaker
}

// Lead runs while this node is the leader. It first waits for a call from an earlier term that Pacemaker has not
// completed.
func (m *Maintenance) Lead(ctx context.Context) {
	if _, _, err := clock.Receive(ctx, m.free); err != nil {
		return
	}
	defer func() { m.free <- struct{}{} }()
	m.follow(ctx)
}

// NewMaintenance returns m, ready for use.
func NewMaintenance(m Maintenance) *Maintenance {
	m.free = make(chan struct{}, 1)
	m.free <- struct{}{}
	return &m
}

func (m *Maintenance) follow(ctx context.Context) {
	set := false // maintenance-mode was set by this leadership
	for ctx.Err() == nil {
		state, changed := m.Replica.Watch()
		now := state.Maintenance
		if now.ManagerSuspended && !now.On {
			m.settle(ctx)
			if m.Replica.State().Maintenance.On { // the next maintenance has begun
				continue
			}
		}
		again := clock.Ever
		isApplied := now.On && set
		if now.ManagerSuspended && !isApplied {
			err := m.set(ctx, now.On)
			set = err == nil && now.On
			if err == nil && !now.On {
				err = m.Commit(ctx, core.EndMaintenance{ManagerResumed: true})
			}
			if err != nil && ctx.Err() == nil {
				m.Log.Warn("Pacemaker's maintenance-mode can't be changed; retrying", "on", now.On, "err", err)
				again = modeRetry
			}
		}
		_, _ = clock.Wait(ctx, again, changed)
	}
}

// settle waits until Pacemaker knows what runs. A resource that it has not found when
// maintenance-mode ends counts as stopped, and Pacemaker stops what depends on it.
func (m *Maintenance) settle(ctx context.Context) {
	if err := m.Mode.Settle(ctx); err != nil && ctx.Err() == nil {
		m.Log.Info("Pacemaker may not have found every running resource", "err", err)
	}
}

// set sets maintenance-mode through this node's Pacemaker. If that does not run, it tries the other
// members: an operator may have stopped Pacemaker on this node only.
func (m *Maintenance) set(ctx context.Context, on bool) error {
	err := m.Mode.Set(ctx, on)
	if !errors.Is(err, crm.ErrNotRunning) {
		return err
	}
	for _, name := range online(m.Replica.State(), m.Self) {
		bounded, cancel := clock.WithTimeout(ctx, memberTimeout)
		failed := m.Member(bounded, name, SetMode{On: on})
		cancel()
		if failed == nil {
			return nil
		}
		err = errors.Join(err, failed)
	}
	return err
}

// Serve sets maintenance-mode for the leader, whose own Pacemaker does not run.
func (m *Maintenance) Serve(ctx context.Context, from core.NodeName, ask SetMode) error {
	if from != m.Replica.Leader() {
		return rpc.Refuse("%s is not the leader", from)
	}
	if !ask.On {
		m.settle(ctx)
		if m.Replica.State().Maintenance.On {
			return rpc.Refuse("maintenance mode has been turned on again")
		}
	}
	return m.Mode.Set(ctx, ask.On)
}
