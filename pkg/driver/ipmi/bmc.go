package ipmi

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

const (
	// idleTimeout is when an idle session is closed. Most BMCs have only four sessions, for all nodes of the
	// cluster. The BMC's own timeout is 60 s (IPMI 2.0 §6.12.15).
	idleTimeout = 5 * time.Second
	// After a failed login or a busy response, the next request is delayed so that a struggling BMC is not
	// flooded. The delay doubles from firstPause to lastPause, which is small compared to the timeout of a fence.
	firstPause = 50 * time.Millisecond
	lastPause  = 500 * time.Millisecond
	// A refused login is remembered this long: BMCs lock accounts after a few wrong passwords.
	refusedPause = 5 * time.Second
)

// BMC is the handle of one BMC. Calls are serialised: it has one session at most, kept while it is in use. A call
// returns as soon as its context is done, or once the BMC has been silent for Config.Limit.
type BMC struct {
	cfg  Config
	host string
	port int

	turn chan struct{}   // holds one element while a call runs
	ctx  context.Context // of every call: Close cancels it
	end  context.CancelFunc
	used atomic.Pointer[time.Time] // see noteUse

	// The fields below belong to the call that holds turn. During a login, pace and accepted belong
	// to the login.
	pace      *pace
	session   *session
	login     *login // one that runs, or has finished and was not collected yet
	idle      *time.Timer
	pause     time.Duration
	notBefore time.Time
	refused   error // a login that was refused, until notBefore
	accepted  accepted
}

// login runs concurrently with the calls that need it. A slow BMC may need longer for it than a caller waits. The
// login then continues, and the next call uses its session.
type login struct {
	cancel  context.CancelFunc
	done    chan struct{} // closed at its end; then the rest is set
	session *session
	err     error
}

// Close closes the session. Running and later calls fail with ErrClosed.
func (b *BMC) Close() error {
	b.end()
	b.turn <- struct{}{}
	defer func() { <-b.turn }()
	b.drop()
	return nil
}

// call makes one call: it takes its turn, logs in if needed, and tries until f has a response or time is up.
func call[T any](parent context.Context, b *BMC, verb string, f func(context.Context, *session) (T, error)) (T, error) {
	var none T
	b.noteUse(parent)
	ctx, cancel := b.pace.within(parent)
	defer cancel()
	defer context.AfterFunc(b.ctx, cancel)()
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return none, b.fail(parent, verb, ErrBusy)
	}
	defer b.closeWhenIdle()
	answer, err := tries(ctx, b, f)
	if err != nil {
		return none, b.fail(parent, verb, err)
	}
	b.pace.done()
	return answer, nil
}

// tries runs f with the session, and with a new one if the old one does not respond. The caller must hold turn.
func tries[T any](ctx context.Context, b *BMC, f func(context.Context, *session) (T, error)) (T, error) {
	var previous error
	// Each node checks every BMC all day, so one that has long been unreachable gets a single login.
	triesOnce := isCheck(ctx) && b.pause == lastPause
	for {
		err := b.ready(ctx)
		if err == nil {
			var answer T
			answer, err = f(ctx, b.session)
			switch {
			case err == nil || !retryable(err):
				return answer, err
			case ctx.Err() == nil || silent(ctx):
				b.drop()
			}
		}
		if errors.Is(err, ErrUnreachable) && errors.Is(previous, ErrBusy) && ctx.Err() != nil {
			err = previous // the time was spent on a BMC that responds
		}
		if !retryable(err) || ctx.Err() != nil || (triesOnce && errors.Is(err, ErrUnreachable)) {
			var none T
			return none, err
		}
		previous = err
	}
}

// ready makes sure of a session.
func (b *BMC) ready(ctx context.Context) error {
	if b.idle != nil {
		b.idle.Stop()
	}
	if b.session != nil {
		if b.session.usable() {
			return nil
		}
		b.drop()
	}
	if b.login == nil {
		if err := b.mayLogin(ctx); err != nil {
			return err
		}
		b.begin()
	}
	l := b.login
	select {
	case <-l.done:
	case <-ctx.Done():
		if !silent(ctx) {
			return ErrUnreachable // the login continues
		}
		l.cancel()
		<-l.done
	}
	b.login, b.session = nil, l.session
	b.updateBackoff(l.err)
	return l.err
}

// mayLogin waits until the next login to the BMC is allowed.
func (b *BMC) mayLogin(ctx context.Context) error {
	wait := time.Until(b.notBefore)
	if wait > 0 && b.refused != nil {
		return b.refused
	}
	if wait > 0 && clock.Pause(ctx, wait) != nil {
		return ErrUnreachable
	}
	return nil
}

// begin starts a login.
func (b *BMC) begin() {
	ctx, cancel := b.pace.within(b.ctx)
	l := &login{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(l.done)
		defer cancel()
		l.session, l.err = b.open(ctx)
	}()
	b.login = l
}

// updateBackoff sets the earliest time of the next login, given the result of the last one.
func (b *BMC) updateBackoff(err error) {
	switch {
	case err == nil:
		b.pause, b.refused = 0, nil
	case errors.Is(err, ErrPassword), errors.Is(err, ErrPrivilege), errors.Is(err, ErrCipher), errors.Is(err, ErrParameter):
		b.refused, b.notBefore = err, time.Now().Add(refusedPause)
	default:
		b.pause = min(max(2*b.pause, firstPause), lastPause)
		b.refused, b.notBefore = nil, time.Now().Add(b.pause)
	}
}

// closeWhenIdle closes the session when it has been idle for a while.
func (b *BMC) closeWhenIdle() {
	if b.session != nil {
		b.session.fresh = false
	}
	if b.session == nil && b.login == nil {
		return
	}
	b.idle = time.AfterFunc(idleTimeout, func() {
		select {
		case b.turn <- struct{}{}:
			b.drop()
			<-b.turn
		default: // in use again
		}
	})
}

// drop closes the session, and cancels a login in progress.
func (b *BMC) drop() {
	if b.idle != nil {
		b.idle.Stop()
	}
	if b.login != nil {
		b.login.cancel()
		<-b.login.done
		b.session, b.login = b.login.session, nil
	}
	if b.session != nil {
		b.session.close()
		b.session = nil
	}
}

// fail returns the error of a call: the context's own if its owner canceled it, and ErrUnreachable
// after a timeout.
func (b *BMC) fail(parent context.Context, verb string, err error) error {
	switch {
	case b.ctx.Err() != nil:
		err = ErrClosed
	case errors.Is(parent.Err(), context.Canceled):
		err = context.Canceled
	}
	return fmt.Errorf("%s BMC %s: %w", verb, b.cfg.Address, err)
}
