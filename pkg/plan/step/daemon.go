package step

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
)

const (
	// PollInterval is the time between two polls of a step.
	PollInterval = time.Second
	// CallTimeout is for one request of a step. The next poll repeats the request.
	CallTimeout = 30 * time.Second
	// MaxReason is the size in bytes of a reason in a row.
	MaxReason = 400
)

// Daemon is keeponed on one node.
type Daemon struct {
	*requests.Server
	Boot    core.BootID
	Leads   func() bool
	View    func(core.State) core.View // of this node
	AskCeph func(context.Context, helper.Request) (helper.Response, error)
}

// While returns a loop that polls State while there is work, and otherwise waits for a change.
func (d *Daemon) While(work func(*core.State) bool, look func(context.Context, *core.State)) func(context.Context) {
	return func(ctx context.Context) {
		for ctx.Err() == nil {
			state, changed := d.Cluster.Watch()
			if !work(&state) {
				_, _ = clock.Wait(ctx, clock.Ever, changed)
				continue
			}
			look(ctx, &state)
			if d.Cluster.State().TablesVersion == state.TablesVersion { // otherwise the next step is due
				_ = clock.Pause(ctx, PollInterval)
			}
		}
	}
}

// Put commits a row unless it is unchanged. The commit is refused if the row has changed since state, and the step is
// then polled again.
func Put[T any](ctx context.Context, d *Daemon, state *core.State, t table.Table[T], value T, e core.Event) bool {
	command, err := t.Put(state, plan.Key, value)
	if err == nil && command.Value == state.Rows(t.Name)[plan.Key].Value && e.Reason == "" {
		return true
	}
	if e.Reason != "" {
		command.EventKind = e.Kind
		command.Reason = core.Truncate(e.Reason, core.MaxText/2)
		command.Node = e.Node
		command.Phases = e.Phases
		command.Facts = e.Facts
	}
	if err == nil {
		err = d.Commit(ctx, command)
	}
	if err != nil && ctx.Err() == nil {
		d.Log.Debug("a step was not committed", "table", string(t.Name), "err", err)
	}
	return err == nil
}

// Request makes the same request as an operator, and does not wait for the result. The request is refused if its plan has
// changed since state, because this node may have been stalled while another leader finished the plan.
func (d *Daemon) Request(ctx context.Context, state *core.State, by string, r api.Request) error {
	_, err := d.RequestWithAnswer(ctx, state, by, r)
	return err
}

// RequestWithAnswer is Request for a caller that needs the answer.
func (d *Daemon) RequestWithAnswer(ctx context.Context, state *core.State, by string, r api.Request) (api.Answer, error) {
	r.Basis = core.RowVersion{Table: plan.PowerTable.Name, Key: plan.Key}
	if history.PlanOf(by) == history.PlanRoll {
		r.Basis.Table = plan.RollTable.Name
	}
	r.Basis.Version = state.Rows(r.Basis.Table)[plan.Key].Version
	ctx, cancel := clock.WithTimeout(ctx, CallTimeout)
	defer cancel()
	r.NoWait = true
	answer, err := d.Do(ctx, requests.Caller{Name: by, Access: rpc.AccessChange}, r, func(any) error { return nil })
	if err == nil && (answer.State == core.RequestRefused || answer.State == core.RequestFailed) {
		err = errors.New(answer.Text)
	}
	return answer, err
}

// Call runs a method of another feature.
func Call[Out any](ctx context.Context, d *Daemon, method string, in any) (out Out, err error) {
	ctx, cancel := clock.WithTimeout(ctx, CallTimeout)
	defer cancel()
	body, err := json.Marshal(in)
	if err != nil {
		return out, fmt.Errorf("encode request: %w", err)
	}
	answer, err := d.Serve(ctx, requests.Caller{Name: "keepone", Access: rpc.AccessChange}, method, body, func(any) error { return nil })
	out, _ = answer.(Out)
	return out, err
}

// ExpectLoss mutes the loss of a node that is down on purpose, for a duration. A duration of 0 removes the mute. A mute
// that an operator has set is left unchanged.
func (d *Daemon) ExpectLoss(ctx context.Context, node core.NodeName, lasts time.Duration) {
	const by = "keepone"
	for _, id := range []string{status.CardID(status.KindLost, node), status.CardID(status.KindDrained, node)} {
		_ = d.CommitChange(ctx, func(state *core.State) (core.Command, error) { // without it there is one more message
			row, has := status.MuteTable.Get(state, id)
			switch _, holds := status.Mutes(state, d.Cluster.Now())[id]; {
			case holds && row.Value.By != by, !has && lasts == 0, holds && lasts > 0:
				return nil, nil
			case lasts == 0:
				return status.MuteTable.Remove(state, id), nil
			}
			return status.MuteTable.Put(state, id, status.StoredMute{For: lasts, By: by})
		})
	}
}

// Reason returns the text of an error, cut to MaxReason, or "" for nil.
func Reason(err error) string {
	if err == nil {
		return ""
	}
	return core.Truncate(err.Error(), MaxReason)
}

// IsOnline reports whether a node's daemon is working, in the boot that State records.
func IsOnline(state *core.State, view core.View, name core.NodeName) bool {
	node := state.Nodes[name]
	return node.State == core.NodeOnline && view.CanVote(name) && view.Nodes[name].BootID == node.BootID
}

// Actor returns the name of a caller for the history.
func (d *Daemon) Actor(c requests.Caller) string { return c.Name + " on " + string(d.Node) }
