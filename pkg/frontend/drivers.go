package frontend

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/faststart/driver"
)

// Exec runs a command in a container, and returns its exit code and output.
type Exec func(ctx context.Context, argv []string) (code int, output string, err error)

// Root in the container decides what the program prints, and each report of the node has it.
const (
	maxDrivers    = 16
	maxDriverText = 100
)

// FailedDrivers waits until OpenNebula's drivers have loaded, and returns a sentence for each one
// that can't start. It returns none for a container without keepone's setup, where oned itself
// ends if a driver fails. An error means that it is not known.
func FailedDrivers(ctx context.Context, exec Exec) ([]string, error) {
	ctx, cancel := clock.WithTimeout(ctx, driver.SettleLimit+askLimit)
	defer cancel()
	code, output, err := exec(ctx, []string{"/bin/sh", "-c", `[ ! -x "$0" ] || exec "$0" drivers`, program})
	if err != nil || code != driver.ExitFailed {
		return nil, err
	}
	var failed []string
	for line := range strings.Lines(output) {
		if line = strings.TrimSpace(line); line != "" && len(failed) < maxDrivers {
			failed = append(failed, core.Truncate(line, maxDriverText))
		}
	}
	return failed, nil
}

// Each look starts a process in the container, so a healthy front-end gets few of them.
const (
	driversEvery       = time.Minute
	failedDriversEvery = 10 * time.Second
)

// DriverWatch knows which drivers of the front-ends on this node can't start. The zero value is
// ready for use.
type DriverWatch struct {
	mu     sync.Mutex
	failed map[core.ServiceName][]string
}

// Failed returns the newest result of FailedDrivers for each front-end that has any.
func (w *DriverWatch) Failed() map[core.ServiceName][]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.failed)
}

// look is when the drivers of one run are looked at next.
type look struct {
	epoch core.Epoch
	run   int
	due   time.Time
}

// Run looks at the drivers of each front-end that this boot runs: after its start, and then at
// intervals. It returns when ctx ends.
func (w *DriverWatch) Run(ctx context.Context, boot core.BootID, watch func() (core.State, <-chan struct{}), exec func(core.ServiceName) Exec) {
	looks := map[core.ServiceName]look{}
	for ctx.Err() == nil {
		state, changed := watch()
		wait := clock.Ever
		for _, name := range state.ServiceNames() {
			spec, g := state.Spec.Service(name), state.Services[name].Grant
			if spec == nil || !spec.IsFrontEnd() || g == nil || g.BootID != boot || g.Phase != core.PhaseRunning {
				delete(looks, name)
				w.set(name, nil)
				continue
			}
			next, known := looks[name]
			if !known || next.epoch != g.Epoch || next.run != g.Run || !clock.Now(ctx).Before(next.due) {
				pause := w.look(ctx, name, exec(name))
				next = look{g.Epoch, g.Run, clock.Now(ctx).Add(pause)}
				looks[name] = next
			}
			if left := max(0, -clock.Since(ctx, next.due)); wait == clock.Ever || left < wait {
				wait = left
			}
		}
		_, _ = clock.Wait(ctx, wait, changed)
	}
}

// look returns the pause until the next one. After an error the last result stays.
func (w *DriverWatch) look(ctx context.Context, name core.ServiceName, exec Exec) time.Duration {
	failed, err := FailedDrivers(ctx, exec)
	if err == nil {
		w.set(name, failed)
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
