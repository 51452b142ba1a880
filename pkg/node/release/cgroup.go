package release

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cgroupFS reads and writes the files of cgroup v2.
type cgroupFS struct {
	proc          string
	anyFileSystem bool                                 // for tests: the tree is not on cgroup2
	signal        func(pid int, sig unix.Signal) error // for tests
}

// Populated implements cgroupTree. The kernel counts nested cgroups too.
func (c cgroupFS) Populated(path string) (bool, error) {
	if !filepath.IsAbs(path) {
		return true, fmt.Errorf("read cgroup: %q is not an absolute path", path)
	}
	text, err := os.ReadFile(filepath.Join(path, "cgroup.events"))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV) {
		return c.checkAbsent(path)
	}
	if err != nil {
		return true, fmt.Errorf("read cgroup: %w", err)
	}
	return parsePopulated(string(text))
}

// checkAbsent returns false if the cgroup does not exist. That counts only where cgroup v2 is
// mounted: without it, nothing is known about processes.
func (c cgroupFS) checkAbsent(path string) (bool, error) {
	if _, err := os.Stat(path); err == nil {
		return true, fmt.Errorf("read cgroup: %s has no cgroup.events", path)
	}
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		var st unix.Statfs_t
		switch err := unix.Statfs(dir, &st); {
		case err == nil && (c.anyFileSystem || st.Type == unix.CGROUP2_SUPER_MAGIC):
			return false, nil
		case err == nil:
			return true, fmt.Errorf("read cgroup: %s is not on cgroup v2", path)
		case !errors.Is(err, unix.ENOENT) || dir == "/":
			return true, fmt.Errorf("read cgroup %s: %w", path, err)
		}
	}
}

func parsePopulated(events string) (bool, error) {
	for line := range strings.Lines(events) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), "populated "); ok {
			return value != "0", nil
		}
	}
	return true, errors.New("read cgroup: cgroup.events has no line \"populated\"")
}

// Kill implements cgroupTree. No fork escapes cgroup.kill, and it also kills frozen and stopped
// processes. Kernels before 5.14 do not have it. There the processes are killed one by one, in a
// frozen cgroup, so that they can't fork.
func (c cgroupFS) Kill(path string) error {
	err := writeControlFile(path, "cgroup.kill", "1")
	if err == nil {
		return nil
	}
	if _, gone := os.Stat(path); errors.Is(gone, fs.ErrNotExist) {
		return nil
	}
	wasFrozen := c.IsFrozen(path)
	_ = c.SetFrozen(path, true)
	each := c.killEach(path)
	if !wasFrozen { // I5: a process of a paused container that was missed must not continue
		_ = c.SetFrozen(path, false)
	}
	if each != nil && !errors.Is(err, fs.ErrNotExist) {
		each = errors.Join(err, each)
	}
	return each
}

// SetFrozen implements cgroupTree. After a freeze, no thread in the cgroup or below it returns from the kernel. That
// includes threads that wait for a disk, although cgroup.events does not count them as frozen yet.
func (cgroupFS) SetFrozen(path string, frozen bool) error {
	if frozen {
		return writeControlFile(path, "cgroup.freeze", "1")
	}
	return writeControlFile(path, "cgroup.freeze", "0")
}

// IsFrozen implements cgroupTree.
func (cgroupFS) IsFrozen(path string) bool {
	text, err := os.ReadFile(filepath.Join(path, "cgroup.freeze"))
	return err == nil && strings.TrimSpace(string(text)) == "1"
}

// KillOutsiders implements cgroupTree. It returns an error if the init itself is not in the cgroup.
func (c cgroupFS) KillOutsiders(path string, init Process) error {
	members, err := c.pids(path)
	if err != nil {
		return err
	}
	if !slices.Contains(members, init.PID) {
		return fmt.Errorf("the container's init is not running in %s", path)
	}
	isMember := func(pid int) bool {
		if err == nil && !slices.Contains(members, pid) {
			members, err = c.pids(path) // a fork may have been under way during the freeze
		}
		return err != nil || slices.Contains(members, pid)
	}
	if !init.killNamespaceExcept(isMember) {
		return fmt.Errorf("a process of the container outside of %s can't be killed", path)
	}
	return err
}

