package libvirt

import (
	"regexp"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// This file finds out whether the kernel has killed a qemu for lack of memory. libvirt logs that like any other crash.

// killWithin is how long after the kernel's decision libvirt may log the crash. A large process needs seconds to exit.
const killWithin = 2 * time.Minute

// oomKill is the kernel's decision to kill the qemu of a VM, because the whole host lacks memory.
type oomKill struct {
	vm     int
	uptime time.Duration
}

// oomLine matches the summary of a kill. The VM is named in its control group, with or without systemd's escapes. A kill
// within the limit of one control group has oom_memcg in the place of global_oom.
var oomLine = regexp.MustCompile(`(?m)\[ *(\d+\.\d+)\].*oom-kill:.*global_oom,task_memcg=[^,]*qemu(?:-|\\x2d)\d+(?:-|\\x2d)one(?:-|\\x2d)(\d+)\.`)

func parseOOMKills(kernelLog string) []oomKill {
	var kills []oomKill
	for _, match := range oomLine.FindAllStringSubmatch(kernelLog, -1) {
		uptime, badTime := time.ParseDuration(match[1] + "s")
		vm, badID := strconv.Atoi(match[2])
		if badTime == nil && badID == nil {
			kills = append(kills, oomKill{vm: vm, uptime: uptime})
		}
	}
	return kills
}

// KernelLog is the kernel's ring buffer, whose lines begin with the uptime.
type KernelLog struct {
	Text   string
	Uptime time.Duration // when it was read
}

// showsOOMKill reports whether the kernel has killed the process of a crash. now is when the log was read.
func (k KernelLog) showsOOMKill(crash Crash, now time.Time) bool {
	const clockError = 5 * time.Second
	return slices.ContainsFunc(parseOOMKills(k.Text), func(kill oomKill) bool {
		delay := crash.At.Sub(now.Add(kill.uptime - k.Uptime))
		return kill.vm == crash.VM && delay > -clockError && delay < killWithin
	})
}

// readKernelLog returns the log of this machine, or an empty one if it can't be read.
func readKernelLog() KernelLog {
	size, err := unix.Klogctl(unix.SYSLOG_ACTION_SIZE_BUFFER, nil)
	if err != nil {
		return KernelLog{}
	}
	text := make([]byte, size)
	size, err = unix.Klogctl(unix.SYSLOG_ACTION_READ_ALL, text)
	var uptime unix.Timespec
	if err != nil || unix.ClockGettime(unix.CLOCK_MONOTONIC, &uptime) != nil {
		return KernelLog{}
	}
	return KernelLog{Text: string(text[:size]), Uptime: time.Duration(uptime.Nano())}
}
