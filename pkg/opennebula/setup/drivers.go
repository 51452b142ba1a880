package setup

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/driver"
)

// Root in the container controls what the program prints, and each report of the node includes that output.
const (
	maxDrivers    = 16
	maxDriverText = 100
)

// FailedDrivers waits until OpenNebula's drivers have loaded, and returns a sentence for each one that can't start. It
// returns none for a container without keepone's setup, where oned itself exits if a driver fails. An error means that the
// state of the drivers is unknown.
func FailedDrivers(ctx context.Context, exec container.Exec) ([]string, error) {
	ctx, cancel := clock.WithTimeout(ctx, driver.SettleLimit+askTimeout)
	defer cancel()
	code, output, err := exec(ctx, []string{"/bin/sh", "-c", `[ ! -x "$0" ] || exec "$0" drivers`, program})
	if err != nil || code != driver.ExitFailed {
		return nil, err
	}
	var failed []string
	for line := range strings.Lines(output) {
		line = strings.TrimSpace(line)
		if line != "" && len(failed) < maxDrivers {
			failed = append(failed, core.Truncate(line, maxDriverText))
		}
	}
	return failed, nil
}

// Each check starts a process in the container, so a healthy front-end is checked rarely.
const (
	driversEvery       = time.Minute
	failedDriversEvery = 10 * time.Second
)

// DriverWatch tracks which drivers of the front-ends on this node can't start. The zero value is ready for use.
type DriverWatch struct {
	mu     sync.Mutex
	failed map[core.ServiceName][]string
	// record is called with each result; nil: nothing is called.
	record func(ctx context.Context, service core.ServiceName, failed []string)
}

// Failed returns the newest result of FailedDrivers for each front-end that has any.
func (w *DriverWatch) Failed() map[core.ServiceName][]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.failed)
}

// nextPoll is the time of the next check of the drivers, for one run of a front-end.
type nextPoll struct {
	epoch core.Epoch
	run   int
	due   time.Time
}

// Run checks the drivers of each front-end on this node: after its start, and then at intervals. It returns when ctx is
// canceled.
func (w *DriverWatch) Run(ctx context.Context, boot core.BootID, watch func() (core.State, <-chan struct{}), exec func(core.ServiceName) container.Exec) {
	polls := map[core.ServiceName]nextPoll{}
	for ctx.Err() == nil {
		state, changed := watch()
		wait := clock.Ever
		for _, name := range state.ServiceNames() {
			g := state.Services[name].Grant
			if !access.HoldsFrontEnd(state, name, boot) || g.Phase != core.PhaseRunning {
				delete(polls, name)
				w.set(name, nil)
				continue
			}
			next, known := polls[name]
			isSameRun := known && next.epoch == g.Epoch && next.run == g.Run
			if !isSameRun || !clock.Now(ctx).Before(next.due) {
				pause := w.poll(ctx, name, exec(name))
				next = nextPoll{g.Epoch, g.Run, clock.Now(ctx).Add(pause)}
				polls[name] = next
			}
			if left := max(0, -clock.Since(ctx, next.due)); wait == clock.Ever || left < wait {
				wait = left
			}
		}
		_, _ = clock.Wait(ctx, wait, changed)
	}
}

// poll returns the pause until the next one. After an error the last result stays.
func (w *DriverWatch) poll(ctx context.Context, name core.ServiceName, exec container.Exec) time.Duration {
	failed, err := FailedDrivers(ctx, exec)
	if err == nil {
		w.set(name, failed)
	}
	if err == nil && w.record != nil {
		w.record(ctx, name, failed)
	}
	if len(failed) > 0 {
		return failedDriversEvery
	}
	return driversEvery
}

func (w *DriverWatch) set(name core.ServiceName, failed []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(failed) == 0 {
		delete(w.failed, name)
		return
	}
	if w.failed == nil {
		w.failed = map[core.ServiceName][]string{}
	}
	w.failed[name] = failed
}

// recordDrivers adds an event to the history if the drivers that can't start have changed.
func (s *Server) recordDrivers(ctx context.Context, service core.ServiceName, failed []string) {
	s.recordFault(ctx, service, driverFault, opennebula.DriverFault(failed), opennebula.DriverAdvice)
}

// workDrivers is the work by which a holder checks for OpenNebula drivers that can't start.
const workDrivers = "opennebula-drivers"

// FaultsOf implements plugin.Inspector. It returns the drivers that can't start in a front-end. known is false for another
// service, and if its holder does not say.
func (s *Server) FaultsOf(ctx context.Context, c requests.Caller, service core.ServiceName) (failed []string, known bool) {
	state := s.Cluster.State()
	holder, err := s.HolderOf(service)
	spec := state.Spec.Service(service)
	isFrontEnd := spec != nil && spec.IsFrontEnd()
	if err != nil || holder == "" || !isFrontEnd {
		return nil, false
	}
	failed, err = requests.Ask[[]string](ctx, s.Server, c, holder, workDrivers, service, func(string) {})
	return failed, err == nil
}

func (s *Server) driversHere(ctx context.Context, _ string, service core.ServiceName, _ func(string)) ([]string, error) {
	return FailedDrivers(ctx, s.ExecIn(service))
}

// Faults implements plugin.Inspector. With the fast start, oned responds even if a driver fails.
func (*Server) Faults(ctx context.Context, exec container.Exec) ([]string, error) {
	return FailedDrivers(ctx, exec)
}

// Broken implements plugin.Inspector.
func (*Server) Broken(before, after []string) string { return driver.Broken(before, after) }
