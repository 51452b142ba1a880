package access

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// endLoginsScript closes the SSH connections of OpenNebula's drivers to a host: the shared one, and then each client. The host
// is the argument. It prints how many processes were working with the host: the clients, and the scripts of a transfer
// driver, which have HOST:/PATH as an argument and may open a connection later.
const endLoginsScript = `
timeout 2 runuser -u oneadmin -- ssh -O exit "$1" >/dev/null 2>&1
found=0
for process in /proc/[0-9]*; do
	{ tr '\0' '\n' <"$process/cmdline"; } 2>/dev/null | (
		read -r program
		while read -r argument; do
			case "${program##*/}:$argument" in
			"ssh:$1" | "ssh:oneadmin@$1") exit 10 ;;
			esac
			case "$argument" in
			"$1":/*) exit 11 ;;
			esac
		done
	)
	case $? in
	10) kill "${process#/proc/}" 2>/dev/null; found=$((found + 1)) ;;
	11) found=$((found + 1)) ;;
	esac
done
echo "$found"`

// LoginsTimeout limits EndLogins. A shared connection that hangs does not respond to the request to exit.
const LoginsTimeout = 30 * time.Second

// EndLogins closes the SSH connections of a front-end to a host. It returns how many of its processes were working with
// the host, or -1 if that is unknown.
func (d *Daemon) EndLogins(ctx context.Context, service core.ServiceName, host string) (int, error) {
	ctx, cancel := clock.WithTimeout(ctx, LoginsTimeout)
	defer cancel()
	code, out, err := d.FrontEnds.Run(ctx, service, oned.User{}, []string{"/bin/sh", "-c", endLoginsScript, "sh", host}, nil)
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d: %s", code, core.Truncate(out, MaxHostName))
	}
	if err != nil {
		return -1, fmt.Errorf("close OpenNebula's SSH connections to %s: %w", host, err)
	}
	found, err := strconv.Atoi(strings.TrimSpace(out))
	if err != nil { // the shell has printed something else too
		return -1, nil
	}
	return found, nil
}
