package guard

import (
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// realtimePriority is above every ordinary process and below the kernel's own threads, such as
	// those for watchdogs and migration.
	realtimePriority = 20
	// gcPercent keeps the heap near the runtime's minimum of 1 MB. A memory limit would not help:
	// it counts memory that Go has reserved and never used. Below that, the collector runs all the
	// time.
	gcPercent = 25
)

// Harden locks the guard in memory and gives it real-time priority. Otherwise a node that swaps or
// is overloaded would miss heartbeats and lose its leases. It also keeps the keys out of core
// dumps. What is not permitted, as in a container, is logged and left out.
func Harden(log *slog.Logger) {
	debug.SetGCPercent(gcPercent)
	runtime.GOMAXPROCS(min(2, runtime.NumCPU())) // one for the loop, one for containments
	if err := setRealtime(); err != nil {
		log.Warn("no real-time priority for the guard: an overloaded node may lose its leases", "err", err)
	}
	// MCL_ONFAULT locks only pages that are used. Go reserves much more than that.
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		log.Warn("the guard's memory is not locked: a node that swaps may lose its leases", "err", err)
	}
	if err := lockProgram(); err != nil {
		log.Warn("the guard's program is not locked in memory: it can't stop services while the root disk hangs", "err", err)
	}
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // never fails
}

// setRealtime sets the priority of all threads. Later threads inherit it.
//
// The policy is SCHED_RR, under which threads of one priority take turns. In Go's runtime a thread
// may spin until another one has done its part. With SCHED_FIFO and one processor, that other
// thread would never run.
func setRealtime() error {
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return fmt.Errorf("list threads: %w", err)
	}
	for _, task := range tasks {
		tid, err := strconv.Atoi(task.Name())
		if err != nil {
			continue
		}
		attr := unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_RR, Priority: realtimePriority}
		if err := unix.SchedSetAttr(tid, &attr, 0); err != nil {
			return fmt.Errorf("set scheduling: %w", err)
		}
	}
	return nil
}

// lockProgram reads the whole program into memory and keeps it there. The code that contains a service may run for
// the first time when a lease expires. If it had to be read from a disk that hangs, the service would continue
// (I5).
func lockProgram() error {
	own, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return fmt.Errorf("find program: %w", err)
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return fmt.Errorf("read mappings: %w", err)
	}
	for line := range strings.Lines(string(maps)) {
		var start, end uintptr
		fields := strings.Fields(line) // START-END, access, offset, device, inode, path
		if len(fields) < 6 || fields[5] != own || fields[1][1] == 'w' {
			continue
		}
		if _, err := fmt.Sscanf(fields[0], "%x-%x", &start, &end); err != nil {
			return fmt.Errorf("read mapping %q: %w", line, err)
		}
		if _, _, errno := unix.Syscall(unix.SYS_MLOCK, start, end-start, 0); errno != 0 {
			return fmt.Errorf("lock program: %w", errno)
		}
	}
	return nil
}
