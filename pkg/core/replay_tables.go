package core

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file replays how web tokens, deliveries of notifications and results of backups were kept below
// level 15: each with its own commands, and its own field in State. Nothing proposes these commands,
// and nothing is added here: a feature keeps its data in a table.
//
// State.Rows shows these fields as rows, so a feature reads them at every level in the same way.
// The Finalize that reaches level 15 stores those rows, and empties the fields.

// The tables that replace the fields. The third one is TableDeliveries.
const (
	tableWebTokens TableName = "web-tokens"
	tableBackups   TableName = "backups"
)

// rowsBeforeTables returns a field as rows. The values are the JSON of the types in pkg/web,
// pkg/notify and pkg/volume. They are part of level 15, and must not change.
func (s *State) rowsBeforeTables(table TableName) map[string]Row {
	rows := map[string]Row{}
	switch table {
	case tableWebTokens:
		for name, t := range s.WebTokens { // For counts from Row.At, which is 0
			value := fmt.Sprintf(`{"Hash":%s,"Role":%s,"For":%d}`, jsonString(t.Hash), jsonString(t.Role), t.Expires)
			rows[name] = Row{Value: value, Version: 1, Wall: t.Created, Secret: true}
		}
	case TableDeliveries:
		for name, d := range s.Deliveries {
			value := fmt.Sprintf(`{"Sent":%s,"Quota":%d,"Failure":%s,"Failing":%s}`, jsonTime(d.Sent), d.Quota, jsonString(d.Failure), jsonTime(d.Failing))
			row := Row{Value: value, Version: 1}
			if name != HeartbeatTarget {
				row.Cursor = &Cursor{Event: d.Event, Missed: d.Missed}
			}
			rows[name] = row
		}
	case tableBackups:
		for name, svc := range s.Services {
			if b := svc.Backup.withoutPasswords(); b != (LastBackup{}) && s.Spec.Service(name) != nil {
				value := fmt.Sprintf(`{"Time":%s,"To":%s,"Failure":%s}`, jsonTime(b.Time), jsonString(b.To), jsonString(b.Failure))
				rows[string(name)] = Row{Value: value, Version: 1, Service: name}
			}
		}
	}
	return rows
}

func jsonTime(t time.Time) string { return jsonString(t.UTC().Format(time.RFC3339Nano)) }

func jsonString(text string) string {
	quoted := []byte{'"'}
	for _, b := range []byte(text) {
		if b < ' ' || b == '"' || b == '\\' {
			quoted = fmt.Appendf(quoted, `\u%04x`, b)
		} else {
			quoted = append(quoted, b)
		}
	}
	return string(append(quoted, '"'))
}

// moveIntoTables stores the fields as rows. It applies no limit, so that nothing is lost.
func (n *nextState) moveIntoTables() {
	for _, table := range []TableName{tableWebTokens, TableDeliveries, tableBackups} {
		for key, row := range n.rowsBeforeTables(table) {
			n.putRow(table, key, row)
		}
	}
	n.WebTokens, n.Deliveries = nil, nil
	for name, svc := range n.Services {
		svc.Backup = LastBackup{}
		n.Services[name] = svc
	}
}

// checkBeforeTables returns an error unless the cluster is between a command's level and level 15.
func (n *nextState) checkBeforeTables(level int) error {
	switch {
	case n.Level < level:
		return ErrLevel
	case n.hasTables():
		return fmt.Errorf("an upgrade was finalised: %w", ErrStale)
	}
	return nil
}

// hideSecretsBeforeTables removes the secrets from the fields of a copy of State.
func (s *State) hideSecretsBeforeTables() {
	s.WebTokens = nil
	s.Services = maps.Clone(s.Services)
	for name, svc := range s.Services {
		svc.Backup = svc.Backup.withoutPasswords()
		s.Services[name] = svc
	}
}

