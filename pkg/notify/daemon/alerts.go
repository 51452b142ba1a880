package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file adds an event to the history when a problem has lasted, and when it is over. That concerns each status.Kind
// that is notified status.WhenLasting.

const (
	interval = 15 * time.Second
	// roundTimeout covers an election.
	roundTimeout = 10 * time.Second
	// A problem that returns within flapWindow must last twice as long each time, so that it does not fill the history.
	flapWindow   = 24 * time.Hour
	maxDoublings = 5
)

// raised contains a row for each alert that is open or has ended recently, by the ID of its card. The next leader continues with it.
var raised = table.Table[stored]{Name: "alerts"}

type stored struct {
	Kind     string
	Service  core.ServiceName `json:",omitempty"`
	Machine  core.NodeName    `json:",omitempty"`
	Severity core.Severity    `json:",omitempty"` // empty once it is over
	Count    int              // how often it was raised
}

// AlertRecorder watches the alerts while its node is the leader.
type AlertRecorder struct {
	Cluster  table.Cluster
	Leads    func() bool
	Facts    func(context.Context) api.Facts
	Features []status.Feature
	Log      *slog.Logger

	since map[changeKey]core.Time
}

// change is a difference between a finding and its row.
type change struct {
	changeKey
	after time.Duration // how long it must last
	row   stored
	event core.Event
}

type changeKey struct {
	card  string
	isEnd bool
}

// Run returns when ctx is cancelled.
func (r *AlertRecorder) Run(ctx context.Context) {
	for clock.Pause(ctx, interval) == nil {
		if err := r.round(ctx); err != nil && ctx.Err() == nil {
			r.Log.Warn("an alert was not added to the history", "err", err)
		}
	}
}

func (r *AlertRecorder) round(ctx context.Context) error {
	state, _ := r.Cluster.Watch()
	if !r.Leads() {
		r.since = nil
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, roundTimeout)
	defer cancel()
	commands, err := r.due(api.Snapshot{State: state, Facts: r.Facts(ctx)})
	for _, command := range commands {
		_, refusal := r.Cluster.Propose(ctx, command)
		err = errors.Join(err, refusal)
	}
	return err
}

// due returns the commands for the changes that have lasted long enough, and for the rows that have expired.
func (r *AlertRecorder) due(snapshot api.Snapshot) ([]core.SetRow, error) {
	state, now := &snapshot.State, snapshot.Facts.Now
	before := r.since
	r.since = map[changeKey]core.Time{}
	if !snapshot.Facts.Quorum || !snapshot.Facts.View.Settled {
		return nil, nil
	}
	var commands []core.SetRow
	for _, c := range changesOf(state, status.NewStatus(snapshot, r.Features)) {
		r.since[c.changeKey] = cmp.Or(before[c.changeKey], now)
		if now.Sub(r.since[c.changeKey]) < c.after {
			continue
		}
		command, err := c.command(state)
		if err != nil {
			return commands, err
		}
		commands = append(commands, command)
	}
	for card, row := range raised.All(state) {
		_, isReturning := r.since[changeKey{card: card}]
		if row.Value.Severity == "" && !isReturning && now.Sub(row.At) > flapWindow {
			commands = append(commands, raised.Remove(state, card))
		}
	}
	return commands, nil
}

// changesOf returns the problems that are new or more severe, and those that are over. A problem that another one
// explains is not notified, because that one is.
func changesOf(state *core.State, st status.Status) []change {
	rows := raised.All(state)
	isPresent := map[string]bool{}
	var changes []change
	for _, p := range st.Problems { // the most severe first
		if p.Kind.Notified != status.WhenLasting || p.Severity == core.SeverityInfo {
			continue
		}
		card := p.CardID()
		row := rows[card].Value
		isNews := !isPresent[card] && !row.Severity.AtLeast(p.Severity)
		if isNews && !p.IsExplained() && !st.IsUnknown(p.Kind) {
			changes = append(changes, beginning(row, p))
		}
		isPresent[card] = true
	}
	for _, card := range slices.Sorted(maps.Keys(rows)) {
		row := rows[card].Value
		kind := status.KindOf(card)
		isOpen := kind.Notified == status.WhenLasting && row.Severity != ""
		if isOpen && !isPresent[card] && st.CanTell(kind, cmp.Or(string(row.Service), string(row.Machine))) {
			changes = append(changes, end(kind, card, row))
		}
	}
	return changes
}

func beginning(last stored, p status.Problem) change {
	c := change{
		changeKey: changeKey{card: p.CardID()}, after: p.Kind.After,
		row:   stored{Kind: p.Kind.ID, Severity: p.Severity, Count: last.Count + 1},
		event: core.Event{Kind: core.EventAlert, Reason: p.StableText(), Facts: p.Kind.Raised(p.Severity, p.Steps...)},
	}
	if last.Severity == "" {
		c.after <<= min(last.Count, maxDoublings)
	}
	if subject := p.Subject; subject.Kind == status.SubjectService {
		c.row.Service = core.ServiceName(subject.Name)
	} else {
		c.row.Machine = core.NodeName(subject.Name)
	}
	return c
}

func end(kind *status.Kind, card string, row stored) change {
	e := core.Event{Kind: core.EventAlertOver, Reason: fmt.Sprintf("the problem %q is over", kind.Title), Facts: kind.Over(row.Severity)}
	row.Severity = ""
	return change{changeKey: changeKey{card: card, isEnd: true}, after: kind.After, row: row, event: e}
}

func (c change) command(state *core.State) (core.SetRow, error) {
	put, err := raised.Put(state, c.card, c.row)
	put.Service, put.Node = c.row.Service, c.row.Machine
	put.EventKind = c.event.Kind
	put.Reason = core.Truncate(c.event.Reason, core.MaxText/2)
	put.Facts = c.event.Facts
	return put, err
}
