package guard

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
)

// Watchdog is a running watchdog. It resets the node unless it is petted within its timeout. That
// stops a service that the guard can't contain (I5).
type Watchdog interface {
	KeepAlive() error
	// Timeout returns the timeout that the device really uses. An error explains why the watchdog can't be relied
	// on. It must be petted all the same.
	Timeout() (time.Duration, error)
	CausedReset() bool   // it caused the last reset of the node
	Stop() error         // after an error it is still running
	CloseRunning() error // closes the device. The watchdog keeps running
}

// WatchdogConf is the watchdog that the guard must use. An empty device means none.
type WatchdogConf struct {
	Device  string
	Timeout time.Duration
}

// watchdogState is the guard's watchdog. Only the loop's goroutine uses it: a loop that hangs must
// not be petted for.
type watchdogState struct {
	device      Watchdog // nil if none is open
	conf        WatchdogConf
	retryAt     boottime.Time // it is not opened before
	reason      string        // why it is not armed. Empty if it is, or if none is configured
	causedReset bool
}

// retryWatchdog is the time between two attempts to open a watchdog. It is far below any timeout,
// because the device may be running already.
const retryWatchdog = 2 * time.Second

// timeout returns the timeout of the watchdog, or 0 if none is armed.
func (w *watchdogState) timeout() time.Duration {
	if w.device == nil {
		return 0
	}
	timeout, err := w.device.Timeout()
	if err != nil {
		return 0
	}
	return timeout
}

// updateWatchdog opens or closes the watchdog according to guard.conf, and pets it. An open watchdog is always armed.
func (g *Guard) updateWatchdog(now boottime.Time) {
	want, w := g.conf.Watchdog, &g.watchdog
	// I5: a service that started under this watchdog relies on it, so it stays until none does.
	if w.device != nil && w.conf != want && !g.services.needWatchdog(now) {
		g.replaceWatchdog(want)
	}
	switch {
	case w.device == nil && want.Device == "":
		w.reason = ""
		g.problems.report(armWatchdog, nil)
	case w.device == nil && now >= w.retryAt:
		g.openWatchdog(now, want)
	}
	g.petWatchdog(now)
}

const armWatchdog = "arm the watchdog" // a problem

// openWatchdog waits while a containment is overdue. The guard would not pet the watchdog, which
// would reset the node at a time that nothing else expects.
func (g *Guard) openWatchdog(now boottime.Time, want WatchdogConf) {
	if g.OpenWatchdog == nil || g.services.overdue(now) {
		return
	}
	device, err := g.OpenWatchdog(want.Device, want.Timeout)
	if err != nil {
		g.watchdog.retryAt = now.Add(retryWatchdog)
		g.watchdogNotArmed(err)
		return
	}
	g.watchdog = watchdogState{device: device, conf: want, causedReset: device.CausedReset()}
	timeout, err := device.Timeout()
	if err != nil {
		g.watchdogNotArmed(err)
		return
	}
	g.problems.report(armWatchdog, nil)
	g.problems.log.Info("watchdog armed", "device", want.Device, "timeout", timeout, "caused_last_reset", g.watchdog.causedReset)
}

// petWatchdog pets the watchdog unless a containment is overdue (I5). After an error the device is
// opened again.
func (g *Guard) petWatchdog(now boottime.Time) {
	if g.watchdog.device == nil || g.services.overdue(now) {
		return
	}
	if err := g.watchdog.device.KeepAlive(); err != nil {
		_ = g.watchdog.device.CloseRunning()
		g.watchdog.device = nil
		g.watchdogNotArmed(err)
	}
}

func (g *Guard) watchdogNotArmed(err error) {
	g.watchdog.reason = err.Error()
	g.problems.report(armWatchdog, err)
}

// replaceWatchdog stops the watchdog, so that another one can be opened. One that can't be stopped
// is kept and petted.
func (g *Guard) replaceWatchdog(want WatchdogConf) {
	if err := g.watchdog.device.Stop(); err != nil {
		g.watchdog.conf = want
		g.problems.log.Warn("the watchdog can't be stopped: the guard keeps using it with its old timeout", "err", err)
		return
	}
	g.watchdogStopped()
	g.watchdog = watchdogState{}
}

// closeWatchdog is the last step of an exiting guard. While a service needs the watchdog, the watchdog stays armed
// (I5). The next guard opens it in time. If none starts, a reset stops the service.
func (g *Guard) closeWatchdog() {
	if g.watchdog.device == nil {
		return
	}
	now := g.Node.Now()
	g.collectResults(now)
	g.readRecords(now)
	var err error
	if !g.services.needWatchdog(now) {
		if err = g.watchdog.device.Stop(); err == nil {
			g.watchdogStopped()
			return
		}
	}
	timeout, _ := g.watchdog.device.Timeout()
	g.problems.log.Warn("the watchdog keeps running: it resets this node unless a guard starts in time",
		"timeout", timeout, "stop_err", err, "close_err", g.watchdog.device.CloseRunning())
}

// watchdogStopped revokes the leases that were given while the watchdog was armed.
func (g *Guard) watchdogStopped() {
	g.problems.log.Info("watchdog stopped", "device", g.watchdog.conf.Device)
	g.leases.Revoke()
	g.saveLeases()
}

func (g *Guard) watchdogStatus() WatchdogStatus {
	w := &g.watchdog
	st := WatchdogStatus{Device: g.conf.Watchdog.Device, Reason: w.reason, CausedReset: w.causedReset}
	if w.device != nil {
		st.Device, st.Timeout = w.conf.Device, w.timeout()
		st.Armed = st.Timeout > 0
	}
	if st.Device != "" && !st.Armed && st.Reason == "" {
		st.Reason = fmt.Sprintf("%s is not open yet", st.Device)
	}
	return st
}
