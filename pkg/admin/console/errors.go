package console

import (
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// The exit codes of every command. docs/reference/commands.md lists them.
const (
	ExitDone     = 0
	ExitFailed   = 1 // tried, and certainly not completed
	ExitUsage    = 2
	ExitRefused  = 3 // certainly not done
	ExitUnknown  = 4 // may have been done
	ExitNoQuorum = 5 // no quorum or no daemon: certainly not done
)

// Errors with an exit code of their own.
var (
	ErrUsage         = errors.New("usage")
	ErrFailed        = errors.New("failed")
	ErrRefused       = errors.New("refused")
	ErrUnknown       = errors.New("outcome unknown")
	ErrNoQuorum      = errors.New("no quorum")
	ErrNoDaemon      = errors.New("keeponed does not respond on this node")
	ErrNotConfirmed  = errors.New("not confirmed")
	ErrProblemsFound = errors.New("problems found") // the output has already listed them
)

// WrongUsage returns err as a mistake in a command's arguments or options. It is printed with the
// syntax of the command.
func WrongUsage(err error) error { return usageError{err} }

type usageError struct{ error }

func (e usageError) Unwrap() []error { return []error{e.error, ErrUsage} }

// PrintError writes why a command with this syntax failed, if it did. Each problem of a file has
// its own line, which begins with the file's name and the line number.
func (c *Console) PrintError(err error, syntax string) {
	if err == nil || errors.Is(err, ErrProblemsFound) {
		return
	}
	if errors.As(err, &usageError{}) {
		err = fmt.Errorf("%w; usage: %s", err, syntax)
	}
	var remote *rpc.Error
	if errors.As(err, &remote) && remote.Code == rpc.CodeNoQuorum {
		err = fmt.Errorf("%w. `keepone status` shows which nodes are unreachable, and what to do", err)
	}
	var document invalidDocumentError
	problems, ok := err.(config.Problems) //nolint:errorlint // a wrapped one is printed with its context
	if errors.As(err, &document) {
		problems, ok = document.Problems, true
	}
	if !ok {
		c.Notice("keepone: %v", err)
	}
	for _, problem := range problems {
		c.Notice("keepone: %v", problem)
	}
}

// ExitCode returns the exit code of a command that returned err.
func ExitCode(err error) int {
	var remote *rpc.Error
	switch {
	case err == nil:
		return ExitDone
	case errors.Is(err, api.ErrInProgress), errors.Is(err, ErrUnknown):
		return ExitUnknown
	case errors.Is(err, ErrNoQuorum), errors.Is(err, ErrNoDaemon), errors.Is(err, rpc.ErrNoDaemon):
		return ExitNoQuorum
	case errors.Is(err, ErrRefused), errors.Is(err, ErrNotConfirmed), errors.Is(err, rpc.ErrNoAccess):
		return ExitRefused
	case errors.Is(err, ErrFailed), errors.Is(err, ErrProblemsFound), errors.Is(err, report.ErrNoEvent), errors.Is(err, report.ErrNoFence):
		return ExitFailed
	case errors.Is(err, whatif.ErrUnknown):
		return ExitUsage
	case errors.As(err, &remote):
		return remoteExitCode(remote.Code)
	case errors.Is(err, ErrUsage):
		return ExitUsage
	}
	return ExitFailed
}

func remoteExitCode(code rpc.Code) int {
	switch code {
	case rpc.CodeRefused:
		return ExitRefused
	case rpc.CodeNoQuorum:
		return ExitNoQuorum
	case rpc.CodeUnknown:
		return ExitUnknown
	case rpc.CodeInternal:
	}
	return ExitFailed
}
