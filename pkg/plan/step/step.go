// Package step contains what the steps of a plan share: their result, and their commits, requests and queries of Ceph.
package step

import (
	"fmt"
)

// Outcome is what one poll of a step has found.
type Outcome int

// The outcomes of a poll.
const (
	// Waiting means that the step is polled again until its timeout expires.
	Waiting Outcome = iota
	// Finished means that the next step may begin.
	Finished
	// Paused means that the step waits for something outside its control, such as an operator. Its timeout does not
	// run.
	Paused
	// Recorded means that the step has written into the plan what it is about to change. It makes that change in the next
	// poll, after the commit, so that another leader can undo it.
	Recorded
)

// Result is the result of one poll of a step.
type Result struct {
	Outcome Outcome
	Reason  string // what a step waits for, for operators
	// Interrupted is a sentence about the operations that a drain may have broken. The caller adds it to the history.
	Interrupted string
}

// IsDone reports whether the next step may begin.
func (r Result) IsDone() bool { return r.Outcome == Finished }

// Done returns the result of a step that has finished.
func Done() Result { return Result{Outcome: Finished} }

// Wait returns the result of a step that is waiting.
func Wait(format string, args ...any) Result {
	return Result{Outcome: Waiting, Reason: fmt.Sprintf(format, args...)}
}

// Pause returns the result of a step that is paused.
func Pause(format string, args ...any) Result {
	return Result{Outcome: Paused, Reason: fmt.Sprintf(format, args...)}
}

// Record returns the result of a step that has recorded a change in the plan.
func Record() Result { return Result{Outcome: Recorded} }

// WaitFor returns Done for nil, and otherwise waits with the error as the reason.
func WaitFor(err error) Result { return Unless(Reason(err)) }

// Unless returns Done if there is no reason to wait.
func Unless(reason string) Result {
	if reason == "" {
		return Done()
	}
	return Result{Outcome: Waiting, Reason: reason}
}