// withoutPasswords removes the passwords in addresses that older versions have recorded.
func (b LastBackup) withoutPasswords() LastBackup {
	b.To, b.Failure = HidePasswords(b.To), HidePasswords(b.Failure)
	return b
}

// oldestDelivery returns the newest event that every target has got.
func (n *nextState) oldestDelivery() uint64 {
	sent := n.NextID
	for name, d := range n.Deliveries {
		if name != HeartbeatTarget {
			sent = min(sent, d.Event)
		}
	}
	return sent
}

// moveDeliveriesPast counts the removed events for each target that has not got them.
func (n *nextState) moveDeliveriesPast(removed []Event) {
	for name, d := range n.Deliveries {
		if moved := (Cursor{d.Event, d.Missed}).past(removed); moved.Event != d.Event && name != HeartbeatTarget {
			d.Event, d.Missed = moved.Event, moved.Missed
			n.Deliveries = maps.Clone(n.Deliveries)
			n.Deliveries[name] = d
		}
	}
}

// Delivery is how far the history was sent to one target.
type Delivery struct {
	Event uint64    // newest event that the target has got, or does not want
	Sent  time.Time `json:",omitzero"` // wall clock of the newest message that it has got
	// Quota is when as many messages may be sent at once again as after a long silence.
	Quota  Time `json:",omitempty"`
	Missed int  `json:",omitempty"`
	// Why the newest attempt failed, and the wall clock of the first of those that failed. Empty:
	// the newest one succeeded.
	Failure string    `json:",omitempty"`
	Failing time.Time `json:",omitzero"`
}

// NoteDelivery records a message that a target has got, or an attempt that failed.
type NoteDelivery struct {
	Target string
	// Event is the newest event of the message. The target gets no event up to this one again. A
	// failed attempt leaves it at 0.
	Event   uint64 `json:",omitempty"`
	Skipped bool   `json:",omitempty"` // no message was sent: the target wants none of the events
	Failure string `json:",omitempty"`
}

// Kind implements Command.
func (NoteDelivery) Kind() string { return "NoteDelivery" }

func (c NoteDelivery) apply(n *nextState) error {
	if err := n.checkBeforeTables(levelNotifications); err != nil {
		return err
	}
	d, ok := n.Deliveries[c.Target]
	if !ok {
		return fmt.Errorf("the cluster document has no target %q: %w", c.Target, ErrStale)
	}
	switch {
	case c.Failure != "":
		if d.Failure == "" {
			d.Failing = n.entry.Wall
		}
		d.Failure = c.Failure
	case c.Event < d.Event:
		return fmt.Errorf("target %q has already received event %d: %w", c.Target, d.Event, ErrStale)
	case c.Skipped:
		d.Event = c.Event
	case c.Target == HeartbeatTarget:
		d = Delivery{Sent: n.entry.Wall}
	default:
		d = Delivery{Event: c.Event, Sent: n.entry.Wall, Quota: max(d.Quota, n.Now).Add(5 * time.Minute)}
	}
	n.Deliveries = maps.Clone(n.Deliveries)
	n.Deliveries[c.Target] = d
	return nil
}

// matchDeliveriesToDocument makes Deliveries match the cluster document. A new target gets the events from now on.
func (n *nextState) matchDeliveriesToDocument() {
	if n.Level < levelNotifications {
		return
	}
	var all map[string]Delivery
	for _, target := range n.Spec.Notify {
		if all == nil {
			all = map[string]Delivery{}
		}
		d, had := n.Deliveries[target.Name]
		if !had {
			d.Event = n.NextID
		}
		all[target.Name] = d
	}
	if n.Spec.HeartbeatURL != "" {
		if all == nil {
			all = map[string]Delivery{}
		}
		all[HeartbeatTarget] = n.Deliveries[HeartbeatTarget]
	}
	n.Deliveries = all
}

