package requests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

// Work on another node normally continues without its caller. Attended work, such as a command that
// an operator runs, ends with the caller. It can also send a command's output.

// callerState is what a job knows of its caller.
type callerState struct {
	last time.Time // when the caller asked last
	left bool      // the caller has said that it goes
	seen int       // number of texts that the caller has
}

// jobKey is the key of the job in the context of its work.
type jobKey struct{}

// errCallerGone is the cause of a context that ended with the caller.
var errCallerGone = errors.New("the command that requested it was interrupted")

const (
	callerPollInterval = 100 * time.Millisecond
	// mostUnseen texts wait for the caller. A command that prints more waits too.
	mostUnseen = 64
	// outputMark begins a text that is a command's output.
	outputMark = "\x00"
	// leaveTimeout bounds the call that ends the work.
	leaveTimeout = 3 * time.Second
)

// asked notes that the caller is there. The texts that it has are not kept.
func (j *job) asked(now time.Time, ask HolderAsk) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.caller.last = now
	j.caller.left = j.caller.left || ask.Left
	for ; j.caller.seen < min(ask.Seen, len(j.said)); j.caller.seen++ {
		j.said[j.caller.seen] = ""
	}
}

func (j *job) callerGone(now time.Time) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.caller.left || now.Sub(j.caller.last) > holderSilence
}

func (j *job) unseen() int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.said) - j.caller.seen
}

// Attend returns a context that ends with the caller of the work or with the daemon. ctx is that of
// the work.
func Attend(ctx context.Context) (attended context.Context, end func()) {
	j, _ := ctx.Value(jobKey{}).(*job)
	attended, cancel := clock.WithCancelCause(ctx)
	if j == nil {
		return attended, func() { cancel(nil) }
	}
	join := clock.Go(attended, func(ctx context.Context) {
		for clock.Pause(ctx, callerPollInterval) == nil {
			if j.callerGone(clock.Now(ctx)) {
				cancel(errCallerGone)
			}
		}
	})
	return attended, func() { cancel(nil); join() }
}

// output sends what a command prints to the caller, in whole characters.
type output struct {
	ctx  context.Context //nolint:containedctx // that of the command
	say  func(string)
	part []byte // the beginning of a character
}

// Output returns a writer for a command that runs in attended work. say is that of the work.
func Output(ctx context.Context, say func(string)) io.Writer { return &output{ctx: ctx, say: say} }

// Write waits while the caller has not read what was printed before.
func (o *output) Write(p []byte) (int, error) {
	if j, _ := o.ctx.Value(jobKey{}).(*job); j != nil {
		for j.unseen() > mostUnseen {
			if err := clock.Pause(o.ctx, callerPollInterval/10); err != nil {
				return 0, err
			}
		}
	}
	text := append(o.part, p...)
	whole := len(text)
	for i := 1; i < utf8.UTFMax && i <= len(text); i++ {
		if b := text[len(text)-i]; utf8.RuneStart(b) {
			if !utf8.FullRune(text[len(text)-i:]) {
				whole -= i
			}
			break
		}
	}
	o.part = append([]byte(nil), text[whole:]...)
	if whole > 0 {
		o.say(outputMark + string(text[:whole]))
	}
	return len(p), nil
}

// AskAttended has a node do work that ends if ctx does. It sends the progress and the output of the
// work to the caller.
func AskAttended[Out any](ctx context.Context, s *Server, c Caller, node core.NodeName, method string, in any, send func(any) error) (Out, error) {
	body, err := format1.Marshal(in)
	if err != nil {
		var none Out
		return none, fmt.Errorf("encode request: %w", err)
	}
	ask := HolderAsk{Token: s.Token(), Start: true, Method: method, By: c.Name + " on " + string(s.Node), Body: body}
	progress := NewProgress(ctx, send)
	out, err := followHolder[Out](ctx, s, node, ask, func(text string) {
		if printed, ok := strings.CutPrefix(text, outputMark); ok {
			_ = send(op.Output{Output: printed}) // an error means that the caller has hung up
			return
		}
		progress.Say(text)
	})
	if ctx.Err() != nil {
		leaving, cancel := clock.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
		defer cancel()
		ask.Start, ask.Left = false, true
		_, _ = s.callHolder(leaving, node, ask) // if it is lost, the work ends after holderSilence
		return out, fmt.Errorf("%w, so it is cancelled on %s", errCallerGone, node)
	}
	return out, err
}
