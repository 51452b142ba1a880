package opennebula

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Instant is a moment by cluster time and by the wall clock.
type Instant struct {
	At   core.Time
	Wall time.Time `json:",omitzero"`
}

// Sub returns the time since an earlier instant, by the clock that shows more. Cluster time skips the quiet time before the election
// of a leader that has just started, and a wall clock may be set back. So neither of them keeps a VM down for longer than it should.
func (i Instant) Sub(earlier Instant) time.Duration {
	passed := i.At.Sub(earlier.At)
	if i.Wall.IsZero() || earlier.Wall.IsZero() {
		return passed
	}
	return max(passed, i.Wall.Sub(earlier.Wall))
}