// LastBackup is the newest backup of a service.
type LastBackup struct {
	Time    time.Time // wall clock; zero: there is none
	To      string
	Failure string `json:",omitempty"` // of a later attempt by the schedule
}

// NoteBackup records a backup that was read back, or an attempt by the schedule that failed.
type NoteBackup struct {
	Service ServiceName
	Time    time.Time `json:",omitzero"`
	To      string
	Failure string `json:",omitempty"`
}

// Kind implements Command.
func (NoteBackup) Kind() string { return "NoteBackup" }

func (c NoteBackup) apply(n *nextState) error {
	if err := n.checkBeforeTables(levelBackups); err != nil {
		return err
	}
	svc, err := n.service(c.Service)
	if err != nil {
		return err
	}
	if c.Failure != "" {
		if n.Level >= levelNotifications && svc.Backup.Failure == "" {
			n.addEvent(Event{Kind: EventBackup, Service: c.Service, Reason: BackupFailed + c.Failure})
		}
		svc.Backup.Failure = c.Failure
	} else if !c.Time.Before(svc.Backup.Time) {
		if n.Level >= levelNotifications && svc.Backup.Failure != "" {
			n.addEvent(Event{Kind: EventBackup, Service: c.Service, Reason: BackupWorks})
		}
		svc.Backup = LastBackup{Time: c.Time, To: c.To}
	}
	n.putService(svc)
	return nil
}

// WebToken gives a person access to the web page.
type WebToken struct {
	Hash    string
	Role    string
	Created time.Time // wall clock
	Expires Time
}

// maxWebTokens limits State.
const maxWebTokens = 256

// AddWebToken creates a token for the web page.
type AddWebToken struct {
	Name string // of the person or display; the history shows it
	Hash string // of the secret, which is not stored
	Role string
	For  time.Duration
	By   string
}

// RevokeWebToken removes a token for the web page.
type RevokeWebToken struct {
	Name string
	By   string
}

// Kind implements Command.
func (AddWebToken) Kind() string { return "AddWebToken" }

func (c AddWebToken) apply(n *nextState) error {
	if err := n.checkBeforeTables(levelNotifications); err != nil {
		return err
	}
	isComplete := c.Name != "" && c.Hash != "" && c.For > 0
	if !isComplete || !slices.Contains([]string{"view", "operate"}, c.Role) {
		return fmt.Errorf("web token without name, hash, role or expiry: %w", ErrRefused)
	}
	if _, had := n.WebTokens[c.Name]; had {
		return fmt.Errorf("there is a web token %q already: revoke it first, or use another name: %w", c.Name, ErrRefused)
	}
	tokens := maps.Clone(n.WebTokens)
	if tokens == nil {
		tokens = map[string]WebToken{}
	}
	if len(tokens) >= maxWebTokens {
		return fmt.Errorf("there are %d web tokens already: revoke those that are not needed: %w", len(tokens), ErrRefused)
	}
	tokens[c.Name] = WebToken{Hash: c.Hash, Role: c.Role, Created: n.entry.Wall, Expires: n.Now.Add(c.For)}
	n.WebTokens = tokens
	n.addEvent(Event{Kind: EventConfig, Reason: fmt.Sprintf("web token %s (%s) created by %s", c.Name, c.Role, c.By)})
	return nil
}

// Kind implements Command.
func (RevokeWebToken) Kind() string { return "RevokeWebToken" }

func (c RevokeWebToken) apply(n *nextState) error {
	if err := n.checkBeforeTables(levelNotifications); err != nil {
		return err
	}
	if _, has := n.WebTokens[c.Name]; !has {
		return fmt.Errorf("there is no web token %q: %w", c.Name, ErrUnknown)
	}
	n.WebTokens = maps.Clone(n.WebTokens)
	delete(n.WebTokens, c.Name)
	n.addEvent(Event{Kind: EventConfig, Reason: fmt.Sprintf("web token %s revoked by %s", c.Name, c.By)})
	return nil
}
