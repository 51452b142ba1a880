package release

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Marks say how far the stop of one run has come.
type Marks struct {
	ShutdownRequested bool   // its init was asked to shut down
	Contained         bool   // no process of it can run, and its link is down
	Locking           bool   // the kernel was told to lock the image, and the result is unknown: a dead client may hold the lock
	Unmapping         bool   // an unmap request is pending: the storage client may still exist
	Dirty             bool   // it could not be flushed, unmounted and unmapped without an error. It is never vacated
	Vacated           bool   // it was flushed, unmounted and unmapped without an error
	AddressConflict   bool   // when it started, another node responded for its addresses
	Reason            string // of the newest mark, other than those about Locking and pauses

	Pausable  bool          // when its lease expires, the guard may pause it instead of killing it
	Paused    bool          // the guard has begun to pause it, and has not resumed it. A stop does not change that
	PausedAt  time.Duration // start of the newest pause, since the node's boot
	ResumedAt time.Duration // end of the newest pause after which it continued, since the node's boot
}

// IsPaused reports whether the run is paused, and has not been killed.
func (m Marks) IsPaused() bool { return m.Paused && !m.Contained }

// MarkKind is the kind of a mark.
type MarkKind string

// The kinds of mark.
const (
	MarkShutdownRequested MarkKind = "halted"
	MarkContained         MarkKind = "contained"
	MarkLocking           MarkKind = "locking"
	MarkLockKnown         MarkKind = "lock-known" // a device holds the lock, or no client of the run does
	MarkUnmapping         MarkKind = "unmapping"
	MarkUnmapped          MarkKind = "unmapped" // the unmap request has completed
	MarkDirty             MarkKind = "dirty"
	MarkVacated           MarkKind = "vacated"
	MarkAddressConflict   MarkKind = "contested"
	MarkPausable          MarkKind = "pausable"
	MarkPaused            MarkKind = "paused"  // its text is the time since the boot in nanoseconds
	MarkResumed           MarkKind = "resumed" // with the time, like MarkPaused
)

// Mark adds a mark to a run. Marks stay until the node reboots. They are not in the record, so that
// a late stop of an earlier run never overwrites the record of a later one.
func Mark(runDir string, service core.ServiceName, epoch core.Epoch, run int, kind MarkKind, reason string) error {
	marks, err := ReadMarks(runDir, service, epoch, run)
	if err == nil && marks.has(kind) {
		return nil
	}
	if err := appendLine(runDir, service, MarksFile, epoch, run, string(kind)+" "+reason); err != nil {
		return fmt.Errorf("write mark: %w", err)
	}
	return nil
}

// ReadMarks returns the marks of a run.
func ReadMarks(runDir string, service core.ServiceName, epoch core.Epoch, run int) (Marks, error) {
	lines, err := readLines(runDir, service, MarksFile)
	if err != nil {
		return Marks{}, fmt.Errorf("read marks: %w", err)
	}
	var m Marks
	for _, l := range lines {
		if l.epoch == epoch && l.run == run {
			m.set(l.text)
		}
	}
	return m, nil
}

func (m Marks) has(kind MarkKind) bool {
	switch kind {
	case MarkShutdownRequested:
		return m.ShutdownRequested
	case MarkContained:
		return m.Contained
	case MarkLocking:
		return m.Locking
	case MarkLockKnown:
		return !m.Locking
	case MarkUnmapping:
		return m.Unmapping
	case MarkUnmapped:
		return !m.Unmapping
	case MarkDirty:
		return m.Dirty
	case MarkVacated:
		return m.Vacated
	case MarkAddressConflict:
		return m.AddressConflict
	case MarkPausable:
		return m.Pausable
	case MarkPaused:
		return m.Paused
	case MarkResumed:
		return !m.Paused
	}
	return false
}

