package core

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"
)

// withTargets returns a State whose document has these targets.
func withTargets(t *testing.T, names ...string) State {
	t.Helper()
	s := stateBeforeTables(t)
	spec := s.Spec
	for _, name := range names {
		spec.Notify = append(spec.Notify, NotifySpec{Name: name, URL: "sealed:x", Severity: SeverityWarning})
	}
	return apply(t, s, Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec})
}

func addEvents(t *testing.T, s State, count int) State {
	t.Helper()
	for i := range count {
		s = apply(t, s, AddEvent{EventKind: EventVolume, Reason: fmt.Sprint(i)})
	}
	return s
}

// TestNewTargetGetsNewEvents: a target does not get the events from before it was in the document,
// and a removed one is forgotten.
func TestNewTargetGetsNewEvents(t *testing.T) {
	s := withTargets(t, "phone")
	first := s.History[len(s.History)-1]
	if got := s.Deliveries["phone"]; got != (Delivery{Event: first.ID - 1}) {
		t.Errorf("a new target: %+v, the document's event is %d", got, first.ID)
	}
	s = apply(t, s, NoteDelivery{Target: "phone", Event: first.ID})
	spec := s.Spec
	spec.Notify = append(spec.Notify, NotifySpec{Name: "mail"})
	s = apply(t, s, Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec})
	if s.Deliveries["phone"].Event != first.ID || s.Deliveries["mail"].Event < first.ID {
		t.Errorf("after another target was added: %+v", s.Deliveries)
	}
	spec.Notify = spec.Notify[1:]
	s = apply(t, s, Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec})
	if _, has := s.Deliveries["phone"]; has {
		t.Error("a removed target is not forgotten")
	}
}

func TestNoteDelivery(t *testing.T) {
	s := addEvents(t, withTargets(t, "phone"), 3)
	began := s.Deliveries["phone"].Event
	s = apply(t, s, NoteDelivery{Target: "phone", Failure: "refused"}, NoteDelivery{Target: "phone", Failure: "timeout"})
	if got := s.Deliveries["phone"]; got.Failure != "timeout" || got.Event != began {
		t.Errorf("after two failures: %+v", got)
	}
	s = apply(t, s, NoteDelivery{Target: "phone", Event: s.NextID})
	if got := s.Deliveries["phone"]; got.Failure != "" || got.Event != s.NextID {
		t.Errorf("after a success: %+v", got)
	}
	if _, err := Apply(s, Entry{Command: NoteDelivery{Target: "phone", Event: began}}); !errors.Is(err, ErrStale) {
		t.Errorf("an old message: %v", err)
	}
	if _, err := Apply(s, Entry{Command: NoteDelivery{Target: "gone", Event: s.NextID}}); !errors.Is(err, ErrStale) {
		t.Errorf("a target that does not exist: %v", err)
	}
	s.Level = levelNotifications - 1
	if _, err := Apply(s, Entry{Command: NoteDelivery{Target: "phone", Event: s.NextID}}); !errors.Is(err, ErrLevel) {
		t.Errorf("below its level: %v", err)
	}
}

// TestHistoryWaitsForTargets: events stay until every target has got them, up to a limit. Those
// beyond it are counted.
func TestHistoryWaitsForTargets(t *testing.T) {
	s := withTargets(t, "phone", "mail")
	began := s.Deliveries["phone"].Event
	s = addEvents(t, s, maxUnread-20)
	s = apply(t, s, NoteDelivery{Target: "mail", Event: s.NextID})
	if s.History[0].ID > began+1 || s.Deliveries["phone"].Missed != 0 {
		t.Fatalf("an event is missing: the history begins at %d, %d was sent", s.History[0].ID, began)
	}
	s = addEvents(t, s, 100)
	if phone := s.Deliveries["phone"]; len(s.History) != maxUnread || phone.Missed == 0 || phone.Event != s.History[0].ID-1 || s.Deliveries["mail"].Missed != 0 {
		t.Errorf("%d events from %d, %+v", len(s.History), s.History[0].ID, s.Deliveries)
	}
	s = apply(t, s, NoteDelivery{Target: "phone", Event: s.NextID}, NoteDelivery{Target: "mail", Event: s.NextID})
	if len(s.History) != MaxEvents {
		t.Errorf("%d events although every target has got them", len(s.History))
	}
}

