package status

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// WithPowerOn returns a step that advises to power a machine on. It ends with the command if keepone has a device for that.
func WithPowerOn(step, machine string, hasDevice bool) string {
	if !hasDevice {
		return step
	}
	return fmt.Sprintf("%s: `keepone power on %s`", step, machine)
}

// powerOnStep returns the step for a node that is off. advice is what an operator has to do if keepone leaves it off.
func (b builder) powerOnStep(node core.NodeName, advice string) string {
	if b.state.Refutation(b.facts.View, node) == core.RefutedByPower && !b.state.IsOffAgain(b.facts.View, node) {
		return fmt.Sprintf("%s was powered on again, and rejoins when it has booted. If it does not, check its console and its links", node)
	}
	if step := b.pendingPowerOnStep(node); step != "" {
		return step
	}
	return WithPowerOn(advice, string(node), b.state.CanPowerOn(node)) + ". It rejoins automatically"
}

// pendingPowerOnStep returns until when keepone waits with the power-on of a machine, or "" if none is pending.
func (b builder) pendingPowerOnStep(machine core.NodeName) string {
	latest, isPending := b.state.PendingPowerOn(machine)
	if !isPending {
		return ""
	}
	left := max(0, latest.Sub(b.facts.Now)).Truncate(time.Minute) + time.Minute
	return fmt.Sprintf("keepone powers %[1]s on within %[2]s, after its VMs have had time to start elsewhere. To skip that wait: `keepone power on %[1]s`",
		machine, terminal.Duration(left.Seconds()))
}
