// Command suite is the helper of test/run.sh and test/demo.sh. It is built as build/test-suite, and keeps its records
// beside itself.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/test/internal/machine"
	"github.com/keepone-ha/keepone/test/internal/progress"
	"github.com/keepone-ha/keepone/test/internal/results"
)

const usage = `usage: test-suite COMMAND
  machine                     print why no lab can run here, and then exit with 1
  go-test ARGUMENT…           run go test, and record its results
  skip PACKAGE REASON TEST…   record Go tests that can't run here
  part NAME SECONDS STATUS    record the time and the exit status of a part
  summary [ci] [hours]        print the results, and exit with 1 if something has failed
  fingerprint                 print the fingerprint of the code
  passed CODE NAME            exit with 1 unless a part has passed on that code
  record CODE NAME SECONDS    record that it has passed
The exit code after an error is 2`

// errNo is a negative result that needs no message.
var errNo = errors.New("no")

func main() {
	err := run(os.Args, os.Stdout)
	if errors.Is(err, errNo) {
		os.Exit(1)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "test-suite:", err)
		os.Exit(2)
	}
}

func run(argv []string, out io.Writer) error {
	if len(argv) < 2 {
		return errors.New(usage)
	}
	build, command, args := filepath.Dir(argv[0]), argv[1], argv[2:]
	s := suite{root: filepath.Dir(build), report: filepath.Join(build, "test.json"), out: out}
	switch {
	case command == "machine":
		return s.checkMachine()
	case command == "go-test":
		return s.goTest(args)
	case command == "skip" && len(args) >= 2:
		return s.skip(args[0], args[1], args[2:])
	case command == "part" && len(args) == 3:
		return s.endPart(args[0], args[1], args[2] == "0")
	case command == "summary":
		return s.summarize(slices.Contains(args, "ci"), slices.Contains(args, "hours"))
	case command == "fingerprint":
		return s.printFingerprint()
	case command == "passed" && len(args) == 2:
		return s.hasPassed(args[0], args[1])
	case command == "record" && len(args) == 3:
		return s.recordPass(args[0], args[1], args[2])
	}
	return errors.New(usage)
}

type suite struct {
	root, report string
	out          io.Writer
}

func (s suite) checkMachine() error {
	if err := machine.Check(); err != nil {
		fmt.Fprintln(s.out, err)
		return errNo
	}
	return nil
}

func (s suite) goTest(args []string) error {
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("start go test: %w", err)
	}
	packages, readErr := results.ReadGoTest(events, s.out)
	testErr := cmd.Wait()
	if err := errors.Join(readErr, s.add(packages...)); err != nil {
		return err
	}
	if testErr != nil {
		return errNo
	}
	return nil
}

func (s suite) skip(name, reason string, tests []string) error {
	p := results.Package{Name: strings.TrimPrefix(name, "./"), Skipped: map[string]string{}}
	for _, test := range tests {
		p.Skipped[test] = reason
	}
	return s.add(p)
}

func (s suite) add(packages ...results.Package) error {
	return results.Update(s.report, func(r *results.Report) { r.Packages = append(r.Packages, packages...) })
}

func (s suite) endPart(name, seconds string, hasPassed bool) error {
	took, err := strconv.ParseFloat(seconds, 64)
	if err != nil {
		return fmt.Errorf("read the time of %s: %w", name, err)
	}
	return results.Update(s.report, func(r *results.Report) {
		r.Parts[name] = took
		if !hasPassed {
			r.FailedParts = append(r.FailedParts, name)
		}
	})
}

func (s suite) summarize(isCI, withHours bool) error {
	var report results.Report
	err := results.Update(s.report, func(r *results.Report) {
		if isCI {
			r.FailSkippedCases()
		}
		report = *r
	})
	if err != nil {
		return err
	}
	if withHours {
		shares := map[string]float64{}
		for _, c := range report.Cases {
			shares[c.Name] = c.Share
		}
		results.PrintHours(s.out, shares)
	}
	report.PrintSlowest(s.out)
	report.PrintFindings(s.out)
	fmt.Fprintln(s.out, report.Count())
	if report.Count().Failed > 0 {
		return errNo
	}
	return nil
}

func (s suite) printFingerprint() error {
	code, err := progress.Fingerprint(s.root)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(s.out, code)
	return err
}

func (s suite) hasPassed(code, name string) error {
	entries, err := progress.Log{Root: s.root, Code: code}.Read()
	if err != nil {
		return err
	}
	if !entries[name].HasPassed() {
		return errNo
	}
	return nil
}

func (s suite) recordPass(code, name, seconds string) error {
	took, err := strconv.ParseFloat(seconds, 64)
	if err != nil {
		return fmt.Errorf("read the time of %s: %w", name, err)
	}
	return progress.Log{Root: s.root, Code: code}.Record(name, progress.Passed, took)
}
