package api

import (
	"errors"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Refusal returns the reason for which State refused a command, without the words about how the
// answer came.
func Refusal(err error) string {
	text := err.Error()
	if _, rest, ok := strings.Cut(text, "apply "); ok {
		if _, reason, ok := strings.Cut(rest, ": "); ok {
			text = reason
		}
	}
	return strings.TrimSuffix(text, ": "+core.ErrRefused.Error())
}

// IsRefused reports whether an error means that nothing was done.
func IsRefused(err error) bool {
	var known *Error
	return errors.As(err, &known) && known.Code == CodeRefused
}

// ErrNoLeader is returned for a command that was not sent to any leader.
var ErrNoLeader = errors.New("no leader: too few nodes reach each other, or an election is in progress")
