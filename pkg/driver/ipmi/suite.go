package ipmi

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// accepted are the cipher suites that a BMC agreed to when it had refused the configured one.
type accepted struct {
	suites []int
	asked  time.Time
}

// suitesCacheTime is how long the list of a BMC's cipher suites is cached. Each suite that the BMC accepts in the
// test occupies a session for a minute.
const suitesCacheTime = 10 * time.Minute

// suiteError is a BMC that refuses the configured cipher suite. It is an ErrCipher.
type suiteError struct {
	suite    int
	accepted []int
	status   status
}

func (e *suiteError) Error() string {
	if len(e.accepted) == 0 {
		return fmt.Sprintf("BMC refuses cipher_suite %d and every other one that authenticates and encrypts: enable 17 or 3 "+
			"on its LAN channel (%s)", e.suite, e.status.Error())
	}
	var others []string
	for _, id := range e.accepted {
		others = append(others, strconv.Itoa(id))
	}
	return fmt.Sprintf("BMC refuses cipher_suite %d: set cipher_suite to %s, which it accepts (%s)",
		e.suite, strings.Join(others, " or "), e.status.Error())
}

func (e *suiteError) Unwrap() error { return ErrCipher }

// refusedSuite returns the error for a BMC that refused to open a session with that status. It knows neither user
// nor password yet, and several boards give wrong reasons. Their responses to other suites show the cause.
func (b *BMC) refusedSuite(ctx context.Context, code status) error {
	why := code.cause()
	if errors.Is(why, ErrBusy) {
		return fmt.Errorf("%w (%w; some boards respond this way to a cipher suite that they lack: this is cipher_suite %d)", why, code, b.cfg.CipherSuite)
	}
	if b.accepted.asked.IsZero() || time.Since(b.accepted.asked) > suitesCacheTime {
		b.accepted = accepted{suites: b.trySuites(ctx), asked: time.Now()}
	}
	if errors.Is(why, ErrCipher) || len(b.accepted.suites) > 0 {
		return &suiteError{suite: b.cfg.CipherSuite, accepted: b.accepted.suites, status: code}
	}
	return fmt.Errorf("%w (%w)", why, code)
}

// trySuites returns the other suites with which the BMC opens a session. It tries suite 8, which relies on MD5,
// only if there is no other.
func (b *BMC) trySuites(ctx context.Context) []int {
	var found []int
	for _, id := range []int{17, 3, 8} {
		if id == b.cfg.CipherSuite || (id == 8 && len(found) > 0) {
			continue
		}
		s, err := b.dial(ctx)
		if err != nil {
			return found
		}
		if s.propose(ctx, suites[id]) == nil {
			found = append(found, id)
		}
		s.close()
	}
	return found
}
