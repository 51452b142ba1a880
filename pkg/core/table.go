package core

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Features keep their data in tables. Apply does not read the values, and no command's effect depends
// on them. So a new table, or a new field in a value, needs no new level. pkg/cluster/table gives the
// values their types.

// TableName is the name of a table: lower-case letters, digits and dashes.
type TableName string

// Row is one value in a table.
type Row struct {
	Value   string
	Version uint64    // State.TablesVersion of its last change
	At      Time      `json:",omitempty"` // of its last SetRow
	Wall    time.Time `json:",omitzero"`  // of the leader at that time; only shown to operators
	Secret  bool      `json:",omitempty"` // see WithoutSecretRows
	// Service is the service that the row belongs to. The row is removed with that service.
	Service ServiceName `json:",omitempty"`
	Cursor  *Cursor     `json:",omitempty"` // nil: the row keeps no events from being trimmed
}

// Cursor is a reader's position in the history. The events after it are kept, up to maxUnread in all. If one
// of them has to be removed anyway, Apply moves the cursor past it.
type Cursor struct {
	Event  uint64 // newest event that is not needed any more
	Missed int    `json:",omitempty"` // events that were removed before the cursor had passed them
}

// Limits of the tables. They are part of level 15: all members must refuse the same commands.
const (
	maxName = 32  // bytes
	maxKey  = 256 // bytes
)

// tableLimits are the limits that depend on the level.
type tableLimits struct {
	tables int
	rows   int // of one table
	value  int // bytes
	total  int // bytes of all keys and values in all tables
}

var (
	// A value has room for two texts of MaxText, even if each byte is escaped.
	firstTableLimits = tableLimits{tables: 32, rows: 256, value: 32 << 10, total: 1 << 20}
	// A value has room for three lists of 20,000 VMs, and fits into one entry of Raft's log.
	largeTableLimits = tableLimits{tables: 64, rows: 1024, value: 448 << 10, total: 2 << 20}
)

func (s *State) tableLimits() tableLimits {
	if s.hasLargeTables() {
		return largeTableLimits
	}
	return firstTableLimits
}

// MaxRowSize returns how many bytes the value of a row may have.
func (s *State) MaxRowSize() int { return s.tableLimits().value }

