package release

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// A container that reboots stays the same run. LXC's monitor continues when the container's init
// exits, and starts the next init in the run's cgroup about 50 ms later. The record has the first
// init. All functions that use a record must use the init that is running.

// withCurrentInit returns the record with the init that is running now.
func (h *host) withCurrentInit(runDir string, r Record) Record {
	if r.Init.PID == 0 || r.Marks.Contained {
		return r
	}
	if alive, err := r.Init.Alive(); err != nil || alive {
		return r
	}
	// I7: a later run has its init in the same cgroup. It has saved its record before that.
	if init, ok := h.sparingLaterRuns(runDir, r).cgroups.Init(r.Cgroups.Container); ok {
		r.Init = init
	}
	return r
}

// Init implements cgroupTree. It finds the process with PID 1 of a namespace directly below this
// one. The inits of nested containers are further down.
func (c cgroupFS) Init(path string) (Process, bool) {
	pids, err := c.pids(path)
	if err != nil {
		return Process{}, false
	}
	for _, pid := range pids {
		status, err := os.ReadFile(filepath.Join(c.proc, strconv.Itoa(pid), "status"))
		if err != nil || !isContainerInit(string(status)) {
			continue
		}
		if init, err := ProcessOf(pid); err == nil {
			return init, true
		}
	}
	return Process{}, false
}

func isContainerInit(status string) bool {
	pids := namespacePIDs(status)
	return len(pids) == 2 && pids[1] == "1"
}

// Rebooting reports whether the container's init has exited while LXC's monitor is still running.
// LXC may be about to start the next init. When a container shuts down, the monitor exits within
// the same 50 ms.
func (r Record) Rebooting(f Facts) bool {
	isStopping := r.Marks.ShutdownRequested || r.Marks.Contained
	initHasExited := r.Init.PID != 0 && !f.InitAlive
	return !isStopping && initHasExited && f.HasProcesses
}

// InitShuttingDown reports whether the container's init is systemd at the end of a shutdown or reboot. All units
// are stopped then, and systemctl does not respond.
func InitShuttingDown(r Record) bool {
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", r.Init.PID))
	return err == nil && strings.TrimSpace(string(name)) == "systemd-shutdow" // the kernel keeps 15 bytes of the name
}

// RebootLimit is a hundred times what LXC needs between two inits. It also leaves time to compile an AppArmor profile
// that the node has not prepared.
const RebootLimit = 5 * time.Second

// ReadFactsAfterReboot is ReadFacts for a caller that does not check again. While the container may
// be rebooting, it waits until the container runs or has ended, for at most RebootLimit.
func ReadFactsAfterReboot(runDir string, r Record) (Facts, error) {
	for began := time.Now(); ; time.Sleep(pollInterval) {
		f, err := ReadFacts(runDir, r)
		if err != nil || !r.Rebooting(f) || time.Since(began) > RebootLimit {
			return f, err
		}
		r = system().withCurrentInit(runDir, r)
	}
}
