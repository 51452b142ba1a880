package vmlab

import (
	"fmt"
	"os"
	"time"
)

// libfaketime changes the time that qemu sees, and thereby all clocks and timers that it emulates. The guest's kernel
// calibrates the processor's counter against those.
const libfaketime = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1"

// clockEnv returns the environment that gives qemu the result of lab.Node.Clock.
func clockEnv(slowdown int, behind time.Duration) []string {
	if slowdown == 1 {
		return nil
	}
	return []string{
		"LD_PRELOAD=" + libfaketime,
		fmt.Sprintf("FAKETIME=-%.3f x%g", behind.Seconds(), 1/float64(slowdown)),
		"NO_FAKE_STAT=1",
	}
}

// relaxTimers lets the main loop of qemu wake up late by one tick of the guest. libfaketime does not stretch a poll of
// less than a second, so the loop would wake up too early many times for each tick. qemu resets the value at its start.
func relaxTimers(pid int) {
	const tick = 4 * time.Millisecond
	// Without the permission, the machine is only slower.
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/timerslack_ns", pid), fmt.Append(nil, tick.Nanoseconds()), 0o600)
}
