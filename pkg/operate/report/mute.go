package report

import (
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// MuteTable has a row for each card that an operator has muted, by its ID.
var MuteTable = table.Table[StoredMute]{Name: "mutes"}

// StoredMute is a row of MuteTable.
type StoredMute struct {
	For time.Duration // from the time of its row, so that the leader's clock counts
	By  string
}

// Muted says that an operator knows a problem.
type Muted struct {
	ID    string `json:"id"` // for "keepone unmute ID"
	Until string `json:"until"`
	By    string `json:"by"`
}

// MuteList has the mutes that have not ended, by the IDs of cards.
type MuteList map[string]Muted

// Mutes returns the mutes that have not ended.
func Mutes(s *core.State, now core.Time) MuteList {
	list := MuteList{}
	for id, row := range MuteTable.All(s) {
		if now < row.At.Add(row.Value.For) {
			list[id] = Muted{ID: id, Until: row.Wall.Add(row.Value.For).UTC().Format(time.RFC3339), By: row.Value.By}
		}
	}
	return list
}

// Of returns the mute of a card or of its whole kind, or nil. What is critical is never muted, so a known
// problem that gets worse is shown again.
func (l MuteList) Of(id string, severity core.Severity) *Muted {
	kind, _, _ := strings.Cut(id, "/")
	for _, key := range []string{id, kind} {
		if m, has := l[key]; has && severity != core.SeverityCritical {
			return &m
		}
	}
	return nil
}
