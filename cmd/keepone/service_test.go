package main

import (
	"io"
	"os"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/admin/console/consoletest"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// answeringWriter calls do when a question is written, then types yes at the terminal.
type answeringWriter struct {
	terminal *os.File
	do       func() error
}

func (a answeringWriter) Write(question []byte) (int, error) {
	err := a.do()
	if err == nil {
		_, err = io.WriteString(a.terminal, "yes\n")
	}
	return len(question), err
}

// TestLocalStopAfterNewRun: a local stop stops the run that is here when it is confirmed, not the
// one at the time of the question.
func TestLocalStopAfterNewRun(t *testing.T) {
	person, program := consoletest.OpenTerminal(t)
	run := t.TempDir()
	record := release.Record{Service: "one", Epoch: 1, Run: 1}
	if err := record.Save(run); err != nil {
		t.Fatal(err)
	}
	record.Epoch = 2
	answering := answeringWriter{person, func() error { return record.Save(run) }}
	c := &console.Console{In: program, Out: io.Discard, Err: answering}
	if here, err := confirmedRun(t.Context(), c, run, "one"); err != nil || here.Epoch != 2 {
		t.Errorf("the run of epoch %d is stopped, %v", here.Epoch, err)
	}
}
