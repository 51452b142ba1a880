package container

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// shellIdleTimeout is how long a shell counts as work after the last input on its terminal. A forgotten shell must not
// delay the restart after a crash.
const shellIdleTimeout = 15 * time.Minute

var (
	// packageManagers does not list unattended-upgrades, which has a permanent process. It runs dpkg.
	packageManagers = []string{"apt", "apt-get", "aptitude", "dpkg", "dnf", "yum", "rpm", "zypper"}
	// rubyTools need oned to be stopped, or run during its upgrade.
	rubyTools = []string{"onedb", "onecfg"}
	shells    = []string{"sh", "ash", "bash", "dash", "fish", "ksh", "tcsh", "zsh"}
)

// Work returns a process in the container of a service that shows an operator at work, or the zero Work. It reads the
// node's /proc, so it needs nothing from the container.
func (c *Containers) Work(service core.ServiceName) (core.Work, error) {
	record, err := release.Load(c.RunDir, service)
	if err != nil {
		return core.Work{}, err
	}
	pids, err := record.Processes()
	if err != nil {
		return core.Work{}, err
	}
	return workOf(pids, time.Now()), nil
}

// workOf returns the work of one of the processes. It prefers a program to a shell, and skips processes that have exited.
func workOf(pids []int, now time.Time) core.Work {
	var found core.Work
	for _, pid := range pids {
		p, err := readProcess(pid)
		switch {
		case err != nil, p.isZombie:
		case slices.Contains(packageManagers, p.name):
			return core.Work{Kind: core.WorkProgram, Name: p.name}
		case p.name == "ruby" || slices.Contains(rubyTools, p.name):
			if tool := rubyTool(p.arguments()); tool != "" {
				return core.Work{Kind: core.WorkProgram, Name: tool}
			}
		case slices.Contains(shells, p.name) && p.hadInputSince(now.Add(-shellIdleTimeout)) && isInteractive(p.arguments()):
			found = core.Work{Kind: core.WorkShell, Name: p.name}
		}
	}
	return found
}

type process struct {
	pid      int
	name     string
	isZombie bool
	terminal uint64 // device number of its controlling terminal; 0 without one
}

// readProcess reads /proc/PID/stat: "PID (NAME) STATE PARENT GROUP SESSION TERMINAL …". The name may contain any character.
func readProcess(pid int) (process, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return process{}, err
	}
	stat := string(text)
	begin, end := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')')
	fields := strings.Fields(stat[end+1:])
	if begin < 0 || end < begin || len(fields) < 5 {
		return process{}, fmt.Errorf("read process %d: unknown format", pid)
	}
	terminal, err := strconv.ParseInt(fields[4], 10, 32)
	return process{pid: pid, name: stat[begin+1 : end], isZombie: fields[0] == "Z", terminal: uint64(uint32(terminal))}, err
}

// arguments returns the command line without the program.
func (p process) arguments() []string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.pid)) // empty if the process has exited
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")[1:]
}

// hadInputSince reports whether the standard input is the controlling terminal, and a program has read from it since then.
// Output does not count, because `top` or `tail -f` may have been forgotten.
func (p process) hadInputSince(since time.Time) bool {
	if p.terminal == 0 {
		return false
	}
	var input unix.Statx_t
	// The input may be a file on a share that hangs, so only cached attributes are read.
	err := unix.Statx(unix.AT_FDCWD, fmt.Sprintf("/proc/%d/fd/0", p.pid), unix.AT_STATX_DONT_SYNC, unix.STATX_ATIME, &input)
	if err != nil || unix.Mkdev(input.Rdev_major, input.Rdev_minor) != p.terminal {
		return false
	}
	return time.Unix(input.Atime.Sec, 0).After(since)
}

// isInteractive reports whether a shell with these arguments reads commands from its terminal. A script and the command
// of -c are arguments that are not options.
func isInteractive(arguments []string) bool {
	return !slices.ContainsFunc(arguments, func(a string) bool { return !strings.HasPrefix(a, "-") })
}

// rubyTool returns which of rubyTools the interpreter runs, or "".
func rubyTool(arguments []string) string {
	if len(arguments) == 0 || !slices.Contains(rubyTools, path.Base(arguments[0])) {
		return ""
	}
	return path.Base(arguments[0])
}
