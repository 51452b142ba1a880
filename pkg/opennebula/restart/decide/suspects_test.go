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
	for skipped, isSuspect := range map[time.Duration]bool{time.Minute: true, time.Hour: false} {
		restarted := opennebula.Instant{At: core.Time(time.Hour), Wall: time.Unix(1e9, 0)}
		noticed := opennebula.Instant{At: restarted.At.Add(2 * time.Second), Wall: restarted.Wall.Add(skipped)}
		s := &Inventory{
			At: noticed.At, Now: noticed.Wall, Suspects: opennebula.Suspects{},
			History:        []core.Event{{At: restarted.At, Wall: restarted.Wall}, {At: noticed.At, Wall: noticed.Wall, Kind: core.EventNode, Node: "n1"}},
			NewestRestarts: map[int]opennebula.Restart{7: {To: "n1", At: restarted.At, Time: restarted.Wall}},
		}
		lost := &Host{Offer: oned.Offer{Host: oned.Host{Name: "n1"}}, Machine: hoststate.Machine{Name: "n1"}}
		s.SuspectAfterLoss(7, lost, noticed.At.Add(-3*time.Second), false)
		if _, is := s.Suspects[7]; is != isSuspect {
			t.Errorf("%s after its restart it is a suspect: %t", skipped, is)
		}
	}
}
