package decide

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

const (
	MaxRestarts   = 5
	RestartWindow = time.Hour
	// BatchTime is how long restarts share one time in the row.
	BatchTime = 30 * time.Second
)

// RestartCounts contains the number of restarts within restartWindow, by VM.
type RestartCounts map[int]int

// withinLimit replaces a decision to start a VM that has been restarted too often. OpenNebula is still told that the VM is
// down, so that an operator can start it.
func (c vmCase) withinLimit(d Decision) Decision {
	wouldStart := d.Moves || d.Command.Starts()
	if !wouldStart || c.record.hasBegun() || c.Restarts[c.VM] < MaxRestarts {
		return d
	}
	byHand := "resume"
	if c.own.IsOff() {
		byHand = "resched"
	}
	instead := WaitFor(opennebula.ForOperator, "it has reached the limit of %d restarts in an hour. keepone starts it when that hour is over, "+
		"and `onevm %s` does so at once", MaxRestarts, byHand).because(opennebula.ReasonRestartLimit)
	instead.Hangs = d.Hangs
	if !d.Command.Starts() && d.Command != vmstate.ReportRunning {
		instead.Command = d.Command
	}
	return instead
}
