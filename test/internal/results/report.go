// Package results collects the results of Go tests and lab cases in build/test.json, and prints their summary.
// docs/dev/testing.md describes both.
package results

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
)

// Case is the result of a lab case.
type Case struct {
	Name    string  `json:"name"`
	OK      bool    `json:"ok"`
	Seconds float64 `json:"seconds"`
	// Share is the case's part of the suite's time, including the forming of a shared cluster. Cases that run at once divide
	// that time between them.
	Share   float64 `json:"share,omitempty"`
	CPU     float64 `json:"cpu,omitempty"` // seconds of processor time
	Skipped string  `json:"skipped"`
	Broken  bool    `json:"broken,omitempty"` // it saw a broken guarantee
	Summary string  `json:"summary,omitempty"`
	Error   string  `json:"error,omitempty"`
	// FirstError is why the case has failed before it was repeated.
	FirstError string `json:"first_error,omitempty"`
	Logs       string `json:"logs,omitempty"` // the folder in which they are kept
}

// Package is the result of the Go tests of one package. It counts no subtests.
type Package struct {
	Name    string            `json:"name"`
	Seconds float64           `json:"seconds"`
	Passed  int               `json:"passed"`
	Failed  []string          `json:"failed,omitempty"`
	Skipped map[string]string `json:"skipped,omitempty"` // the reason for each test
}

// Report is build/test.json.
type Report struct {
	Schema      int                `json:"schema"`
	Parts       map[string]float64 `json:"parts"` // seconds
	FailedParts []string           `json:"failed_parts,omitempty"`
	Cases       []Case             `json:"cases"`
	Packages    []Package          `json:"packages,omitempty"`
}

// AddCase replaces the result of an earlier run of the suite.
func (r *Report) AddCase(c Case) {
	r.Cases = slices.DeleteFunc(r.Cases, func(old Case) bool { return old.Name == c.Name })
	r.Cases = append(r.Cases, c)
}

// Update changes the report in a file, and creates the file if necessary. Several processes may call it at once.
func Update(path string, change func(*Report)) (err error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return fmt.Errorf("open report: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock report %s: %w", path, err)
	}
	r := Report{Schema: 1, Parts: map[string]float64{}, Cases: []Case{}}
	if err := json.NewDecoder(file).Decode(&r); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read report %s, which you may remove: %w", path, err)
	}
	change(&r)
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return fmt.Errorf("encode report: %w", err)
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}
