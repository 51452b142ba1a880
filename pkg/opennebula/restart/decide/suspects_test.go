package decide

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
)

// The restart is the last entry before a new leader starts. That leader has listened for longer than it has led.
func TestTimeThatClusterTimeSkipsCountsForProbation(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		skipped           time.Duration
		oldLeader, leader time.Duration // how far their wall clocks are behind
		isSuspect         bool
	}{
		{time.Minute, 0, 0, true},
		{time.Minute, day, 0, true},
		{time.Minute, 0, day, true},
		{time.Hour, 0, 0, false},
		{time.Hour, day, day, false},
		{time.Hour, 0, day, false},
	} {
		restarted := opennebula.Instant{At: core.Time(time.Hour), Wall: time.Unix(1e9, 0)}
		noticed := opennebula.Instant{At: restarted.At.Add(2 * time.Second), Wall: restarted.Wall.Add(c.skipped)}
		s := &Inventory{
			At: noticed.At, Now: noticed.Wall, Suspects: opennebula.Suspects{},
			History: []core.Event{
				{At: restarted.At, Wall: restarted.Wall.Add(-c.oldLeader)},
				{At: noticed.At, Wall: noticed.Wall.Add(-c.leader), Kind: core.EventNode, Node: "n1"},
			},
			NewestRestarts: map[int]opennebula.Restart{7: {To: "n1", At: restarted.At, Time: restarted.Wall}},
		}
		lost := &Host{Offer: oned.Offer{Host: oned.Host{Name: "n1"}}, Machine: hoststate.Machine{Name: "n1"}}
		s.SuspectAfterLoss(7, lost, noticed.At.Add(-3*time.Second), false)
		if _, is := s.Suspects[7]; is != c.isSuspect {
			t.Errorf("%+v: it is a suspect: %t", c, is)
		}
	}
}

// The VM is wanted because the target of its migration was lost, and OpenNebula has then recorded it on its source again.
func TestEndOfAFailedMigrationIsNoStart(t *testing.T) {
	now := time.Unix(1e9, 0)
	s := &Inventory{At: core.Time(time.Hour), Now: now, Suspects: opennebula.Suspects{}, Details: map[int]oned.Details{7: {Placements: []oned.Placement{
		{HostID: 1, Prolog: now.Add(-time.Hour), Run: now.Add(-time.Hour)},
		{HostID: 2, Start: now.Add(-time.Minute)},
		{HostID: 1, Run: now.Add(-time.Minute)},
	}}}}
	s.SuspectAfterLoss(7, &Host{Offer: oned.Offer{Host: oned.Host{ID: 1, Name: "h1"}}}, s.At, true)
	if suspicion, is := s.Suspects[7]; is {
		t.Errorf("the VM has run for an hour, and is held back: %s", suspicion.Text())
	}
}
