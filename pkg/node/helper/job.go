package helper

import (
	"context"
	"errors"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// ErrInterrupted is returned when the context of a wait is done before the job has finished. The helper
// process keeps running until the caller calls Leave or Kill.
var ErrInterrupted = errors.New("interrupted while waiting for a helper process")

// Job is the client of a helper process that executes one request. The helper reads the request as a line
// of JSON, and prints a Line for each step, for its result and for a failure.
//
// The caller chooses what happens to an unfinished helper: Leave lets it continue, and Kill stops it.
// One of them must be called unless Wait has seen the helper exit.
type Job[Line any] struct{ *Process[Line] }

// Outcome is what one line says about the job. The zero value means that the job is still in progress.
type Outcome struct {
	Done    bool
	Failure *fault.Failure // takes precedence over Done
}

func (o Outcome) isFinal() bool { return o.Done || o.Failure != nil }

// err returns the Failure as an error, and an untyped nil after a success.
func (o Outcome) err() error {
	if o.Failure != nil {
		return o.Failure
	}
	return nil
}

// StartJob starts `keeponed helper NAME` and sends it the request. The helper's input stays open.
func StartJob[Line any](ctx context.Context, h Helpers, name string, request any) (Job[Line], error) {
	process, err := Spawn[Line](ctx, h, name)
	if err != nil {
		return Job[Line]{}, err
	}
	// A write fails only if the helper has exited. Next and Wait report that, with its last lines.
	_ = process.Send(request)
	return Job[Line]{process}, nil
}

// Next passes lines to handle until one is final, and returns that line with its Failure, if any. It
// returns ErrControl if the helper exits first, and ErrInterrupted if ctx is done first.
func (j Job[Line]) Next(ctx context.Context, handle func(Line) Outcome) (Line, error) {
	var none Line
	for {
		select {
		case <-ctx.Done():
			return none, ErrInterrupted
		case line, running := <-j.News():
			if !running {
				return none, ErrControl
			}
			if outcome := handle(line); outcome.isFinal() {
				return line, outcome.err()
			}
		}
	}
}

// Wait passes all lines to handle until the helper has exited. The last final line decides the result:
// nil or its Failure. Wait returns ErrControl if no line was final, and ErrInterrupted if ctx is done first.
func (j Job[Line]) Wait(ctx context.Context, handle func(Line) Outcome) error {
	result := ErrControl
	for {
		_, err := j.Next(ctx, handle)
		switch {
		case errors.Is(err, ErrInterrupted):
			return err
		case errors.Is(err, ErrControl):
			return result
		}
		result = err
	}
}
