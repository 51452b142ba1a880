// Package procs finds OpenNebula's processes in the front-end's container. Processes come and go while it reads, so one that
// can't be read counts as absent. It does without Prometheus's procfs, because every driver waits for the start of keepone-host.
package procs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Process is the status of a process, or of a thread.
type Process struct {
	PID, PPID int
	Comm      string
	State     string // such as "R", "S" or "Z"
}

// Table contains the status of each process at one time.
type Table []Process

// Read returns the present processes.
func Read() Table { return readAll("/proc") }

// Threads returns the status of each thread of a process.
func Threads(pid int) Table { return readAll(fmt.Sprintf("/proc/%d/task", pid)) }

func readAll(folder string) Table {
	entries, _ := os.ReadDir(folder)
	var table Table
	for _, entry := range entries {
		if _, err := strconv.Atoi(entry.Name()); err != nil {
			continue
		}
		text, _ := os.ReadFile(filepath.Join(folder, entry.Name(), "stat"))
		if p, err := parseStat(string(text)); err == nil {
			table = append(table, p)
		}
	}
	return table
}

// parseStat parses the beginning of /proc/PID/stat. The name in it may contain spaces and parentheses.
func parseStat(text string) (Process, error) {
	open, end := strings.Index(text, "("), strings.LastIndex(text, ")")
	if open < 0 || end < open {
		return Process{}, fmt.Errorf("%q is not the status of a process", text)
	}
	p := Process{Comm: text[open+1 : end]}
	_, err := fmt.Sscan(text[:open]+text[end+1:], &p.PID, &p.State, &p.PPID)
	return p, err
}

// Descriptors returns what the descriptors of a process refer to, such as "socket:[1234]".
func Descriptors(pid int) []string {
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	var targets []string
	for _, link := range links {
		if target, err := os.Readlink(link); err == nil {
			targets = append(targets, target)
		}
	}
	return targets
}

// ChildrenOf returns the children of a process, with those that have exited and were not waited for.
func (t Table) ChildrenOf(pid int) Table {
	return slices.DeleteFunc(slices.Clone(t), func(p Process) bool { return p.PPID != pid })
}

// HasExited reports whether a process only waits for its parent.
func HasExited(p Process) bool { return p.State == "Z" }

// Runs reports whether a process exists, and has not exited.
func (t Table) Runs(pid int) bool {
	return slices.ContainsFunc(t, func(p Process) bool { return p.PID == pid && !HasExited(p) })
}

// initPID is the parent of the main process of each unit.
const initPID = 1

// Oned returns the process of oned, or 0.
func (t Table) Oned() int {
	return t.ChildrenOf(initPID).find(func(p Process) bool { return p.Comm == "oned" })
}

// HookServer returns the process of opennebula-hem, which runs the hooks, or 0.
func (t Table) HookServer() int {
	return t.ChildrenOf(initPID).find(func(p Process) bool {
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.PID))
		words := strings.Split(string(line), "\x00")
		return slices.ContainsFunc(words, func(word string) bool { return filepath.Base(word) == "onehem-server.rb" })
	})
}

func (t Table) find(matches func(Process) bool) int {
	for _, p := range t {
		if !HasExited(p) && matches(p) {
			return p.PID
		}
	}
	return 0
}
