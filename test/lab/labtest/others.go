package labtest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/internal/progress"
	"github.com/keepone-ha/keepone/test/internal/results"
	"github.com/keepone-ha/keepone/test/lab"
)

var (
	othersFlag = flag.Bool("others", false, "run the cases that -short leaves out and that have not passed on this code")
	forFlag    = flag.Duration("for", 0, "with -others: after the first case, begin none that would probably finish later; 0: no deadline; negative: only count")
	onlyFlag   = flag.String("only", "", "with -others: namespaces or vm")
	codeFlag   = flag.String("code", "", "with -others: the fingerprint of the code from which the programs were built")
)

// runOthers continues with the cases that -short leaves out, for the time of -for. It records each
// result at once.
func (s *suite) runOthers(selection Selection) {
	began := time.Now()
	if *codeFlag == "" {
		s.t.Fatal("-others needs -code: run make test-others")
	}
	all, err := selection.others(lab.Cases(), *onlyFlag)
	if err != nil {
		s.t.Fatal(err)
	}
	s.progress = &progress.Log{Root: filepath.Dir(s.host.BinDir), Code: *codeFlag}
	todo := pending(all, s.readProgress())
	s.setDeadline(began, *forFlag, todo)
	s.runStages(todo)
	printHistory(s.readProgress())
	fmt.Println(describeProgress(all, s.readProgress()))
	s.report("others", began)
	if !s.ran {
		fmt.Println("0 passed, 0 failed, 0 skipped")
		s.ran = true // it is no error that nothing is left
	}
}

// printHistory prints where the time of all runs on this code has gone, and which cases they had to repeat.
func printHistory(known map[string]progress.Entry) {
	shares := map[string]float64{}
	var repeated []string
	for name, e := range known {
		shares[name] = e.Seconds
		if e.Last == progress.Repeated {
			repeated = append(repeated, name)
		}
	}
	results.PrintHours(os.Stdout, shares)
	if len(repeated) > 0 {
		slices.Sort(repeated)
		fmt.Println("others: passed only when repeated:", strings.Join(repeated, " "))
	}
}

// setDeadline limits the time of a run. The first case is exempt if there is any time, because a case
// that takes longer than a whole run would otherwise never begin.
func (s *suite) setDeadline(now time.Time, limit time.Duration, todo []lab.Case) {
	if limit != 0 {
		s.deadline = now.Add(limit)
	}
	if limit > 0 && len(todo) > 0 {
		s.exempt = todo[0].Name
	}
}

func (s *suite) readProgress() map[string]progress.Entry {
	known, err := s.progress.Read()
	if err != nil {
		s.t.Fatal(err)
	}
	return known
}

// record saves the final result of a case, in a run with -others.
func (s *suite) record(r lab.Result) {
	if s.progress == nil {
		return
	}
	outcome := progress.Passed
	switch {
	case r.Skipped != "":
		outcome = progress.Skipped
	case r.Err != nil && s.ctx.Err() != nil:
		return // interrupted, which says nothing about the case
	case r.Err != nil:
		outcome = progress.Failed
	case r.FirstError != "":
		outcome = progress.Repeated
	}
	err := s.progress.Record(r.Name, outcome, r.Share)
	if errors.Is(err, progress.ErrCodeChanged) {
		fmt.Println("others:", err)
	} else if err != nil {
		s.t.Error(err)
	}
}
