package procs

import (
	"os"
	"testing"
)

func TestParseStat(t *testing.T) {
	want := Process{PID: 42, PPID: 1, Comm: "a) S 7 (b", State: "Z"}
	if got, err := parseStat("42 (a) S 7 (b) Z 1 42 42 0 -1 4194560\n"); err != nil || got != want {
		t.Errorf("%+v, %v", got, err)
	}
	for _, text := range []string{"", "42 (oned", "42 (oned) S", "x (oned) S 1"} {
		if got, err := parseStat(text); err == nil {
			t.Errorf("%q: %+v", text, got)
		}
	}
}

// A child of oned has its name until it executes a driver.
func TestOnedIsTheChildOfInitThatRuns(t *testing.T) {
	table := Table{{PID: 5, PPID: 1, Comm: "oned", State: "Z"}, {PID: 7, PPID: 9, Comm: "oned", State: "R"}, {PID: 9, PPID: 1, Comm: "oned", State: "S"}}
	if got := table.Oned(); got != 9 {
		t.Errorf("it is %d", got)
	}
}

func TestThisProcessIsFound(t *testing.T) {
	self := os.Getpid()
	if !Read().ChildrenOf(os.Getppid()).Runs(self) || !Threads(self).Runs(self) || len(Descriptors(self)) == 0 {
		t.Errorf("process %d is not in %+v", self, Read())
	}
}
