package core

import "testing"

// All members must write the same event, also those that don't know the two fields.
func TestChangeOfTheDocumentNamesItsAuthorFromItsLevelOn(t *testing.T) {
	command := Configure{By: "anna on n1", Changes: "timing: down 3s → 4s"}
	for level, want := range map[int]string{
		levelPatience - 1: "cluster document version 4",
		levelPatience:     "cluster document version 4, by anna on n1: timing: down 3s → 4s",
	} {
		sent, _ := ForLevel(command, level).(Configure)
		if got := sent.reason(4); got != want {
			t.Errorf("level %d: %q", level, got)
		}
	}
}
