// Package table lets a feature keep data in the replicated State, with a Go type of its own. The
// values are stored as JSON in the tables of core. docs/dev/formats.md has the steps for a new feature,
// and the limits.
package table

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Table is a table whose values have the type T.
type Table[T any] struct {
	Name   core.TableName
	Secret bool // its rows stay in keeponed: no caller gets them with the State
}

// Row is a row with its value decoded. A row that the cluster document has created has the zero value.
type Row[T any] struct {
	Value  T
	At     core.Time    // when the value was committed
	Wall   time.Time    // wall clock of the leader at that time
	Cursor *core.Cursor // must not be changed
}

// Get returns one row. It returns false if there is none, or if its value is not a T.
func (t Table[T]) Get(s *core.State, key string) (Row[T], bool) {
	stored, has := s.Rows(t.Name)[key]
	if !has {
		return Row[T]{}, false
	}
	return decode[T](stored)
}

// All returns the rows by their keys, without those whose value is not a T.
func (t Table[T]) All(s *core.State) map[string]Row[T] {
	rows := map[string]Row[T]{}
	for key, stored := range s.Rows(t.Name) {
		if row, ok := decode[T](stored); ok {
			rows[key] = row
		}
	}
	return rows
}

func decode[T any](stored core.Row) (Row[T], bool) {
	row := Row[T]{At: stored.At, Wall: stored.Wall, Cursor: stored.Cursor}
	if stored.Value != "" && json.Unmarshal([]byte(stored.Value), &row.Value) != nil {
		return Row[T]{}, false
	}
	return row, true
}

// Put returns the command that stores a value, unless the row has changed since s. The row keeps its
// service and its cursor. The caller may set those in the command, and an event.
func (t Table[T]) Put(s *core.State, key string, value T) (core.SetRow, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return core.SetRow{}, fmt.Errorf("encode row %q of table %s: %w", key, t.Name, err)
	}
	old := s.Rows(t.Name)[key]
	return core.SetRow{
		Table: t.Name, Key: key, Expect: old.Version,
		Value: string(text), Secret: t.Secret, Service: old.Service, Cursor: old.Cursor,
	}, nil
}

// Remove returns the command that removes a row, unless it has changed since s.
func (t Table[T]) Remove(s *core.State, key string) core.SetRow {
	old := s.Rows(t.Name)[key]
	return core.SetRow{Table: t.Name, Key: key, Expect: old.Version, Remove: true, Service: old.Service}
}

// Cluster is the replicated State, and the way to change it.
type Cluster interface {
	Watch() (core.State, <-chan struct{}) // the channel is closed when there is a newer State
	// Propose commits a command. If another command came first, the error wraps core.ErrStale.
	Propose(context.Context, core.Command) (core.Outcome, error)
}

// Change returns the command that makes a change to s, or why it is refused. It returns no command if
// nothing has to change. It may be called several times, each time with the newest State.
type Change func(s *core.State) (core.Command, error)

const (
	maxAttempts = 8
	// catchUpTimeout races the leader's message with the entry that made a command stale.
	catchUpTimeout = time.Second
)

// Commit makes a change. If another command came first, it makes the change again to the newer State.
// It never repeats a command whose outcome is unknown.
func Commit(ctx context.Context, cluster Cluster, change Change) (core.Outcome, error) {
	for attempt := 1; ; attempt++ {
		state, changed := cluster.Watch()
		command, err := change(&state)
		switch {
		case err != nil:
			return core.Refused, err
		case command == nil:
			return core.Done, nil
		}
		outcome, err := cluster.Propose(ctx, command)
		if outcome != core.Refused || !errors.Is(err, core.ErrStale) || attempt == maxAttempts {
			return outcome, err
		}
		if _, ended := clock.Wait(ctx, catchUpTimeout, changed); ended != nil {
			return outcome, err
		}
	}
}
