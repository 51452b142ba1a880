package requests

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/opennebula"
	"github.com/keepone-ha/keepone/pkg/reconcile"
)

// endLogins ends the SSH connections of OpenNebula's drivers to a host: the shared one, and then each client. The host
// is the argument.
const endLogins = `
runuser -u oneadmin -- ssh -O exit "$1" >/dev/null 2>&1
for process in /proc/[0-9]*; do
	{ tr '\0' '\n' <"$process/cmdline"; } 2>/dev/null | {
		read -r program
		[ "${program##*/}" = ssh ] && grep -qxF -e "$1" -e "oneadmin@$1"
	} && kill "${process#/proc/}" 2>/dev/null
done
true`

// loginsLimit bounds endLogins. A shared connection that hangs does not answer the order to exit.
const loginsLimit = 30 * time.Second

// endDeployment ends what a driver still tries on a host that is proven off. A deployment that hangs in ssh would go
// on when the host is back, and the VM would run there and on its new host (I3).
func (r *repair) endDeployment(ctx context.Context, f reconcile.Finding) error {
	if !r.facts.IsOff(f.HostID) {
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, loginsLimit)
	defer cancel()
	code, out, err := r.server.FrontEnds.Run(ctx, r.service, opennebula.User{}, []string{"/bin/sh", "-c", endLogins, "sh", f.Host}, nil)
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d: %s", code, core.Truncate(out, maxHostName))
	}
	if err != nil {
		return fmt.Errorf("end OpenNebula's SSH connections to %s: %w", f.Host, err)
	}
	return nil
}