// writeControlFile writes to a file of the kernel. It never creates one.
func writeControlFile(cgroup, file, text string) error {
	f, err := os.OpenFile(filepath.Join(cgroup, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// killEach sends SIGKILL to each process of the cgroup once.
func (c cgroupFS) killEach(path string) error {
	pids, err := c.pids(path)
	errs := []error{err}
	for _, pid := range pids {
		if c.signal != nil {
			errs = append(errs, c.signal(pid, unix.SIGKILL))
			continue
		}
		errs = append(errs, c.killMember(path, pid))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("kill cgroup: %w", err)
	}
	return nil
}

// killMember kills a process of the cgroup. The PID may have been reused since it was listed. So
// the cgroup is listed again while a pidfd is held.
func (c cgroupFS) killMember(path string, pid int) error {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return ignoreExited(err)
	}
	defer func() { _ = unix.Close(fd) }()
	pids, err := c.pids(path)
	if err != nil {
		return err
	}
	if !slices.Contains(pids, pid) {
		return nil
	}
	return ignoreExited(unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0))
}

func ignoreExited(err error) error {
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	return err
}

// pids lists the processes of the cgroup and of those below it. Processes of other PID namespaces
// are left out.
func (c cgroupFS) pids(path string) ([]int, error) {
	all, err := listCgroup(path, "cgroup.procs")
	return slices.DeleteFunc(all, func(pid int) bool { return pid <= 0 }), err
}

// HasProcess reports whether a process belongs to the service's container: it is in the cgroup of the
// record, or below it.
func (r Record) HasProcess(pid int) (bool, error) {
	if pid <= 0 || r.Cgroups.Container == "" {
		return false, nil
	}
	pids, err := listCgroup(r.Cgroups.Container, "cgroup.procs")
	return slices.Contains(pids, pid), err
}

// listCgroup returns the numbers in a file of the cgroup and of those below it. The number is 0 for
// a process of another PID namespace.
func listCgroup(path, file string) ([]int, error) {
	var pids []int
	err := filepath.WalkDir(path, func(dir string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) || (err == nil && !entry.IsDir()) {
			return nil
		}
		if err != nil {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, file))
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENODEV) {
			return nil
		}
		for _, field := range strings.Fields(string(text)) {
			if pid, err := strconv.Atoi(field); err == nil {
				pids = append(pids, pid)
			}
		}
		return err
	})
	if err != nil {
		return pids, fmt.Errorf("list cgroup: %w", err)
	}
	return pids, nil
}

// AllDying implements cgroupTree. A thread that can't be read may still run. So may a process that
// the kernel counts and does not list.
func (c cgroupFS) AllDying(path string) bool {
	populated, err := c.Populated(path)
	if err != nil || !populated {
		return err == nil
	}
	threads, err := listCgroup(path, "cgroup.threads")
	if err != nil || len(threads) == 0 {
		return false
	}
	return !slices.ContainsFunc(threads, func(tid int) bool {
		return tid <= 0 || !isThreadDying(filepath.Join(c.proc, strconv.Itoa(tid)))
	})
}

// maxSurvivors is how many processes Survivors describes.
const maxSurvivors = 8

// Survivors implements cgroupTree.
func (c cgroupFS) Survivors(path string) []string {
	pids, _ := c.pids(path)
	var described []string
	for _, pid := range pids[:min(len(pids), maxSurvivors)] {
		dir := filepath.Join(c.proc, strconv.Itoa(pid))
		text, _ := os.ReadFile(filepath.Join(dir, "stat"))
		stat, err := parseStat(string(text))
		if err != nil {
			continue
		}
		wchan, _ := os.ReadFile(filepath.Join(dir, "wchan"))
		described = append(described, fmt.Sprintf("pid %d (%s) in state %c at %s", pid, stat.comm, stat.state, wchan))
	}
	return described
}

// killInterval is the time between two attempts to kill a cgroup. cgroup.kill is atomic. Without
// it, an attempt may miss a fork.
const killInterval = 100 * time.Millisecond
