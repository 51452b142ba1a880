package release

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// maxKillRounds bounds how often killNamespace repeats its search. Each round takes milliseconds.
const maxKillRounds = 20

// killNamespace kills all other processes of the PID namespace whose init is p, in whatever cgroup
// they are. It reports whether all of them are dying. The kernel kills them too, but only after the
// init has closed its files, and that may wait for a disk. One of them may be an operator's shell.
// Nothing of a contained service may run (I5).
func (p Process) killNamespace() bool {
	return p.killNamespaceExcept(func(int) bool { return false })
}

// killNamespaceExcept is killNamespace for the processes that are not spared.
func (p Process) killNamespaceExcept(isSpared func(pid int) bool) bool {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/pid", p.PID)) // while it is open, no other namespace gets its number
	if err != nil {
		return hasExited(err)
	}
	defer func() { _ = namespace.Close() }()
	name, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", namespace.Fd()))
	if err != nil {
		return false
	}
	// This check comes after the namespace was opened, so that it is not that of a later process
	// with the same PID.
	if alive, err := p.Alive(); err != nil || !alive {
		return err == nil
	}
	if isInit, err := p.isNamespaceInit(); err != nil || !isInit {
		return err == nil // its namespace is shared with other programs, which do not belong to the service
	}
	// One round may miss a child whose parent exits at the same time, so it takes two without a
	// find.
	empty := 0
	for range maxKillRounds {
		switch found, err := p.killOthers(name, isSpared); {
		case err != nil:
			return false
		case found:
			empty = 0
		default:
			empty++
		}
		if empty == 2 {
			return true
		}
	}
	return false
}

// isNamespaceInit reports whether the process has PID 1 in a namespace below this one.
func (p Process) isNamespaceInit() (bool, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID))
	if err != nil {
		return false, fmt.Errorf("read process %d: %w", p.PID, err)
	}
	pids := namespacePIDs(string(text))
	if len(pids) == 0 {
		return false, fmt.Errorf("read process %d: status has no NSpid", p.PID)
	}
	return len(pids) > 1 && pids[len(pids)-1] == "1", nil
}

// killOthers kills the other processes of a PID namespace. It reports whether it found any that was
// not dying already.
func (p Process) killOthers(namespace string, isSpared func(pid int) bool) (found bool, err error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return false, fmt.Errorf("list processes: %w", err)
	}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == p.PID {
			continue
		}
		other, err := ProcessOf(pid)
		if err != nil { // it has exited
			continue
		}
		// The namespace of a process with more permissions than this program can't be read. No process of a
		// container has more.
		if its, err := os.Readlink("/proc/" + entry.Name() + "/ns/pid"); err != nil || its != namespace || other.isDying() {
			continue
		}
		if isSpared(pid) {
			continue
		}
		found = true
		if err := other.Signal(sigKill); err != nil {
			return true, err
		}
	}
	return found, nil
}

// namespacePIDs returns the PIDs of a process, from /proc/PID/status: the one in this PID
// namespace, and one for each namespace below it.
func namespacePIDs(status string) []string {
	for line := range strings.Lines(status) {
		if pids, ok := strings.CutPrefix(line, "NSpid:"); ok {
			return strings.Fields(pids)
		}
	}
	return nil
}
