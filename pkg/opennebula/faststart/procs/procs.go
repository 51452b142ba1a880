// Package procs finds OpenNebula's processes in the front-end's container. Processes come and go while it reads, so one that
// can't be read counts as absent.
package procs

import (
	"path/filepath"
	"slices"

	"github.com/prometheus/procfs"
)

// Table contains the status of each process at one time.
type Table []procfs.ProcStat

// Read returns the present processes.
func Read() Table {
	all, _ := procfs.AllProcs()
	var table Table
	for _, p := range all {
		if stat, err := p.Stat(); err == nil {
			table = append(table, stat)
		}
	}
	return table
}

// ChildrenOf returns the children of a process, with those that have exited and were not waited for.
func (t Table) ChildrenOf(pid int) Table {
	return slices.DeleteFunc(slices.Clone(t), func(p procfs.ProcStat) bool { return p.PPID != pid })
}

// HasExited reports whether a process only waits for its parent.
func HasExited(p procfs.ProcStat) bool { return p.State == "Z" }

// Runs reports whether a process exists, and has not exited.
func (t Table) Runs(pid int) bool {
	return slices.ContainsFunc(t, func(p procfs.ProcStat) bool { return p.PID == pid && !HasExited(p) })
}

// initPID is the parent of the main process of each unit.
const initPID = 1

// Oned returns the process of oned, or 0.
func (t Table) Oned() int {
	return t.ChildrenOf(initPID).find(func(p procfs.ProcStat) bool { return p.Comm == "oned" })
}

// HookServer returns the process of opennebula-hem, which runs the hooks, or 0.
func (t Table) HookServer() int {
	return t.ChildrenOf(initPID).find(func(stat procfs.ProcStat) bool {
		p, err := procfs.NewProc(stat.PID)
		if err != nil {
			return false
		}
		words, _ := p.CmdLine()
		return slices.ContainsFunc(words, func(word string) bool { return filepath.Base(word) == "onehem-server.rb" })
	})
}

func (t Table) find(matches func(procfs.ProcStat) bool) int {
	for _, p := range t {
		if !HasExited(p) && matches(p) {
			return p.PID
		}
	}
	return 0
}

// Threads returns the status of each thread of a process.
func Threads(pid int) Table {
	all, _ := procfs.AllThreads(pid)
	var table Table
	for _, thread := range all {
		if stat, err := thread.Stat(); err == nil {
			table = append(table, stat)
		}
	}
	return table
}