// isName reports whether a string is a valid name for a table or a kind of event.
func isName(text string) bool {
	return text != "" && len(text) <= maxName && strings.Trim(text, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}

// Rows returns the rows of a table by their keys. The caller must not change them.
func (s *State) Rows(table TableName) map[string]Row {
	if rows, has := s.Tables[table]; has {
		return rows
	}
	return s.rowsBeforeTables(table)
}

// WithoutSecretRows returns a copy of State without the rows that only keeponed may see.
func (s *State) WithoutSecretRows() State {
	public := *s
	public.Tables = nil
	for table, rows := range s.Tables {
		for key, row := range rows {
			if row.Secret {
				continue
			}
			if public.Tables == nil {
				public.Tables = map[TableName]map[string]Row{}
			}
			if public.Tables[table] == nil {
				public.Tables[table] = map[string]Row{}
			}
			public.Tables[table][key] = row
		}
	}
	public.hideSecretsBeforeTables()
	return public
}

// SetRow creates, replaces or removes one row. It is refused with ErrStale if the row has changed
// since the proposer has read it. So a proposal takes effect at most once, and of two proposals for
// the same row only the first does.
type SetRow struct {
	Table  TableName
	Key    string
	Expect uint64 `json:",omitempty"` // Version of the row that was read; 0: there was none
	Remove bool   `json:",omitempty"`

	Value   string      `json:",omitempty"`
	Secret  bool        `json:",omitempty"`
	Service ServiceName `json:",omitempty"` // of the row and of the event
	Cursor  *Cursor     `json:",omitempty"`

	// An event that is added to the history in the same step. Without a kind there is none.
	EventKind EventKind   `json:",omitempty"`
	Reason    string      `json:",omitempty"`
	Node      NodeName    `json:",omitempty"`
	Proof     ProofKind   `json:",omitempty"`
	Phases    *Phases     `json:",omitempty"`
	Facts     *EventFacts `json:",omitempty"` // see WithFacts
}

// Kind implements Command.
func (SetRow) Kind() string { return "SetRow" }

func (c SetRow) apply(n *nextState) error {
	if !n.hasTables() {
		return ErrLevel
	}
	if err := c.checkLengths(n.MaxRowSize()); err != nil {
		return err
	}
	old, had := n.Tables[c.Table][c.Key]
	switch {
	case c.Expect != old.Version:
		return fmt.Errorf("row %q of table %s has changed: %w", c.Key, c.Table, ErrStale)
	case c.Service != "" && n.Spec.Service(c.Service) == nil:
		return fmt.Errorf("service %q: %w", c.Service, ErrUnknown)
	case c.Remove && !had:
		return fmt.Errorf("row %q of table %s: %w", c.Key, c.Table, ErrUnknown)
	case c.Remove:
		n.removeRow(c.Table, c.Key)
	default:
		if err := c.checkCapacity(n.Tables, n.tableLimits()); err != nil {
			return err
		}
		n.putRow(c.Table, c.Key, Row{
			Value: c.Value, Version: n.TablesVersion + 1, At: n.Now, Wall: n.entry.Wall,
			Secret: c.Secret, Service: c.Service, Cursor: c.Cursor,
		})
	}
	if c.EventKind != "" {
		n.addProposedEvent(Event{Kind: c.EventKind, Service: c.Service, Node: c.Node, Proof: c.Proof, Reason: c.Reason, Phases: c.Phases, Facts: c.Facts})
	}
	return nil
}

func (c SetRow) checkLengths(maxValue int) error {
	switch {
	case !isName(string(c.Table)):
		return fmt.Errorf("%q is not a valid table name: use up to %d lower-case letters, digits and dashes: %w",
			Truncate(string(c.Table), maxKey), maxName, ErrRefused)
	case c.Key == "" || len(c.Key) > maxKey:
		return fmt.Errorf("a key of table %s has %d bytes: it must have 1 to %d: %w", c.Table, len(c.Key), maxKey, ErrRefused)
	case len(c.Value) > maxValue:
		return fmt.Errorf("row %q of table %s has %d bytes: at most %d are allowed: %w", c.Key, c.Table, len(c.Value), maxValue, ErrRefused)
	case len(c.Node) > maxKey || len(c.Proof) > maxName:
		return fmt.Errorf("the event for table %s has a node or a proof that is too long: %w", c.Table, ErrRefused)
	case c.EventKind != "" && !c.hasValidEvent():
		return fmt.Errorf("the event for table %s needs a short kind, and a reason of 1 to %d bytes: %w", c.Table, MaxText, ErrRefused)
	}
	return nil
}

// hasValidEvent reports whether the event has a valid kind, and a reason that is neither empty nor too long.
func (c SetRow) hasValidEvent() bool {
	return isName(string(c.EventKind)) && c.Reason != "" && Truncate(c.Reason, MaxText) == c.Reason
}

// checkCapacity returns an error if the row would exceed a limit of the tables. A row that does not grow is always accepted.
func (c SetRow) checkCapacity(tables map[TableName]map[string]Row, limits tableLimits) error {
	rows, hasTable := tables[c.Table]
	old, had := rows[c.Key]
	growth := len(c.Value) - len(old.Value)
	if !had {
		growth += len(c.Key)
	}
	used := 0
	for _, rows := range tables {
		for key, row := range rows {
			used += len(key) + len(row.Value)
		}
	}
	switch {
	case !hasTable && len(tables) >= limits.tables:
		return fmt.Errorf("there is no room for table %s: the cluster has %d tables already: %w", c.Table, len(tables), ErrRefused)
	case !had && len(rows) >= limits.rows:
		return fmt.Errorf("table %s has %d rows already: remove those that are not needed: %w", c.Table, len(rows), ErrRefused)
	case growth > 0 && used+growth > limits.total:
		return fmt.Errorf("there is no room for row %q of table %s: all tables together may have %d bytes: %w",
			c.Key, c.Table, limits.total, ErrRefused)
	}
	return nil
}

// needsLeader reports whether only the leader may propose the command. Only the leader moves cursors, and adds the
// kinds of event that record its decisions. Apply does not use this, so a feature can add a kind without a new level.
func (c SetRow) needsLeader(s *State) bool {
	return c.Cursor != nil || s.Tables[c.Table][c.Key].Cursor != nil ||
		!slices.Contains(memberEvents, c.EventKind)
}

// memberEvents are the kinds of event that any member may add with a row.
var memberEvents = []EventKind{
	"", EventConfig, EventVolume, EventBackup, EventVMs, EventRoll, EventPower, EventStorageFence,
	EventDriverFailed, EventDriverWorks, EventUnmonitored, EventMonitored, EventUnprotected, EventProtected, EventCrash,
}

// putRow stores a row. Rows that change in a loop over a map must all get the same version, because
// the order of that loop differs between members.
func (n *nextState) putRow(table TableName, key string, row Row) {
	n.changeTable(table)[key] = row
	n.TablesVersion = row.Version
}

func (n *nextState) removeRow(table TableName, key string) {
	delete(n.changeTable(table), key)
	if len(n.Tables[table]) == 0 {
		delete(n.Tables, table)
	}
	if len(n.Tables) == 0 {
		n.Tables = nil // as after a snapshot
	}
}

// changeTable replaces a table by a copy that may be changed, and returns that.
func (n *nextState) changeTable(table TableName) map[string]Row {
	tables, rows := map[TableName]map[string]Row{}, map[string]Row{}
	maps.Copy(tables, n.Tables)
	maps.Copy(rows, n.Tables[table])
	tables[table] = rows
	n.Tables = tables
	return rows
}

// matchTablesToDocument removes the rows of anything that was removed from the cluster document, and creates the rows
// that the document lists. A new cursor starts at the end of the history.
func (n *nextState) matchTablesToDocument() {
	if !n.hasTables() {
		n.matchDeliveriesToDocument()
		return
	}
	listed := n.Spec.listedRows()
	for table, rows := range n.Tables {
		keys, isListed := listed[table]
		for key, row := range rows {
			_, stays := keys[key]
			serviceIsRemoved := row.Service != "" && n.Spec.Service(row.Service) == nil
			if (isListed && !stays) || serviceIsRemoved {
				n.removeRow(table, key)
			}
		}
	}
	version := n.TablesVersion + 1
	for table, keys := range listed {
		for key, hasCursor := range keys {
			if _, has := n.Tables[table][key]; has {
				continue
			}
			row := Row{Version: version}
			if hasCursor {
				row.Cursor = &Cursor{Event: n.NextID}
			}
			n.putRow(table, key, row)
		}
	}
}
