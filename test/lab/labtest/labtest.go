// Package labtest runs the lab's cases as tests of package testing.
package labtest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/test/internal/progress"
	"github.com/keepone-ha/keepone/test/internal/results"
	"github.com/keepone-ha/keepone/test/lab"
)

// Main is the TestMain of a package with cases. The lab starts the test binary again for its
// processes in namespaces. Then Main is the lab program.
func Main(m *testing.M, cases []lab.Case) {
	for _, c := range cases {
		lab.Register(c)
	}
	if len(os.Args) < 2 || strings.HasPrefix(os.Args[1], "-test.") {
		os.Exit(m.Run())
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := lab.Main(ctx, os.Args, lab.Stdio{Out: os.Stdout, Err: os.Stderr})
	stop()
	os.Exit(code)
}

var ciFlag = flag.Bool("ci", false, "with -short: also run the cases that CI adds")

// suite is one run of cases.
type suite struct {
	t    *testing.T
	ctx  context.Context
	host *lab.Host

	unsupported error // why no lab can run here
	pace        *pace
	shares      shares
	machines    func() error // prepares virtual machines once

	deadline time.Time     // for cases to end; zero: there is none
	exempt   string        // the case that begins in spite of the deadline
	progress *progress.Log // nil without -others

	mu      sync.Mutex
	results results.Report
	again   []lab.Case // failed while others ran
	ran     bool
}

// Run runs each case as a subtest with the case's name. binDir has the product's programs. The flags
// -short and -others choose cases by the selection. The results are added to test.json in binDir.
func Run(t *testing.T, binDir string, selection Selection) {
	if *othersFlag && testing.Short() {
		t.Fatal("use either -short or -others")
	}
	needsOthers := *forFlag != 0 || *onlyFlag != "" || *codeFlag != ""
	if needsOthers && !*othersFlag {
		t.Fatal("-for, -only and -code need -others")
	}
	if _, err := os.Stat(binDir); err != nil {
		t.Skipf("the programs are not built: make build: %v", err)
	}
	ctx, stop := untilEnd(t)
	defer stop()
	s := &suite{t: t, ctx: ctx, host: &lab.Host{BinDir: binDir, Keep: lab.KeepsLogs(), Stdio: lab.Stdio{Out: t.Output(), Err: t.Output()}}}
	s.machines = sync.OnceValue(func() error { return s.host.PrepareMachines(ctx) })
	if err := s.host.Prepare(); errors.Is(err, lab.ErrUnsupported) {
		s.unsupported = err
	} else if err != nil {
		t.Fatal(err)
	}
	if *ciFlag {
		selection.Short = slices.Concat(selection.Short, selection.CI)
	}
	switch {
	case *othersFlag:
		s.runOthers(selection)
	case testing.Short():
		s.runAll(selection.short(lab.Cases()))
	default:
		s.runAll(ordered(withoutMeasurements(lab.Cases(), flag.Lookup("test.run").Value.String())))
	}
	if ctx.Err() != nil {
		t.Errorf("stopped: %v", context.Cause(ctx))
	} else if !s.ran {
		t.Errorf("no case matches -run %s: cases have names like i6/stopped-holder; test/cases defines them", flag.Lookup("test.run").Value)
	}
}

// runAll runs the cases in namespaces, and then those on virtual machines. Each part has its count.
func (s *suite) runAll(list []lab.Case) {
	for _, part := range []string{"lab", "vm"} {
		began := time.Now()
		s.runStages(slices.DeleteFunc(slices.Clone(list), func(c lab.Case) bool { return c.Machines != (part == "vm") }))
		s.report(part, began)
	}
}

func (s *suite) runStages(list []lab.Case) {
	for _, stage := range stages(list) {
		n := 1
		if s.unsupported == nil {
			n = stage.way.atOnce(jobs(), runtime.NumCPU())
		}
		s.run(stage.rows, n)
		s.runAgain()
	}
}

// hasTime reports whether a case may begin. formed is true if its shared cluster exists.
func (s *suite) hasTime(c lab.Case, formed bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deadline.IsZero() || c.Name == s.exempt || fits(c, formed, s.again, time.Until(s.deadline))
}

// jobs returns the value of go test's -parallel.
func jobs() int {
	n, err := strconv.Atoi(flag.Lookup("test.parallel").Value.String())
	if err != nil {
		return 1
	}
	return n
}

// cleanupTime is what the labs need to end before go test's timeout kills this process.
const cleanupTime = 40 * time.Second

// untilEnd returns a context that ends with Ctrl-C, with the go command, and shortly before its
// timeout.
func untilEnd(t *testing.T) (context.Context, func()) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// Without the go command nobody reads the output: a write must not kill this process before the
	// labs have ended.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	parent := os.Getppid()
	go func() {
		for os.Getppid() == parent {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
			}
		}
		stop()
	}()
	deadline, limited := t.Deadline()
	if !limited {
		return ctx, stop
	}
	ctx, cancel := context.WithDeadlineCause(ctx, deadline.Add(-cleanupTime), errors.New("go test's -timeout is too short for these cases"))
	return ctx, func() { cancel(); stop() }
}

// run runs up to n rows of cases at once. The cases of a row share a cluster.
func (s *suite) run(rows [][]lab.Case, n int) {
	todo := make(chan []lab.Case, len(rows))
	for _, row := range rows {
		todo <- row
	}
	close(todo)
	s.pace = &pace{}
	var workers sync.WaitGroup
	for range n {
		workers.Go(func() {
			for row := range todo {
				s.runRow(row, n)
			}
		})
	}
	workers.Wait()
}

