// Package boottime reads CLOCK_BOOTTIME. That clock also runs while the machine is suspended, and
// changes of the wall clock do not affect it. Leases are counted on it (I5).
package boottime

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Time is the time since this machine booted. Times of two machines can't be compared.
type Time time.Duration

// Now reads the clock. It uses RawSyscall because the call can't block. For Syscall the runtime
// would wake a thread each time.
func Now() Time {
	var ts unix.Timespec
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&ts)), 0); errno != 0 {
		panic("read CLOCK_BOOTTIME: " + errno.Error()) // Linux 2.6.39 and later always have it
	}
	return Time(ts.Nano())
}

// Add returns t plus d.
func (t Time) Add(d time.Duration) Time { return t + Time(d) }

// Sub returns t minus u.
func (t Time) Sub(u Time) time.Duration { return time.Duration(t - u) }

// Together shortens a wait of half a second or more by up to a tenth of a second. So the waits of
// this process end at the same moment and wake it once: a timer costs it more CPU than a datagram.
func Together(now Time, wait time.Duration) time.Duration {
	const shared, most = 500 * time.Millisecond, 100 * time.Millisecond
	if wait < shared {
		return wait
	}
	return wait - min(most, time.Duration(now.Add(wait))%shared) // otherwise the next wait comes closer
}
