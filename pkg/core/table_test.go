package core

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func mustRefuse(t *testing.T, s State, c SetRow, want error, text string) {
	t.Helper()
	if _, err := Apply(s, Entry{Command: c}); !errors.Is(err, want) || !strings.Contains(err.Error(), text) {
		t.Errorf("row %.20q of %.40q: want %q, got %.200v", c.Key, c.Table, text, err)
	}
}

// TestSetRow: a command takes effect only on the row that its proposer has read, and only once.
func TestSetRow(t *testing.T) {
	empty := testState(t)
	create := SetRow{Table: "notes", Key: "k", Value: "1", Service: "one", EventKind: EventConfig, Reason: "noted"}
	first := apply(t, empty, create)
	row := first.Rows("notes")["k"]
	if e := first.History[len(first.History)-1]; row.Value != "1" || row.At != first.Now || e.Reason != "noted" || e.Service != "one" {
		t.Errorf("%+v, %+v", row, e)
	}
	mustRefuse(t, first, create, ErrStale, "has changed")
	replace := SetRow{Table: "notes", Key: "k", Value: "2", Expect: row.Version}
	s := apply(t, first, replace)
	if first.Rows("notes")["k"].Value != "1" || s.NextID != first.NextID || empty.Tables != nil {
		t.Error("an older State was changed, or an event was added")
	}
	mustRefuse(t, s, replace, ErrStale, "has changed")
	mustRefuse(t, s, SetRow{Table: "notes", Key: "k", Remove: true, Expect: row.Version}, ErrStale, "has changed")
	s = apply(t, s, SetRow{Table: "notes", Key: "k", Remove: true, Expect: s.Rows("notes")["k"].Version})
	if s.Tables != nil {
		t.Errorf("an empty table stays: %v", s.Tables)
	}
	mustRefuse(t, s, SetRow{Table: "notes", Key: "k", Remove: true}, ErrUnknown, "notes")
	mustRefuse(t, apply(t, s, create), replace, ErrStale, "has changed") // a new row with the old key
	mustRefuse(t, s, SetRow{Table: "notes", Key: "k", Service: "three"}, ErrUnknown, "three")

	s.Level = levelOperations
	mustRefuse(t, s, create, ErrLevel, "finalize")
	if err := CheckMemberLevels(s, &create, nil); !errors.Is(err, ErrTooOld) {
		t.Errorf("the leader commits it below its level: %v", err)
	}
}

func TestTableLimits(t *testing.T) {
	for level, limits := range map[int]tableLimits{
		levelPatience - 1: {tables: 32, rows: 256, value: 32 << 10, total: 1 << 20},
		levelPatience:     {tables: 64, rows: 1024, value: 448 << 10, total: 2 << 20},
	} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			s := testState(t)
			s.Level = level
			checkTableLimits(t, s, limits)
		})
	}
}

func checkTableLimits(t *testing.T, s State, limits tableLimits) {
	long := func(n int) string { return strings.Repeat("x", n) }
	for _, name := range []string{"", "Notes", "a b", long(maxName + 1)} {
		mustRefuse(t, s, SetRow{Table: TableName(name), Key: "k"}, ErrRefused, "not a valid table name")
	}
	mustRefuse(t, s, SetRow{Table: "t"}, ErrRefused, "1 to 256")
	mustRefuse(t, s, SetRow{Table: "t", Key: long(maxKey + 1)}, ErrRefused, "1 to 256")
	mustRefuse(t, s, SetRow{Table: "t", Key: "k", Value: long(limits.value + 1)}, ErrRefused, fmt.Sprint("at most ", limits.value))
	for kind, reason := range map[EventKind]string{EventConfig: "", EventBackup: long(2 * MaxText), EventKind(long(maxName + 1)): "r"} {
		mustRefuse(t, s, SetRow{Table: "t", Key: "k", EventKind: kind, Reason: reason}, ErrRefused, "the event")
	}
	apply(t, s, TruncateTexts(SetRow{Table: TableName(long(maxName)), Key: long(maxKey), Value: long(limits.value), EventKind: EventConfig, Reason: long(2 * MaxText)}))

	fill := func(count int, row func(i int) SetRow) State {
		full := s
		for i := range count {
			full = apply(t, full, row(i))
		}
		return full
	}
	newTable := func(i int) SetRow { return SetRow{Table: TableName(fmt.Sprint("t", i)), Key: "k"} }
	full := fill(limits.tables, newTable)
	mustRefuse(t, full, SetRow{Table: "more", Key: "k"}, ErrRefused, fmt.Sprint(limits.tables, " tables"))
	apply(t, full, SetRow{Table: "t0", Key: "more"})

	full = fill(limits.rows, func(i int) SetRow { return SetRow{Table: "t", Key: fmt.Sprint(i)} })
	mustRefuse(t, full, SetRow{Table: "t", Key: "more"}, ErrRefused, fmt.Sprint(limits.rows, " rows"))
	apply(t, full, SetRow{Table: "t", Key: "0", Value: "v", Expect: 1}, SetRow{Table: "other", Key: "k"})

	const size = 32 << 10
	full = fill(limits.total/size, func(i int) SetRow { return SetRow{Table: "t", Key: fmt.Sprintf("%02d", i), Value: long(size - 2)} })
	mustRefuse(t, full, SetRow{Table: "other", Key: "k"}, ErrRefused, "all tables together")
	mustRefuse(t, full, SetRow{Table: "t", Key: "00", Value: long(size - 1), Expect: 1}, ErrRefused, "all tables together")
	apply(t, full, SetRow{Table: "t", Key: "00", Value: long(size - 2), Expect: 1})
}

