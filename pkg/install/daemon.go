package install

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/status"
)

// StartCommand starts a member. Without keepone-shutdown a holder that is rebooted would count as
// lost.
const StartCommand = "systemctl enable --now keepone-guard keeponed keepone-shutdown"

// unitsTimeout applies to the start of the units. systemd waits for a daemon for up to 90 s.
const unitsTimeout = 100 * time.Second

// startUnits starts keepone, now and at each boot. Without systemd it returns false.
func startUnits(ctx context.Context) (bool, error) {
	if _, err := os.Stat("/run/systemd/system"); err != nil { // as sd_booted(3) does
		return false, nil
	}
	starting, cancel := context.WithTimeout(ctx, unitsTimeout)
	defer cancel()
	if _, err := program.Run(starting, strings.Fields(StartCommand)...); err != nil {
		if ctx.Err() != nil { // systemctl would only report the interruption
			return false, fmt.Errorf("%w: the command was interrupted while keepone started. systemd continues: `keepone status` shows it", console.ErrUnknown)
		}
		return false, fmt.Errorf("%w to start keepone: %w. `journalctl -u keeponed -u keepone-guard` shows why", console.ErrFailed, err)
	}
	return true, nil
}

// findPrograms refuses a machine on which keepone or what it needs is not installed.
func findPrograms() error {
	var missing []string
	for _, program := range []string{console.DaemonBinary(), "ceph", "rbd", "lxc-info"} {
		if _, err := exec.LookPath(program); err != nil {
			missing = append(missing, program)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("%w: not installed here: %s. Install the package keepone with apt, which installs what it needs", console.ErrRefused, strings.Join(missing, ", "))
	}
	return nil
}

// fetchStatus requests the status from keeponed.
func fetchStatus(ctx context.Context, c *console.Console) (status.Status, error) {
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return status.Status{}, err
	}
	return status.NewStatus(snapshot, c.Views), nil
}
