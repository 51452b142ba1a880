package labtest

import (
	"context"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/test/internal/progress"
	"github.com/keepone-ha/keepone/test/internal/results"
	"github.com/keepone-ha/keepone/test/lab"
)

func TestOthersAreSelectedByTheirLab(t *testing.T) {
	all := []lab.Case{{Name: "a"}, {Name: "b"}, {Name: "vm/a", Machines: true}, {Name: "vm/b", Machines: true}}
	s := Selection{Short: []string{"a", "vm/a"}}
	for only, want := range map[string]string{"": "b | vm/b", "namespaces": "b", "vm": "vm/b"} {
		list, err := s.others(all, only)
		if err != nil || names(list) != want {
			t.Errorf("only %q: got %s, %v, expected %s", only, names(list), err, want)
		}
	}
	if _, err := s.others(all, "machines"); err == nil {
		t.Error("an unknown lab was accepted")
	}
}

func TestRunContinuesWithCasesThatHaveNotPassed(t *testing.T) {
	list := []lab.Case{{Name: "a/broken"}, {Name: "a/done"}, {Name: "a/new"}, {Name: "a/skipped"}, {Name: "vm/new", Machines: true}}
	known := map[string]progress.Entry{
		"a/broken":  {Last: progress.Failed, Runs: 2},
		"a/done":    {Last: progress.Passed, Runs: 2},
		"a/skipped": {Last: progress.Skipped, Runs: 1},
		"removed":   {Last: progress.Passed, Runs: 1},
	}
	if got, want := names(pending(list, known)), "a/new | vm/new | a/skipped a/broken"; got != want {
		t.Errorf("got %s, expected %s", got, want)
	}
	const want = "others: 1 of 5 cases have passed on this code, 4 are left (failed=1 skipped=1 not_run=2)"
	if got := describeProgress(list, known); got != want {
		t.Errorf("got %q, expected %q", got, want)
	}
}

func TestOnlyTheFirstCaseMayExceedTheDeadline(t *testing.T) {
	todo := []lab.Case{{Name: "first", Takes: time.Hour}, {Name: "long", Takes: time.Hour}, {Name: "short"}}
	for limit, want := range map[time.Duration]string{0: "first long short", 10 * time.Minute: "first short", -time.Second: ""} {
		s := &suite{}
		s.setDeadline(time.Now(), limit, todo)
		begun := slices.DeleteFunc(slices.Clone(todo), func(c lab.Case) bool { return !s.hasTime(c, false) })
		if got := names(begun); got != want {
			t.Errorf("within %v: got %q, expected %q", limit, got, want)
		}
	}
}

func TestInterruptionKeepsEarlierResults(t *testing.T) {
	root := t.TempDir()
	if out, err := exec.Command("git", "init", "-q", root).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.WriteFile(filepath.Join(root, ".gitignore"), []byte("/build/\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	code, err := progress.Fingerprint(root)
	if err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	s := &suite{t: t, ctx: ctx, progress: &progress.Log{Root: root, Code: code}}
	s.record(lab.ResultOf(lab.Case{Name: "good"}, nil))
	s.record(lab.Result{Case: results.Case{Name: "flaky", OK: true, FirstError: "too slow", Share: 7}})
	s.record(lab.ResultOf(lab.Case{Name: "bad"}, errors.New("no failover")))
	s.record(lab.ResultOf(lab.Case{Name: "unsupported"}, lab.Skip("no qemu")))
	interrupt()
	s.record(lab.ResultOf(lab.Case{Name: "interrupted"}, context.Canceled))
	want := map[string]progress.Entry{
		"good":        {Last: progress.Passed, Runs: 1},
		"flaky":       {Last: progress.Repeated, Runs: 1, Seconds: 7},
		"bad":         {Last: progress.Failed, Runs: 1},
		"unsupported": {Last: progress.Skipped, Runs: 1},
	}
	if got := s.readProgress(); !maps.Equal(got, want) {
		t.Errorf("got %v, expected %v", got, want)
	}
}
