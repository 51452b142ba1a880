package status

import (
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// MuteTable contains a row for each card that an operator has muted, by card ID.
var MuteTable = table.Table[StoredMute]{Name: "mutes"}

// StoredMute is a row of MuteTable.
type StoredMute struct {
	For time.Duration // counted from the time of the row, so that only the leader's clock matters
	By  string
	// Critical means that the card was critical when it was muted. See Problem.Mutable.
	Critical bool `json:",omitempty"`
}

// Muted records that an operator has muted a known problem.
type Muted struct {
	ID    string `json:"id"` // for "keepone unmute ID"
	Until string `json:"until"`
	By    string `json:"by"`

	critical bool // see StoredMute.Critical
}

// MuteList contains the mutes that have not expired, by card ID.
type MuteList map[string]Muted

// Mutes returns the mutes that have not expired.
func Mutes(s *core.State, now core.Time) MuteList {
	list := MuteList{}
	for id, row := range MuteTable.All(s) {
		if now < row.At.Add(row.Value.For) {
			list[id] = Muted{ID: id, Until: row.Wall.Add(row.Value.For).UTC().Format(time.RFC3339), By: row.Value.By, critical: row.Value.Critical}
		}
	}
	return list
}

// Of returns the mute of a card or of its whole kind, or nil. It returns nil for a critical problem, so that a
// known problem is shown again if it gets worse.
func (l MuteList) Of(id string, severity core.Severity) *Muted {
	kind, _, _ := strings.Cut(id, "/")
	for _, key := range []string{id, kind} {
		if m, has := l[key]; has && severity != core.SeverityCritical {
			return &m
		}
	}
	return nil
}

// ofCard returns the mute of a card, or nil. A critical card is muted only by its own ID, and only if it was
// already critical when it was muted.
func (l MuteList) ofCard(c Card) *Muted {
	if c.Severity != core.SeverityCritical {
		return l.Of(c.ID, c.Severity)
	}
	if m, has := l[c.ID]; has && m.critical && c.CanBeMuted() {
		return &m
	}
	return nil
}

// CanBeMuted reports whether the card is not critical, or all of its critical problems are mutable.
func (c Card) CanBeMuted() bool {
	if c.Severity != core.SeverityCritical {
		return true
	}
	isUrgent := func(p Problem) bool { return p.Severity == core.SeverityCritical && !p.Mutable }
	return len(c.problems) > 0 && !slices.ContainsFunc(c.problems, isUrgent)
}
