// Package progress records which tests have passed on the present code, so that `make test-others`
// can run the whole suite in pieces.
//
// Each fingerprint of the code has a file in build/progress, with one line for each result, such as
// "passed i6/stopped-holder 12.4s". Lines are only appended, so several processes can record at once.
package progress

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Outcome is the result of one run of a test.
type Outcome string

// The outcomes. NotRun is that of a test without a record.
const (
	NotRun   Outcome = ""
	Passed   Outcome = "passed"
	Repeated Outcome = "repeated" // it has failed, and then passed alone
	Failed   Outcome = "failed"
	Skipped  Outcome = "skipped"
)

// Entry is what is known about one test on one state of the code.
type Entry struct {
	Last    Outcome
	Runs    int
	Seconds float64 // of the last run
}

// HasPassed reports whether the test need not run again.
func (e Entry) HasPassed() bool { return e.Last == Passed || e.Last == Repeated }

// ErrCodeChanged is returned by Record if the checkout no longer has the log's fingerprint.
var ErrCodeChanged = errors.New("the code has changed since the tests began")

// Log contains the results for one state of the code.
type Log struct {
	Root string // of the checkout
	Code string // its fingerprint from before the programs were built
}

func (l Log) path() string { return filepath.Join(l.Root, "build", "progress", l.Code) }

// Read returns the entries by the names of their tests.
func (l Log) Read() (map[string]Entry, error) {
	text, err := os.ReadFile(l.path())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read test progress: %w", err)
	}
	entries := map[string]Entry{}
	for line := range strings.Lines(string(text)) {
		// A full disk can cut a line short, and the rest of a name may be the name of another test.
		fields := strings.Fields(line)
		if len(fields) != 3 || !strings.HasSuffix(line, "\n") {
			continue
		}
		took, err := time.ParseDuration(fields[2])
		if err != nil {
			continue
		}
		outcome, name := Outcome(fields[0]), fields[1]
		entries[name] = Entry{Last: outcome, Runs: entries[name].Runs + 1, Seconds: took.Seconds()}
	}
	return entries, nil
}

// Record appends a result. It returns ErrCodeChanged and records nothing after an edit of the code,
// because the test may have been compiled from either state.
func (l Log) Record(name string, outcome Outcome, seconds float64) error {
	code, err := Fingerprint(l.Root)
	if err != nil {
		return err
	}
	if code != l.Code {
		return fmt.Errorf("record the result of %s: %w", name, ErrCodeChanged)
	}
	if err := appendLine(l.path(), fmt.Sprintf("%s %s %.1fs", outcome, name, seconds)); err != nil {
		return fmt.Errorf("record the result of %s: %w", name, err)
	}
	return nil
}

func appendLine(path, line string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = file.WriteString(line + "\n")
	return errors.Join(err, file.Close())
}