func TestAddAndRevokeWebToken(t *testing.T) {
	s := stateBeforeTables(t)
	add := AddWebToken{Name: "anna", Hash: "h", Role: "view", For: time.Hour, By: "root"}
	s = apply(t, s, add)
	if got := s.WebTokens["anna"]; got != (WebToken{Hash: "h", Role: "view", Expires: s.Now.Add(time.Hour)}) {
		t.Errorf("%+v", got)
	}
	for name, c := range map[string]Command{
		"a second one with the name": add, "no role": AddWebToken{Name: "b", Hash: "i", For: time.Hour},
		"no end": AddWebToken{Name: "b", Hash: "i", Role: "view"}, "revoke an unknown one": RevokeWebToken{Name: "b"},
	} {
		if _, err := Apply(s, Entry{Command: c}); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	s = apply(t, s, RevokeWebToken{Name: "anna", By: "root"})
	if len(s.WebTokens) != 0 {
		t.Error("a revoked token stays")
	}
}

// TestHeartbeatDelivery: the calls of heartbeat_url have an entry that keeps no events.
func TestHeartbeatDelivery(t *testing.T) {
	s := stateBeforeTables(t)
	spec := s.Spec
	spec.HeartbeatURL = "sealed:x"
	s = apply(t, s, Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec}, NoteDelivery{Target: HeartbeatTarget, Failure: "refused"})
	if got := s.Deliveries[HeartbeatTarget]; got.Failure != "refused" {
		t.Errorf("%+v", got)
	}
	s = addEvents(t, s, MaxEvents+10)
	if got := s.Deliveries[HeartbeatTarget]; len(s.History) != MaxEvents || got.Missed != 0 {
		t.Errorf("%d events are kept, %+v", len(s.History), got)
	}
	s = apply(t, s, NoteDelivery{Target: HeartbeatTarget})
	if got := s.Deliveries[HeartbeatTarget]; got.Failure != "" {
		t.Errorf("%+v", got)
	}
}

// TestNoteBackup: a failure keeps the newest backup, and the next success ends it.
func TestNoteBackup(t *testing.T) {
	s := stateBeforeTables(t)
	name := s.ServiceNames()[0]
	day := time.Date(2026, 1, 1, 2, 0, 0, 0, time.UTC)
	s = apply(t, s, NoteBackup{Service: name, Time: day, To: "/mnt"}, NoteBackup{Service: name, Failure: "full"})
	if got := s.Services[name].Backup; got != (LastBackup{Time: day, To: "/mnt", Failure: "full"}) {
		t.Errorf("after a failure: %+v", got)
	}
	s = apply(t, s, NoteBackup{Service: name, Time: day.Add(time.Hour), To: "/usb"}, NoteBackup{Service: name, Time: day, To: "/mnt"})
	if got := s.Services[name].Backup; got != (LastBackup{Time: day.Add(time.Hour), To: "/usb"}) {
		t.Errorf("after a success: %+v", got)
	}
	s.Level = levelBackups - 1
	if _, err := Apply(s, Entry{Command: NoteBackup{Service: name, Time: day}}); !errors.Is(err, ErrLevel) {
		t.Errorf("below its level: %v", err)
	}
}

// stateBeforeTables returns a State of the last level without tables.
func stateBeforeTables(t *testing.T) State {
	t.Helper()
	s := testState(t)
	s.Level = levelOperations
	return s
}

// TestFinalizeMovesIntoTables: the rows are the same before and after the Finalize, and the old
// fields and commands are out of use.
func TestFinalizeMovesIntoTables(t *testing.T) {
	s := addEvents(t, withTargets(t, "phone", "mail"), maxUnread+5)
	old := []Command{
		NoteDelivery{Target: "phone", Event: s.NextID},
		NoteDelivery{Target: "mail", Failure: "refused"},
		NoteBackup{Service: "one", To: "/mnt", Time: time.Unix(7, 0)},
		NoteBackup{Service: "two", Failure: "full"},
	}
	for i := range maxWebTokens {
		old = append(old, AddWebToken{Name: fmt.Sprint(i), Hash: "h", Role: "view", For: time.Hour})
	}
	s = apply(t, s, old...)
	s = apply(t, s, NoteDelivery{Target: "mail", Failure: "refused again"})
	before := deepCopy(t, s)
	is := apply(t, s, Finalize{Level: levelTables})
	mustEqual(t, "the State before", before, s)
	for table, count := range map[TableName]int{tableWebTokens: maxWebTokens, tableBackups: 2} {
		if len(is.Tables[table]) != count {
			t.Errorf("table %s has %d rows", table, len(is.Tables[table]))
		}
		mustEqual(t, string(table), s.Rows(table), is.Tables[table])
	}
	mustEqual(t, "phone", s.Rows(TableDeliveries)["phone"], is.Tables[TableDeliveries]["phone"])
	// the event of the Finalize has removed another one that mail has not got
	if got, want := *is.Tables[TableDeliveries]["mail"].Cursor, (Cursor{is.History[0].ID - 1, s.Deliveries["mail"].Missed + 1}); got != want {
		t.Errorf("mail has %+v, want %+v", got, want)
	}
	if is.WebTokens != nil || is.Deliveries != nil || is.Services["one"].Backup != (LastBackup{}) {
		t.Error("an old field is not empty")
	}
	for _, c := range append(old[:5:5], RevokeWebToken{Name: "0"}) {
		if _, err := Apply(is, Entry{Command: c}); !errors.Is(err, ErrStale) {
			t.Errorf("%s after the Finalize: %v", c.Kind(), err)
		}
	}
	mustEqual(t, "after the next upgrade", is.Tables[tableWebTokens], apply(t, is, Finalize{Level: levelTables + 1}).Tables[tableWebTokens])
}

func TestJSONString(t *testing.T) {
	for _, text := range []string{"", "a \"b\" \\ \n\x00\x1f\x7f ä \u2028 <&>"} {
		var got string
		if err := json.Unmarshal([]byte(jsonString(text)), &got); err != nil || got != text {
			t.Errorf("%q is read as %q, %v", text, got, err)
		}
	}
}
