package release

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// initInfo describes a container's init: its executable, its shutdown signal, and whether it
// handles that signal yet.
type initInfo struct {
	executable    string
	signal        int
	handlesSignal bool
}

// systemdShutdownSignal is SIGRTMIN+3. As an init, systemd shuts down when it gets it (systemd(1)).
const systemdShutdownSignal = 37

// ShutDown sends the shutdown signal to a container's init and waits until it has exited. The kernel drops a
// signal that an init neither handles nor blocks, as right after its start. So the signal is sent again when the
// init begins to handle it. Otherwise it is sent once: some programs take a second signal as a request to exit at
// once.
func (p Process) ShutDown(ctx context.Context, signal int) error {
	last := p.readInitInfo(signal)
	if err := p.Signal(last.signal); err != nil {
		return err
	}
	for {
		turn, cancel := context.WithTimeout(ctx, waitPoll)
		err := p.Wait(turn)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
		now := p.readInitInfo(signal)
		if now.handlesSignal && now != last {
			if err := p.Signal(now.signal); err != nil {
				return err
			}
		}
		last = now
	}
}

// readInitInfo reports that a process that can't be read does not handle the signal.
func (p Process) readInitInfo(signal int) initInfo {
	executable, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", p.PID))
	if err != nil {
		return initInfo{signal: signal}
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID))
	if err != nil {
		return initInfo{signal: signal}
	}
	info := parseInitInfo(string(status), signal)
	info.executable = executable
	return info
}

// parseInitInfo reads /proc/PID/status. The default shutdown signal of LXC is SIGPWR. For systemd
// it means a power failure, and on Debian it does nothing. So an init that blocks systemd's own
// signal gets that one, as lxc-stop does it.
func parseInitInfo(status string, signal int) initInfo {
	if signal == int(unix.SIGPWR) && signalIn(status, "SigBlk", systemdShutdownSignal) {
		return initInfo{signal: systemdShutdownSignal, handlesSignal: true}
	}
	return initInfo{signal: signal, handlesSignal: signalIn(status, "SigCgt", unix.Signal(signal)) || signalIn(status, "SigBlk", unix.Signal(signal))}
}