func (s *suite) runRow(row []lab.Case, n int) {
	var shared *lab.SharedCluster
	if row[0].Group != nil {
		shared = s.host.Share(row[0].Group)
	}
	var end func()
	begin := func() {
		if end == nil {
			end = s.pace.begin(s.ctx)
		}
	}
	formed := false
	for _, c := range row {
		if s.ctx.Err() != nil {
			break
		}
		if !s.hasTime(c, formed) {
			continue
		}
		if !s.deadline.IsZero() { // the wait for the processors may use up the time
			begin()
			if !s.hasTime(c, formed) {
				continue
			}
		}
		s.t.Run(c.Name, func(t *testing.T) { // does nothing if -run does not match
			begin()
			s.runCase(t, c, shared, n > 1)
			formed = true
		})
	}
	if shared != nil {
		if err := shared.Close(); err != nil {
			s.t.Error(err)
		}
	}
	if end != nil {
		end()
	}
}

// runCase runs one case. beside is true if others may run at the same time. If one did, a failure may
// be one of time alone, and the case runs again later.
func (s *suite) runCase(t *testing.T, c lab.Case, shared *lab.SharedCluster, beside bool) {
	if s.ctx.Err() != nil {
		t.Skipf("not run: %v", context.Cause(s.ctx))
	}
	s.shares.begin(c.Name, time.Now())
	r := s.result(t, c, shared)
	r.Share = s.shares.end(c.Name, time.Now()).Round(time.Millisecond).Seconds()
	if r.Err != nil {
		r.Error = r.Err.Error()
	}
	logs := ""
	if r.Logs != "" {
		logs = "\nlogs: " + r.Logs
	}
	again := r.Err != nil && beside && s.pace.begun.Load() > 1 && !r.Broken && s.ctx.Err() == nil
	s.mu.Lock()
	for _, first := range s.results.Cases {
		if first.Name == r.Name {
			r.FirstError = first.Error
			r.Logs = first.Logs
			r.Share += first.Share
		}
	}
	s.results.AddCase(r.Case)
	if again {
		s.again = append(s.again, c)
	}
	s.mu.Unlock()
	if !again {
		s.record(r)
	}
	if r.Summary != "" {
		fmt.Fprintln(t.Output(), r.Summary)
	}
	switch {
	case r.Skipped != "":
		t.Skip(r.Skipped)
	case again:
		t.Skipf("failed while other cases ran, and runs again alone: %v%s", r.Err, logs)
	case r.Err != nil:
		t.Errorf("%v%s", r.Err, logs)
	case r.CPU > 0:
		t.Logf("passed in %.1f s, with %.1f s of processor time%s", r.Seconds, r.CPU, logs)
	default:
		t.Logf("passed in %.1f s%s", r.Seconds, logs)
	}
}

func (s *suite) result(t *testing.T, c lab.Case, shared *lab.SharedCluster) lab.Result {
	if s.unsupported != nil {
		return lab.ResultOf(c, lab.Skip(s.unsupported.Error()))
	}
	if missing := s.host.Missing(c); missing != "" {
		return lab.ResultOf(c, lab.Skip(missing))
	}
	if c.Machines {
		if err := s.machines(); errors.Is(err, lab.ErrUnsupported) {
			return lab.ResultOf(c, lab.Skip(err.Error()))
		} else if err != nil {
			return lab.ResultOf(c, err)
		}
	}
	if shared != nil {
		return shared.Run(s.ctx, c)
	}
	host := *s.host
	host.Stdio = lab.Stdio{Out: t.Output(), Err: t.Output()}
	return host.RunCase(s.ctx, c)
}

// againLimit bounds the second runs. If many cases fail, the machine was not the reason.
const againLimit = 10 * time.Minute

// runAgain runs the cases alone that failed while others ran. This result counts, and the summary names the first error.
func (s *suite) runAgain() {
	began := time.Now()
	for _, c := range s.again {
		if s.ctx.Err() != nil || time.Since(began) > againLimit {
			err := fmt.Errorf("%s failed while other cases ran, and there was no time to run it again", c.Name)
			s.t.Error(err)
			s.record(lab.ResultOf(c, err))
			continue
		}
		s.t.Run(c.Name+"/alone", func(t *testing.T) { s.runAlone(t, c) })
	}
	s.again = nil
}

// runAlone runs a case on a new cluster. Only a group can form its virtual machines.
func (s *suite) runAlone(t *testing.T, c lab.Case) {
	if !c.Machines || c.Group == nil {
		s.runCase(t, c, nil, false)
		return
	}
	shared := s.host.Share(c.Group)
	defer func() {
		if err := shared.Close(); err != nil {
			t.Error(err)
		}
	}()
	s.runCase(t, c, shared, false)
}

// report adds the results since the last call to test.json, and prints their summary.
func (s *suite) report(part string, began time.Time) {
	if len(s.results.Cases) == 0 {
		return
	}
	err := results.Update(filepath.Join(s.host.BinDir, "test.json"), func(r *results.Report) {
		r.Parts[part] = time.Since(began).Round(time.Millisecond).Seconds()
		for _, c := range s.results.Cases {
			r.AddCase(c)
		}
	})
	if err != nil {
		s.t.Error(err)
	}
	s.results.PrintFindings(os.Stdout)
	n := s.results.Count()
	if part == "vm" {
		fmt.Printf("vm: scenarios=%d passed=%d failed=%d skipped=%d accel=%s\n", len(s.results.Cases), n.Passed, n.Failed, n.Skipped, lab.DescribeMachines())
	} else {
		fmt.Println(n)
	}
	s.results = results.Report{}
	s.ran = true
}
