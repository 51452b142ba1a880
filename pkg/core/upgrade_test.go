package core

import (
	"fmt"
	"testing"
	"time"
)

func TestCommandsBeforeTablesEndAtLevel15(t *testing.T) {
	for _, c := range []Command{
		NoteBackup{Service: "one"}, NoteDelivery{Target: "mail"}, AddWebToken{Name: "n", Hash: "h", Role: "view", For: 1}, RevokeWebToken{Name: "n"},
	} {
		checkTexts(t, func(x *situation) string { return x.refusal(c) }, variants[string]{
			c.Kind() + " too early": expect(ErrLevel.Error(), atLevel(levelBackups-1)),
			c.Kind() + " too late":  expect("an upgrade was finalised: stale"),
		})
	}
}

func TestIncompleteWebTokenIsRefused(t *testing.T) {
	x := newSituation(t, atLevel(levelOperations))
	for _, c := range []AddWebToken{{Hash: "h", Role: "view", For: 1}, {Name: "n", Role: "view", For: 1}} {
		if x.refusal(c) == "" {
			t.Errorf("%+v is accepted", c)
		}
	}
	x.s.WebTokens = map[string]WebToken{}
	for i := range maxWebTokens {
		x.s.WebTokens[fmt.Sprint(i)] = WebToken{}
	}
	if x.refusal(AddWebToken{Name: "n", Hash: "h", Role: "view", For: 1}) == "" {
		t.Error("a token above the limit is accepted")
	}
}

// Members of level 11 add no event, and all members must reach the same State.
func TestBackupEventsMarkChanges(t *testing.T) {
	fails, works := NoteBackup{Service: "one", Failure: "no room"}, NoteBackup{Service: "one", Time: time.Unix(1, 0)}
	checkValues(t, func(x *situation) int {
		count := 0
		for _, e := range x.s.History {
			count += boolToInt(e.Kind == EventBackup)
		}
		return count
	}, variants[int]{
		"it works":        expect(0, commit(works, works)),
		"it fails twice":  expect(1, commit(fails, fails)),
		"it works again":  expect(2, commit(fails, works)),
		"before level 12": expect(0, atLevel(levelBackups), commit(fails, works)),
	}, atLevel(levelOperations))
}

func TestOlderFieldsAreShownAsRows(t *testing.T) {
	x := newSituation(t, atLevel(levelOperations), commit(NoteBackup{Service: "one", To: "/backups"}))
	x.s.Deliveries = map[string]Delivery{"mail": {Event: 3}, HeartbeatTarget: {}}
	if rows := x.s.Rows(TableDeliveries); rows["mail"].Cursor == nil || rows[HeartbeatTarget].Cursor != nil {
		t.Errorf("only a target of events holds the history back: %+v", rows)
	}
	if rows := x.s.Rows(tableBackups); len(rows) != 1 || rows["one"].Service != "one" {
		t.Errorf("only service one has a backup: %+v", rows)
	}
	oneRemoved(x)
	if rows := x.s.Rows(tableBackups); len(rows) != 0 {
		t.Errorf("a removed service has a row: %+v", rows)
	}
}

func TestSkippedEventsUseNoQuota(t *testing.T) {
	s := withTargets(t, "mail")
	s = apply(t, s, NoteDelivery{Target: "mail", Event: s.NextID + 1, Skipped: true})
	mustEqual(t, "delivery", Delivery{Event: s.NextID + 1}, s.Deliveries["mail"])
}

func TestNoDeliveriesBelowTheirLevel(t *testing.T) {
	x := newSituation(t, atLevel(levelBackups))
	commit(reconfigured(x, func(s *Spec) { s.HeartbeatURL = "sealed:x" }))(x)
	if x.s.Deliveries != nil {
		t.Errorf("older members do not have %+v", x.s.Deliveries)
	}
}

func TestWebTokensMoveAtLevel15(t *testing.T) {
	checkValues(t, func(x *situation) [2]int { return [2]int{len(x.s.WebTokens), len(x.s.Tables[tableWebTokens])} }, variants[[2]int]{
		"level 14": expect([2]int{1, 0}, commit(Finalize{Level: levelOperations})),
		"level 15": expect([2]int{0, 1}, commit(Finalize{Level: levelTables})),
	}, atLevel(levelHosts), commit(AddWebToken{Name: "n", Hash: "h", Role: "view", For: time.Hour}))
}

func TestLevelNeverFalls(t *testing.T) {
	if newSituation(t).refusal(Finalize{Level: Level - 1}) == "" {
		t.Error("a lower level is accepted")
	}
}

func TestFinalizeNeedsTheKeyOfEachMember(t *testing.T) {
	s, v := upgraded(t)
	key := make([]byte, publicKeySize)
	for name, c := range map[string]struct {
		keys    map[NodeName][]byte
		refused bool
	}{
		"no keys at all": {nil, false},
		"all keys":       {map[NodeName][]byte{"a": key, "b": key, "c": key, "w": key}, false},
		"one is missing": {map[NodeName][]byte{"a": key, "b": key, "c": key}, true},
	} {
		if err := CheckMemberLevels(s, Finalize{Level: Level, Keys: c.keys}, func() View { return v }); (err != nil) != c.refused {
			t.Errorf("%s: %v", name, err)
		}
	}
	if FinalizeDue(State{}, v) {
		t.Error("an upgrade is due on a node that has not joined")
	}
}
