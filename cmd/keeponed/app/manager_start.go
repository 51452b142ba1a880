package app

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// managerStart remembers when Pacemaker started on this node. It keeps that time after Pacemaker has exited, because
// Pacemaker's resources may still run.
type managerStart struct {
	mu sync.Mutex
	at boottime.Time // 0: not seen yet
}

// uptime returns the time since Pacemaker started, or 0 if it was never seen. proc is the file system at /proc.
func (m *managerStart) uptime(proc fs.FS, now boottime.Time) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.at == 0 {
		m.at = oldestPacemakerProcess(proc)
	}
	if m.at == 0 {
		return 0
	}
	return max(now.Sub(m.at), time.Nanosecond)
}

// oldestPacemakerProcess returns when the oldest of Pacemaker's daemons started, or 0 if none runs. The daemons outlive a
// crash of pacemakerd.
func oldestPacemakerProcess(proc fs.FS) boottime.Time {
	var oldest boottime.Time
	files, _ := fs.Glob(proc, "[0-9]*/comm") // the pattern is valid
	for _, file := range files {
		name, _ := fs.ReadFile(proc, file) // the process may have exited
		if !strings.HasPrefix(string(name), "pacemaker") {
			continue
		}
		pid, _ := strconv.Atoi(path.Dir(file)) // there is no process 0
		started := startOf(pid)
		if started != 0 && (oldest == 0 || started < oldest) {
			oldest = started
		}
	}
	return oldest
}

// startOf returns when a process started, or 0 if it does not exist.
func startOf(pid int) boottime.Time {
	const tick = boottime.Time(time.Second / 100) // unit of start times in /proc
	process, err := release.ProcessOf(pid)
	if err != nil {
		return 0
	}
	return boottime.Time(process.Start) * tick
}
