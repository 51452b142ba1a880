package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cgroup is a lab's folder in the cgroup v2 tree. It is locked while the lab runs.
type cgroup struct {
	dir  string
	lock *os.File
}

// cgroupRoot returns where cgroup v2 is mounted.
func cgroupRoot() (string, error) {
	mounts, err := readMounts("/proc/self/mountinfo")
	if err != nil {
		return "", err
	}
	for _, m := range mounts {
		if m.fs == "cgroup2" {
			return m.point, nil
		}
	}
	return "", errors.New("cgroup v2 is not mounted: mount -t cgroup2 none /sys/fs/cgroup")
}

// openCgroup makes and locks a cgroup for a lab.
func openCgroup() (*cgroup, error) {
	root, err := cgroupRoot()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(root, fmt.Sprintf("%s%d-", workPrefix, os.Getpid()))
	if err != nil {
		return nil, fmt.Errorf("make cgroup: %w", err)
	}
	lock, err := lockFolder(dir)
	if err != nil {
		return nil, fmt.Errorf("lock cgroup %s: %w", dir, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "cgroup.kill")); err != nil {
		lock.Close()
		return nil, errors.Join(os.Remove(dir), fmt.Errorf("%w: cgroup v2 has no cgroup.kill: Linux 5.14 or later is needed", ErrUnsupported))
	}
	return &cgroup{dir: dir, lock: lock}, nil
}

// cpuTime returns the processor time of all processes that ever ran in the cgroup (cpu.stat), and 0
// if it is unknown.
func (g *cgroup) cpuTime() time.Duration {
	text, _ := os.ReadFile(filepath.Join(g.dir, "cpu.stat"))
	for line := range strings.Lines(string(text)) {
		if usec, ok := strings.CutPrefix(line, "usage_usec "); ok {
			n, _ := strconv.ParseInt(strings.TrimSpace(usec), 10, 64)
			return time.Duration(n) * time.Microsecond
		}
	}
	return 0
}

// lockFolder locks a folder. It returns an error at once if another process has the lock.
func lockFolder(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// child makes and opens a cgroup below, so that a process can be started in it.
func (g *cgroup) child(name string) (*os.File, error) {
	return openChildGroup(g.dir, name)
}

func openChildGroup(parent, name string) (*os.File, error) {
	dir := filepath.Join(parent, name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("make cgroup: %w", err)
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("open cgroup: %w", err)
	}
	return f, nil
}

// close kills all processes in the cgroup and removes it.
func (g *cgroup) close() error {
	defer g.lock.Close()
	return removeGroup(g.dir, killGrace)
}

// removeGroup kills all processes below dir, waits for their end and removes the folders. A program
// that is just being started there makes it begin again. Otherwise a node's frozen cgroup would stay,
// and the start of its next init would block all starts of processes.
func removeGroup(dir string, bound time.Duration) error {
	end := time.Now().Add(bound)
	for {
		if err := emptyGroup(dir, end, bound); err != nil {
			return err
		}
		if err := removeTree(dir); !errors.Is(err, unix.EBUSY) || time.Now().After(end) {
			return err
		}
	}
}

func emptyGroup(dir string, end time.Time, bound time.Duration) error {
	for try := 0; try == 0 || populated(dir); try++ {
		// One kill is not enough: the kernel skips a program with threads that is just calling
		// exec.
		if err := killGroup(dir); errors.Is(err, os.ErrNotExist) {
			return nil
		} else if err != nil {
			return fmt.Errorf("kill cgroup: %w", err)
		}
		for range 10 {
			if !populated(dir) {
				break
			}
			time.Sleep(2 * time.Millisecond)
		}
		if time.Now().After(end) {
			return fmt.Errorf("kill cgroup %s: processes are left after %v (uninterruptible)", dir, bound)
		}
	}
	return nil
}

func killGroup(dir string) error {
	return os.WriteFile(filepath.Join(dir, "cgroup.kill"), []byte("1"), 0)
}

// populated returns true while a process is in the cgroup or below it. Zombies do not count.
func populated(dir string) bool {
	text, err := os.ReadFile(filepath.Join(dir, "cgroup.events"))
	return err == nil && strings.Contains(string(text), "populated 1")
}

// removeTree removes empty cgroups, the deepest first. os.RemoveAll can't, because their files
// can't be removed.
func removeTree(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("list cgroup: %w", err)
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := removeTree(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	// A cgroup stays busy for a moment after its last process has ended.
	for try := 0; ; try++ {
		err = unix.Rmdir(dir)
		if !errors.Is(err, unix.EBUSY) || try == 200 {
			break
		}
		time.Sleep(2 * time.Millisecond)
	}
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("remove cgroup %s: %w", dir, err)
	}
	return nil
}

// removeLeftovers removes the cgroups, work folders and loop devices of labs that were killed.
// Those of running labs are locked.
func removeLeftovers() error {
	root, err := cgroupRoot()
	if err != nil {
		return err
	}
	groups, _ := filepath.Glob(filepath.Join(root, workPrefix+"*"))
	var errs []error
	for _, dir := range groups {
		if isNew(dir) {
			continue
		}
		if lock, err := lockFolder(dir); err == nil {
			errs = append(errs, removeGroup(dir, killGrace))
			lock.Close()
		}
	}
	works, _ := filepath.Glob(filepath.Join(os.TempDir(), workPrefix+"*"))
	for _, dir := range works {
		errs = append(errs, removeWorkFolder(dir))
	}
	return errors.Join(append(errs, detachDeadLoops())...)
}

// isNew returns true for a folder that may not be locked yet.
func isNew(dir string) bool {
	info, err := os.Stat(dir)
	return err == nil && time.Since(info.ModTime()) < time.Second
}

func removeWorkFolder(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, workKeep)); err == nil {
		return nil
	}
	lock, err := os.OpenFile(filepath.Join(dir, workLock), os.O_RDWR, 0)
	if err != nil {
		return nil // not made by a lab
	}
	defer lock.Close()
	if unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		return nil // in use
	}
	return RemoveTree(dir)
}
