package requests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Work on another node normally continues without its caller. Cancellable work, such as a command that an operator
// runs, is cancelled when the caller disconnects. It can also send a command's output.

// callerState is what a job knows about its caller.
type callerState struct {
	last time.Time // when the caller last polled
	left bool      // the caller has announced that it is disconnecting
	seen int       // number of messages that the caller has received
}

// jobKey is the key of the job in the context of its work.
type jobKey struct{}

// errCallerGone is the cause of a context that was cancelled because the caller disconnected.
var errCallerGone = errors.New("the command that requested it was interrupted")

const (
	callerPollInterval = 100 * time.Millisecond
	// mostUnseen is how many messages may be queued for the caller. A command that prints more is blocked.
	mostUnseen = 64
	// outputMark is the prefix of a message that contains a command's output.
	outputMark = "\x00"
	// leaveTimeout is the timeout of the call that cancels the work.
	leaveTimeout = 3 * time.Second
)

// asked records that the caller has polled, and drops the messages that it has received.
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

// CancelWithCaller returns a context that is cancelled when the caller of the work disconnects or the daemon exits. ctx is
// the context of the work.
func CancelWithCaller(ctx context.Context) (cancellable context.Context, end func()) {
	j, _ := ctx.Value(jobKey{}).(*job)
	cancellable, cancel := clock.WithCancelCause(ctx)
	if j == nil {
		return cancellable, func() { cancel(nil) }
	}
	join := clock.Go(cancellable, func(ctx context.Context) {
		for clock.Pause(ctx, callerPollInterval) == nil {
			if j.callerGone(clock.Now(ctx)) {
				cancel(errCallerGone)
			}
		}
	})
	return cancellable, func() { cancel(nil); join() }
}

// output sends what a command prints to the caller, in whole characters.
type output struct {
	ctx  context.Context //nolint:containedctx // that of the command
	say  func(string)
	part []byte // the first bytes of an incomplete character
}

// Output returns a writer for a command that runs in cancellable work. say is the work's progress function.
func Output(ctx context.Context, say func(string)) io.Writer { return &output{ctx: ctx, say: say} }

// Write blocks while the caller has not read the earlier output.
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

// AskCancellable runs work on a node and returns its result. The work is cancelled if ctx is. Its progress and output
// are sent to the caller.
func AskCancellable[Out any](ctx context.Context, s *Server, c Caller, node core.NodeName, method string, in any, send func(any) error) (Out, error) {
	body, err := format1.Marshal(in)
	if err != nil {
		var none Out
		return none, fmt.Errorf("encode request: %w", err)
	}
	ask := HolderAsk{Token: s.Token(), Start: true, Method: method, By: c.Name + " on " + string(s.Node), Body: body}
	progress := NewProgress(ctx, send)
	out, err := followHolder[Out](ctx, s, node, ask, func(text string) {
		if printed, ok := strings.CutPrefix(text, outputMark); ok {
			_ = send(api.Output{Output: printed}) // an error means that the caller has hung up
			return
		}
		progress.Say(text)
	})
	if ctx.Err() != nil {
		leaving, cancel := clock.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
		defer cancel()
		ask.Start, ask.Left = false, true
		_, _ = s.callHolder(leaving, node, ask) // if this call is lost, the work is cancelled after holderSilence
		return out, fmt.Errorf("%w, so it is cancelled on %s", errCallerGone, node)
	}
	return out, err
}
