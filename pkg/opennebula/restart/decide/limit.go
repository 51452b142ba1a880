package decide

import (
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// MaxRestarts limits how often one VM is restarted within opennebula.RestartWindow, because the VM may itself be the cause of its
// crashes. Starts that fail have their own back-off, and the start after a power outage does not count.
const MaxRestarts = 5

// withinLimit withholds the start of a VM that has been restarted too often.
func (c vmCase) withinLimit(d Decision) Decision {
	if c.record.HasBegun() || c.Restarts[c.VM] < MaxRestarts {
		return d
	}
	instead := WaitFor(opennebula.ForOperator, "it has reached the limit of %d restarts in an hour, and keepone starts it when that hour is over", MaxRestarts)
	return c.withholdStart(d, instead.because(opennebula.ReasonRestartLimit))
}

// withholdStart replaces a decision that leads to a start, unless an operator has requested that. OpenNebula is still told that
// the VM is down.
func (c vmCase) withholdStart(d, instead Decision) Decision {
	leadsToStart := d.Moves || d.Command.Starts()
	if !leadsToStart || c.Request != nil {
		return d
	}
	instead.NeedsRequest = true
	instead.Hangs = d.Hangs
	if !d.Command.Starts() && d.Command != vmstate.ReportRunning {
		instead.Command = d.Command
	}
	return instead
}
