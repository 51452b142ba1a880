package fence

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/fenceagent"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// Many BMCs lock an account after a few wrong passwords, and some begin that time again with each further login. The right
// password then fails too, for keepone and for the operator. So logins become rare after a refusal. New settings get a new handle,
// which knows of no refusal.

const (
	// lockTime is longer than the five minutes for which such a BMC must see no login.
	lockTime = 6 * time.Minute
	// checkTurn is how long one node has the turn for the routine check of a device that has refused it.
	checkTurn = 30 * time.Minute
	// The pause between two uses doubles from firstUsePause until it reaches lockTime. From then on all nodes try at the same
	// multiples of useEvery on the wall clock, so that a lock expires in between.
	firstUsePause = 5 * time.Second
	useEvery      = 10 * time.Minute
)

// purpose is why a device is called. It decides how soon the call may follow a refusal.
type purpose int

const (
	forUse            purpose = iota // a reading or an order for a machine that may be lost
	forRequestedCheck                // an operator or a new cluster document wants the result now
	forCheckInTurn                   // a routine check by the node that has the turn
	forCheckOutOfTurn
)

type purposeKey struct{}

func withPurpose(ctx context.Context, p purpose) context.Context {
	return context.WithValue(ctx, purposeKey{}, p)
}

// lockout spaces out the calls of a device from a refused login until a call succeeds. It is safe for concurrent use.
type lockout struct {
	mu       sync.Mutex
	refusal  error // nil: there was none since the last success
	failedAt time.Time
	usePause time.Duration
	nextUse  time.Time
}

// try makes a call, or returns the last refusal if it is too early for another one.
func (l *lockout) try(ctx context.Context, call func() error) error {
	why, _ := ctx.Value(purposeKey{}).(purpose)
	if refusal := l.standingRefusal(why, clock.Now(ctx)); refusal != nil {
		return refusal
	}
	err := call()
	l.record(why, err, clock.Now(ctx))
	return err
}

func (l *lockout) standingRefusal(why purpose, now time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	isDue := false
	switch why {
	case forUse:
		isDue = !now.Before(l.nextUse)
	case forRequestedCheck:
		isDue = true
	case forCheckInTurn:
		isDue = now.Sub(l.failedAt) >= lockTime && l.failedAt.Before(now.Truncate(checkTurn))
	case forCheckOutOfTurn:
	}
	if isDue {
		return nil
	}
	return l.refusal
}

// record counts any failure after a refusal as another one, because most fence agents don't say why they have failed.
func (l *lockout) record(why purpose, err error, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil || errors.Is(err, ipmi.ErrGUID) { // the login has worked
		l.refusal = nil
		l.usePause = 0
		l.nextUse = time.Time{}
		return
	}
	if isLoginRefused(err) {
		l.refusal = err
	}
	if l.refusal == nil {
		return
	}
	l.failedAt = now
	if why != forUse {
		return
	}
	l.usePause = min(max(2*l.usePause, firstUsePause), lockTime)
	l.nextUse = now.Add(l.usePause)
	if l.usePause == lockTime {
		l.nextUse = l.nextUse.Truncate(useEvery).Add(useEvery)
	}
}

func isLoginRefused(err error) bool {
	return errors.Is(err, ipmi.ErrPassword) || errors.Is(err, fenceagent.ErrLogin)
}

// tryFor is try for a call with a result.
func tryFor[T any](ctx context.Context, l *lockout, call func(context.Context) (T, error)) (T, error) {
	var result T
	err := l.try(ctx, func() (err error) {
		result, err = call(ctx)
		return err
	})
	return result, err
}

// withLockout returns a handle that spaces out refused logins. A chain does that for each of its levels.
func withLockout(handle Handle) Handle {
	if _, isChain := handle.(*chain); isChain {
		return handle
	}
	return &lockoutHandle{Handle: handle}
}

// lockoutHandle is a single BMC with its lockout.
type lockoutHandle struct {
	Handle
	lockout lockout
}

func (h *lockoutHandle) Power(ctx context.Context) (ipmi.Reading, error) {
	return tryFor(ctx, &h.lockout, h.Handle.Power)
}

func (h *lockoutHandle) Identity(ctx context.Context) (string, error) {
	return tryFor(ctx, &h.lockout, h.Handle.Identity)
}

func (h *lockoutHandle) Check(ctx context.Context) (ipmi.Report, error) {
	return tryFor(ctx, &h.lockout, h.Handle.Check)
}

func (h *lockoutHandle) Off(ctx context.Context) error {
	return h.lockout.try(ctx, func() error { return h.Handle.Off(ctx) })
}

func (h *lockoutHandle) On(ctx context.Context) error {
	return h.lockout.try(ctx, func() error { return h.Handle.On(ctx) })
}
