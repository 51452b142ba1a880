package sim

import (
	"context"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// firstInspection returns what the holder has stored about the VMs before the run begins. The simulator takes a reading of
// their protection only for a prediction.
func (c *cloud) firstInspection(state *core.State) []core.Command {
	if c == nil {
		return nil
	}
	var writes opennebula.Writes
	for _, g := range c.vms {
		writes.OnlyCeph = append(writes.OnlyCeph, g.ID)
	}
	row, _ := opennebula.VMWrites.Put(state, string(service(0)), writes) // the value can be encoded
	return []core.Command{row}
}

// inspectHost returns the output of the scripts that describe a host, and that run a trial start there.
func (c *cloud) inspectHost(ctx context.Context, n *node, script string) (output string, isInspection bool) {
	switch {
	case strings.Contains(script, "keepone-stamp"):
		return fmt.Sprintf("keepone-link lo\nkeepone-stamp %d\nkeepone-end\n", n.bootedAt), true
	case !strings.Contains(script, libvirt.TrialName):
		return "", false
	}
	outcome := libvirt.TrialPassed
	if _, err := c.askLibvirt(ctx, n); err != nil || c.w.ceph.blocksMachine(n) {
		outcome = libvirt.TrialFailed
	}
	return fmt.Sprintf("keepone-trial %s\nkeepone-end\n", outcome), true
}

// readProtection returns what `keepone vm list` shows when the trials that are due have run.
func (d *daemon) readProtection(ctx context.Context) opennebula.ProtectionReport {
	power := d.frontEnd.Power
	report, _ := power.ReadProtection(ctx, service(0), d.n.w.surveyCeph()) // an empty report promises nothing
	trials := 0
	for begun := 1; begun > 0; trials += begun {
		begun = power.RunTrials(ctx, service(0))
	}
	if trials > 0 {
		report, _ = power.ReadProtection(ctx, service(0), d.n.w.surveyCeph())
	}
	return report
}
