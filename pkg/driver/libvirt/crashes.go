package libvirt

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// This file finds the VMs whose qemu has died. OpenNebula's domains are transient, so libvirt forgets a domain with its
// process, and only the domain's log keeps the reason.

// Crash is the newest crash of a VM on a host, or a fault of its guest that its process has Survived.
type Crash struct {
	VM    int
	At    time.Time // by the clock of the host
	Since Sequel
	// LacksMemory means that the kernel has killed the process, because the host had no memory left.
	LacksMemory bool       `json:",omitempty"`
	Fault       GuestFault `json:",omitempty"` // empty if it is not known to come from the guest
}

// Sequel is what has become of a VM on its host after a crash.
type Sequel string

// The sequels.
const (
	StillDown Sequel = "down"    // no start has followed, or only starts that failed
	Started   Sequel = "started" // it is starting or running
	Ended     Sequel = "ended"   // a later run has stopped without a crash
	Survived  Sequel = "alive"   // its process has not died
)

// CrashValid is the age up to which a crash is listed.
const CrashValid = 24 * time.Hour

const (
	// logTail has room for about twenty starts, each of which logs the command line of qemu.
	logTail = 128 << 10
	// rescanAfter limits the age of a result while no domain starts or stops.
	rescanAfter = 30 * time.Second
	// settleTime is longer than libvirt needs between the last line of a log and its last change of the status directory.
	settleTime = 2 * time.Second
)

// CrashLog reads libvirt's logs on this machine, which needs root. Its zero value uses libvirt's directories.
type CrashLog struct {
	LogDir, StatusDir string
	ReadKernelLog     func() KernelLog // nil reads that of this machine

	mu      sync.Mutex
	scanned time.Time
	status  time.Time // the modification time of StatusDir at that scan
	crashes []Crash
	logs    map[string]parsedLog
	faults  map[int]Crash     // that VMs have survived
	panics  map[int]time.Time // the newest one of each VM
}

// parsedLog is the result for one version of a log.
type parsedLog struct {
	size     int64
	modified time.Time
	crash    Crash // At is zero if there is none
}

// Crashes returns the crashes within CrashValid, sorted by VM, and then the faults that VMs have survived. A host keeps the logs of
// all VMs that it has ever run, so they are scanned only when a domain has started or stopped.
func (l *CrashLog) Crashes(now time.Time) ([]Crash, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var status time.Time
	if info, err := os.Stat(cmp.Or(l.StatusDir, "/run/libvirt/qemu")); err == nil {
		status = info.ModTime()
	}
	isSettled := status.Equal(l.status) && l.scanned.Sub(status).Abs() > settleTime
	if isSettled && now.Sub(l.scanned).Abs() < rescanAfter {
		return l.withFaults(l.crashes, now), nil
	}
	if err := l.scan(now); err != nil {
		return nil, fmt.Errorf("read the logs of libvirt: %w", err)
	}
	l.scanned, l.status = now, status
	return l.withFaults(l.crashes, now), nil
}

func (l *CrashLog) scan(now time.Time) error {
	dir := cmp.Or(l.LogDir, "/var/log/libvirt/qemu")
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	var crashes []Crash
	logs := map[string]parsedLog{}
	for _, entry := range entries {
		domain, isLog := strings.CutSuffix(entry.Name(), ".log")
		vm, isOurs := idOf(domain)
		if !isLog || !isOurs {
			continue
		}
		info, err := entry.Info()
		if err != nil || now.Sub(info.ModTime()) > CrashValid { // logrotate may just have removed it
			continue
		}
		parsed := l.logs[domain]
		if parsed.size != info.Size() || !parsed.modified.Equal(info.ModTime()) {
			text, err := readTail(filepath.Join(dir, entry.Name()), info.Size())
			if err != nil {
				return err
			}
			parsed = parsedLog{size: info.Size(), modified: info.ModTime(), crash: l.withCause(parseLog(vm, text), parsed.crash, now)}
		}
		logs[domain] = parsed
		if now.Sub(parsed.crash.At) <= CrashValid {
			crashes = append(crashes, parsed.crash)
		}
	}
	slices.SortFunc(crashes, func(a, b Crash) int { return cmp.Compare(a.VM, b.VM) })
	l.crashes, l.logs = crashes, logs
	return nil
}

// withCause sets LacksMemory of a crash. known is the result for the previous version of its log.
func (l *CrashLog) withCause(crash, known Crash, now time.Time) Crash {
	switch {
	case crash.At.IsZero():
	case crash.At.Equal(known.At): // the kernel's log may have been overwritten since
		crash.LacksMemory = known.LacksMemory
	case l.ReadKernelLog != nil:
		crash.LacksMemory = l.ReadKernelLog().showsOOMKill(crash, now)
	default:
		crash.LacksMemory = readKernelLog().showsOOMKill(crash, now)
	}
	return crash
}

func readTail(path string, size int64) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	text, err := io.ReadAll(io.NewSectionReader(file, max(size-logTail, 0), logTail))
	return string(text), err
}

// lifecycleLine matches libvirt's lines about a start or a stop. A killed qemu may have left half of a line before one.
var lifecycleLine = regexp.MustCompile(`(?m)(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}\+0000): (?:starting up\b.*|shutting down(?:, reason=(.*))?)$`)

// parseLog returns the newest crash in the log of a VM, or the zero value. Any other reason for a stop, and a run whose end
// is missing, counts as intended.
func parseLog(vm int, text string) Crash {
	var crash Crash
	for _, match := range lifecycleLine.FindAllStringSubmatch(text, -1) {
		isStart := strings.HasPrefix(match[0], match[1]+": starting up")
		at, err := time.Parse("2006-01-02 15:04:05.000-0700", match[1])
		switch reason := match[2]; {
		case reason == "crashed" && err == nil:
			crash = Crash{VM: vm, At: at.UTC(), Since: StillDown}
		case crash.At.IsZero():
		case isStart && crash.Since == StillDown:
			crash.Since = Started
		case reason == "failed" && crash.Since != Ended:
			crash.Since = StillDown
		default:
			crash.Since = Ended
		}
	}
	return crash
}

// CrashList is the file in which `keepone-host watch-ceph` lists the crashes of a standalone host, because OpenNebula's user
// can't read libvirt's logs. It contains JSON.
const CrashList = "/run/keepone-crashes.json"

const crashesMark = "keepone-crashes "

// Crashes returns the CrashList of a standalone host.
func (h Host) Crashes(ctx context.Context) ([]Crash, error) {
	lines, err := h.script(ctx, `list=$(cat `+CrashList+`) || exit; echo "`+crashesMark+`$list"`)
	var crashes []Crash
	if err == nil {
		err = json.Unmarshal([]byte(strings.Join(marked(lines, crashesMark), "")), &crashes)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", CrashList, err)
	}
	return crashes, nil
}
