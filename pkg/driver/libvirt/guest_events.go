package libvirt

import (
	"bufio"
	"cmp"
	"context"
	"maps"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"syscall"
	"time"
)

// This file follows libvirt's events, because its logs show neither that a guest has panicked, nor that a watchdog has reset one.

// GuestFault is a failure within a guest.
type GuestFault string

// The values of GuestFault.
const (
	GuestPanic    GuestFault = "panic"
	GuestWatchdog GuestFault = "watchdog"
)

const (
	// FaultValid is how long a fault that has left the VM's process alive is listed. Further ones of that VM are ignored meanwhile,
	// because any guest can cause them.
	FaultValid = time.Hour
	// panicTime is more than libvirt needs from a panic until it logs the crash.
	panicTime = 10 * time.Second
	// reconnectAfter is the pause after libvirt was not reachable.
	reconnectAfter = 5 * time.Second
)

// faultLine matches the output of `virsh event` for a panic, and for a watchdog with the action reset.
var faultLine = regexp.MustCompile(`^event '(?:lifecycle|(watchdog))' for domain '?([^' ]+?)'?: (?:Crashed .*|reset)$`)

// FollowGuests records the faults of guests for Crashes, until ctx is canceled.
func (l *CrashLog) FollowGuests(ctx context.Context) {
	runtime.LockOSThread() // virsh is killed when the thread that has started it exits
	defer runtime.UnlockOSThread()
	for {
		if !IsUnused(RunDir) {
			l.followOnce(ctx)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(reconnectAfter):
		}
	}
}

// followOnce returns when the connection to libvirt is closed. It reports no failure, because a panic is still restarted as a crash,
// and other checks report a libvirt that does not respond.
func (l *CrashLog) followOnce(ctx context.Context) {
	virsh := exec.CommandContext(ctx, "virsh", "--readonly", "--quiet", "--connect", "qemu:///system", "event", "--all", "--loop")
	virsh.Env = append(virsh.Environ(), "LC_ALL=C")
	virsh.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := virsh.StdoutPipe()
	if err != nil || virsh.Start() != nil {
		return
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		l.noteEvent(lines.Text(), time.Now())
	}
	_ = virsh.Process.Kill() // it has usually exited
	_ = virsh.Wait()
}

func (l *CrashLog) noteEvent(line string, now time.Time) {
	match := faultLine.FindStringSubmatch(line)
	if match == nil {
		return
	}
	vm, isOurs := idOf(match[2])
	if !isOurs {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.faults == nil {
		l.faults = map[int]Crash{}
		l.panics = map[int]time.Time{}
	}
	fault := Crash{VM: vm, At: now.UTC().Truncate(time.Millisecond), Since: Survived, Fault: GuestWatchdog}
	if match[1] == "" {
		fault.Fault = GuestPanic
		l.panics[vm] = now
	}
	if _, isListed := l.faults[vm]; !isListed {
		l.faults[vm] = fault
	}
}

// withFaults marks the crashes that a panic has caused, and appends the other faults. The caller holds the lock.
func (l *CrashLog) withFaults(crashes []Crash, now time.Time) []Crash {
	maps.DeleteFunc(l.faults, func(_ int, fault Crash) bool { return now.Sub(fault.At).Abs() > FaultValid })
	maps.DeleteFunc(l.panics, func(_ int, at time.Time) bool { return now.Sub(at).Abs() > CrashValid })
	all := slices.Clone(crashes)
	for i, crash := range all {
		if crash.At.Sub(l.panics[crash.VM]).Abs() >= panicTime {
			continue
		}
		all[i].Fault = GuestPanic
		if fault := l.faults[crash.VM]; fault.Fault == GuestPanic && crash.At.Sub(fault.At).Abs() < panicTime {
			delete(l.faults, crash.VM)
		}
	}
	for _, fault := range slices.SortedFunc(maps.Values(l.faults), func(a, b Crash) int { return cmp.Compare(a.VM, b.VM) }) {
		mayBecomeCrash := fault.Fault == GuestPanic && now.Sub(fault.At) < panicTime
		if !mayBecomeCrash {
			all = append(all, fault)
		}
	}
	return all
}
