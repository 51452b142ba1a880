package rpc

import (
	"errors"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Refusal returns the message for operators about a refused command. If err wraps a *core.ApplyError, that is
// only core's reason, without the command's name and the route that the refusal took.
func Refusal(err error) string {
	if refused, ok := errors.AsType[*core.ApplyError](err); ok {
		err = refused.Err
	}
	// core.ErrRefused classifies an error, and its text adds nothing to the reason.
	return strings.TrimSuffix(err.Error(), ": "+core.ErrRefused.Error())
}

// IsRefused reports whether an error means that nothing was done.
func IsRefused(err error) bool {
	var known *Error
	return errors.As(err, &known) && known.Code == CodeRefused
}

// ErrNoLeader is returned for a command that was not sent to any leader.
var ErrNoLeader = errors.New("no leader: too few nodes reach each other, or an election is in progress")