// TestRowsFollowDocument: a new target gets the events from its change on. The rows of removed targets
// and services go, all others stay.
func TestRowsFollowDocument(t *testing.T) {
	configure := func(s State, change func(*Spec)) State {
		spec := s.Spec
		change(&spec)
		return apply(t, s, Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec})
	}
	s := testState(t, SetRow{Table: "t", Key: "free"}, SetRow{Table: "t", Key: "one", Service: "one"}, SetRow{Table: "t", Key: "two", Service: "two"})
	began := s.NextID
	s = configure(s, func(spec *Spec) { spec.Notify, spec.HeartbeatURL = []NotifySpec{{Name: "phone"}}, "sealed:x" })
	s = configure(s, func(spec *Spec) { spec.Notify = []NotifySpec{{Name: "phone"}, {Name: "mail"}} })
	rows := s.Tables[TableDeliveries]
	if len(rows) != 3 || rows["phone"].Cursor.Event != began || rows["mail"].Cursor.Event != began+1 || rows[HeartbeatTarget].Cursor != nil || s.Deliveries != nil {
		t.Errorf("%+v, %+v", rows, s.Deliveries)
	}
	s = configure(s, func(spec *Spec) { spec.Notify, spec.HeartbeatURL, spec.Services = nil, "", spec.Services[:1] })
	if _, has := s.Tables["t"]["two"]; has || len(s.Tables) != 1 || len(s.Tables["t"]) != 2 {
		t.Errorf("%+v", s.Tables)
	}
}

// TestCursorHoldsHistory: events stay until every cursor has passed them, up to a limit. Those beyond
// it are counted.
func TestCursorHoldsHistory(t *testing.T) {
	move := func(s State, key string) SetRow {
		return SetRow{Table: "t", Key: key, Expect: s.Tables["t"][key].Version, Cursor: &Cursor{Event: s.NextID}}
	}
	s := testState(t)
	s = apply(t, s, move(s, "slow"), move(s, "slow too"), move(s, "fast"))
	s = addEvents(t, s, maxUnread)
	if got := s.Tables["t"]["slow"].Cursor; got.Missed != 0 || s.History[0].ID != got.Event+1 {
		t.Fatalf("the history begins at %d, %+v", s.History[0].ID, got)
	}
	late := move(s, "slow")
	s = addEvents(t, apply(t, s, move(s, "fast")), 7)
	rows := s.Tables["t"]
	if *rows["slow"].Cursor != (Cursor{s.History[0].ID - 1, 7}) || rows["fast"].Cursor.Missed != 0 || len(s.History) != maxUnread {
		t.Errorf("%d events from %d, %+v", len(s.History), s.History[0].ID, rows["slow"].Cursor)
	}
	if rows["slow"].Version != rows["slow too"].Version {
		t.Error("the versions depend on the order of a map")
	}
	mustRefuse(t, s, late, ErrStale, "has changed")
	if s = apply(t, s, move(s, "slow"), move(s, "slow too")); len(s.History) != MaxEvents {
		t.Errorf("%d events although no cursor needs them", len(s.History))
	}
}

func TestWithoutSecretRows(t *testing.T) {
	s := testState(t, SetRow{Table: "t", Key: "open"}, SetRow{Table: "t", Key: "secret", Secret: true}, SetRow{Table: "u", Key: "secret", Secret: true})
	before := deepCopy(t, s)
	mustEqual(t, "public rows", map[TableName]map[string]Row{"t": {"open": s.Tables["t"]["open"]}}, s.WithoutSecretRows().Tables)
	mustEqual(t, "the State itself", before, s)
}

// TestRowAuthority: only the leader changes a row with a cursor, or adds an event about a decision.
func TestRowAuthority(t *testing.T) {
	s := testState(t, SetRow{Table: "t", Key: "held", Cursor: &Cursor{}})
	for c, anyMember := range map[SetRow]bool{
		{Key: "k"}: true, {Key: "k", EventKind: EventBackup}: true,
		{Key: "k", EventKind: EventFence}: false, {Key: "k", Cursor: &Cursor{}}: false, {Key: "held", Remove: true}: false,
	} {
		c.Table = "t"
		if leader, other := Authority(s, "w", "w", &c), Authority(s, "a", "w", &c); leader != nil || (other == nil) != anyMember {
			t.Errorf("%+v: %v, %v", c, leader, other)
		}
	}
}
