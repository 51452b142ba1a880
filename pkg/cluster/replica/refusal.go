package replica

import (
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
)

// refusal tells a follower why the leader refused its command, so that callers get the same typed errors on every
// member.
type refusal struct {
	Cause string `json:"cause,omitempty"` // a code of refusalCauses; empty: none applies
	// CoreReason is the text of core.ApplyError.Err. It is empty if core did not refuse the command.
	CoreReason string `json:"coreReason,omitempty"`
}

// refusalCauses lists the errors of core that callers act on, with their codes in a response. The codes must not
// change. A follower ignores a code that it does not know.
var refusalCauses = []struct {
	code string
	err  error
}{
	{"stale", core.ErrStale},
	{"level", core.ErrLevel},
}

// refusedAnswer returns the leader's response for a command that it refused with err.
func refusedAnswer(err error) proposalAnswer {
	var facts refusal
	for _, cause := range refusalCauses {
		if errors.Is(err, cause.err) {
			facts.Cause = cause.code
		}
	}
	if refused, ok := errors.AsType[*core.ApplyError](err); ok {
		facts.CoreReason = refused.Err.Error()
	}
	return proposalAnswer{Outcome: core.Refused, Reason: err.Error(), Refusal: facts}
}

// refusedBy returns the follower's error for a command that the leader refused.
func refusedBy(leader core.NodeName, c core.Command, answer proposalAnswer) error {
	facts := answer.Refusal
	var cause error
	for _, known := range refusalCauses {
		if known.code == facts.Cause {
			cause = known.err
		}
	}
	if facts.CoreReason != "" {
		cause = &core.ApplyError{Kind: c.Kind(), Err: &remoteError{text: facts.CoreReason, cause: cause}}
	}
	return fmt.Errorf("%w by %s: %w", ErrRefused, leader, &remoteError{text: answer.Reason, cause: cause})
}

// remoteError has the text of an error on the leader, and wraps the local equivalent of its cause.
type remoteError struct {
	text  string
	cause error // may be nil
}

func (e *remoteError) Error() string { return e.text }

func (e *remoteError) Unwrap() error { return e.cause }
