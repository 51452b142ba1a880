package access

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/driver"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
)

// Operations finds out whether anything still works on OpenNebula's operations, and what they have left.
type Operations interface {
	InFrontEnd(context.Context, core.ServiceName) (reconcile.DriverWork, error)
	// OnHost takes OpenNebula's name of the host, and the directory of its datastores.
	OnHost(ctx context.Context, service core.ServiceName, host, datastores string, vms []libvirt.Subject) (libvirt.Remains, error)
	// StopMove kills the script of a move, and reports whether it ran.
	StopMove(context.Context, core.ServiceName, reconcile.StalledMove) (wasRunning bool, err error)
}

// RealOperations implements Operations with commands in the container.
type RealOperations struct{ Daemon *Daemon }

// driverWorkScript prints the commands of the scripts that OpenNebula's drivers run in the front-end, without the long words
// that contain XML. It also prints the records of the drivers that are not ready.
const driverWorkScript = `for process in /proc/[0-9]*; do
	{ tr '\0\n' '  ' <"$process/cmdline"; echo; } 2>/dev/null
done | grep -e '/remote[s]/' -e '^ssh ' | sed -E 's/[^ ]{200,}//g' | cut -c -600
cat "$0"/*.driver 2>/dev/null
echo keepone-end`

// InFrontEnd implements Operations.
func (o RealOperations) InFrontEnd(ctx context.Context, service core.ServiceName) (reconcile.DriverWork, error) {
	output, err := o.run(ctx, service, driverWorkScript, string(driver.Dir))
	if err != nil {
		return reconcile.DriverWork{}, fmt.Errorf("list the processes of the front-end: %w", err)
	}
	var work reconcile.DriverWork
	for line := range strings.Lines(output) {
		line = strings.TrimSpace(line)
		work.IsLoading = work.IsLoading || line == "loading"
		work.Commands = append(work.Commands, line)
	}
	return work, nil
}

// OnHost implements Operations.
func (o RealOperations) OnHost(ctx context.Context, service core.ServiceName, host, datastores string, vms []libvirt.Subject) (libvirt.Remains, error) {
	return o.Daemon.LibvirtOverSSH(service, host).Remains(ctx, datastores, vms)
}

// stopMoveScript takes a VM, and kills the script that moves its directory with all its children. If only its ssh were killed, the
// script could take the empty response for a shared datastore, and report success.
const stopMoveScript = `kill_all() {
	kill -STOP "$1"
	for child in $(grep -ls "^PPid:[[:space:]]*$1\$" /proc/[0-9]*/status | cut -d / -f 3); do kill_all "$child"; done
	kill -KILL "$1"
}
for process in /proc/[0-9]*; do
	tr '\0\n' '  ' <"$process/cmdline" | grep -Eq "/tm/[^ /]+/m[v](\.[^ /]+)? [^ ]+ [^ ]+ $0 [0-9]+ *\$" || continue
	kill_all "${process#/proc/}" && echo keepone-killed
done 2>/dev/null
echo keepone-end`

// StopMove implements Operations. The front-end comes first, so that nothing starts on the source afterwards.
func (o RealOperations) StopMove(ctx context.Context, service core.ServiceName, move reconcile.StalledMove) (wasRunning bool, err error) {
	output, err := o.run(ctx, service, stopMoveScript, strconv.Itoa(move.VM))
	if err != nil {
		return false, fmt.Errorf("kill the script in the front-end: %w", err)
	}
	return strings.Contains(output, "keepone-killed"), o.Daemon.LibvirtOverSSH(service, move.Source).StopSending(ctx, move.Target)
}

// run runs a script in the front-end, whose last line must be keepone-end.
func (o RealOperations) run(ctx context.Context, service core.ServiceName, script, argument string) (string, error) {
	ctx, cancel := clock.WithTimeout(ctx, libvirt.Limit)
	defer cancel()
	code, output, err := o.Daemon.ExecIn(service)(ctx, []string{"/bin/sh", "-c", script, argument})
	if err == nil && !strings.HasSuffix(strings.TrimSpace(output), "keepone-end") {
		err = fmt.Errorf("the output is incomplete, and the exit code is %d", code)
	}
	return output, err
}

// OnedStarts contains when oned was last started in each front-end on this node. systemd restarts it without the container,
// and its operations lose their drivers then too. The zero value is ready for use.
type OnedStarts struct {
	mu    sync.Mutex
	times map[core.ServiceName]time.Time
}

// Set records a start.
func (s *OnedStarts) Set(service core.ServiceName, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.times == nil {
		s.times = map[core.ServiceName]time.Time{}
	}
	s.times[service] = at
}

// Of returns the newest known start, which may be one in an earlier container, or the zero time.
func (s *OnedStarts) Of(service core.ServiceName) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.times[service]
}