func (m *Marks) set(text string) {
	kind, reason, _ := strings.Cut(text, " ")
	switch MarkKind(kind) {
	case MarkShutdownRequested:
		m.ShutdownRequested = true
	case MarkContained:
		m.Contained = true
	case MarkLocking, MarkLockKnown:
		m.Locking = MarkKind(kind) == MarkLocking
		return // the mapper may write these after a stop, whose reason must stay
	case MarkUnmapping, MarkUnmapped:
		m.Unmapping = MarkKind(kind) == MarkUnmapping
	case MarkDirty:
		m.Dirty = true
	case MarkVacated:
		m.Contained, m.Vacated = true, true
	case MarkAddressConflict:
		m.AddressConflict = true
	case MarkPausable:
		m.Pausable = true
		return
	case MarkPaused:
		m.Paused, m.PausedAt = true, parseMarkTime(reason)
		return
	case MarkResumed:
		m.Paused, m.ResumedAt = false, parseMarkTime(reason)
		return
	default:
		return
	}
	m.Reason = reason
}

// parseMarkTime returns 0 for a time that a full file system has cut off. The guard has killed that run.
func parseMarkTime(text string) time.Duration {
	nanos, _ := strconv.ParseInt(text, 10, 64)
	return time.Duration(nanos)
}

// markLine is a line "EPOCH RUN TEXT" of a tombstone or marks file. Lines are only appended, and
// the highest tombstone counts. So several processes can write at the same time without a lock,
// which a paused process could hold (I7).
type markLine struct {
	epoch core.Epoch
	run   int
	text  string
}

// parseLines ignores incomplete lines: their writer has got an error.
func parseLines(text string) []markLine {
	var lines []markLine
	for _, raw := range strings.Split(text, "\n") {
		fields := strings.SplitN(raw, " ", 3)
		if len(fields) != 3 {
			continue
		}
		epoch, err1 := strconv.ParseUint(fields[0], 10, 64)
		run, err2 := strconv.Atoi(fields[1])
		if err1 == nil && err2 == nil {
			lines = append(lines, markLine{core.Epoch(epoch), run, fields[2]})
		}
	}
	return lines
}

func readLines(runDir string, service core.ServiceName, name string) ([]markLine, error) {
	if err := checkName(service); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(filepath.Join(Dir(runDir, service), name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return parseLines(string(text)), nil
}

func appendLine(runDir string, service core.ServiceName, name string, epoch core.Epoch, run int, text string) error {
	if err := checkName(service); err != nil {
		return err
	}
	dir := Dir(runDir, service)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	text = strings.Join(strings.Fields(text), " ")
	// The first newline ends a line that a full file system may have cut off.
	_, err = fmt.Fprintf(f, "\n%d %d %s\n", epoch, run, text)
	return errors.Join(err, f.Close())
}

// LeaseEnded is the reason in the guard's tombstones. Other versions read those, so it must not change.
const LeaseEnded = "lease has ended"

// NodeShutsDown is the reason of a stop during the node's shutdown. The history stores it, so it must not change.
const NodeShutsDown = "this node shuts down"

// WriteTombstone stops all runs of a service up to the given epoch and run: a starter that finds
// the tombstone does nothing more. Later runs are not affected.
func WriteTombstone(runDir string, service core.ServiceName, epoch core.Epoch, run int, reason string) error {
	if stopped, _, err := HasTombstone(runDir, service, epoch, run); err == nil && stopped {
		return nil
	}
	if err := appendLine(runDir, service, "tombstone", epoch, run, reason); err != nil {
		return fmt.Errorf("write tombstone: %w", err)
	}
	return nil
}

// HasTombstone reports whether a run was stopped, and why. After an error the caller must behave as
// if it was.
func HasTombstone(runDir string, service core.ServiceName, epoch core.Epoch, run int) (bool, string, error) {
	lines, err := readLines(runDir, service, "tombstone")
	if err != nil {
		return true, "tombstone can't be read", fmt.Errorf("read tombstone: %w", err)
	}
	for _, l := range lines {
		if l.epoch > epoch || (l.epoch == epoch && l.run >= run) {
			return true, l.text, nil
		}
	}
	return false, "", nil
}
