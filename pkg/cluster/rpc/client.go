package rpc

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
)

// Errors of the local client. They say what to do.
var (
	ErrNoDaemon = errors.New("keeponed does not respond on this node; see: systemctl status keeponed, journalctl -u keeponed")
	ErrNoAccess = errors.New("only root may use keeponed's socket; members of group keepone have read-only access: try sudo, or join the group")
)

type sudoUserKey struct{}

// WithSudoUser returns a context whose requests the history attributes to a user, if root sends them. name may be empty.
func WithSudoUser(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, sudoUserKey{}, name)
}

// CallLocal sends a request to the daemon behind the socket at path. It passes every line of the response but the
// last to onEvent, and decodes the last one into resp. Both may be nil. The only timeout is that of ctx, and the
// operation continues in the daemon when ctx is done. Errors are ErrNoDaemon, ErrNoAccess, or an *Error with the
// handler's code. The code is CodeUnknown if the daemon exited, or the deadline passed, before the last line.
func CallLocal(ctx context.Context, path, method string, req any, onEvent func(json.RawMessage), resp any) error {
	body, err := format1.Marshal(req)
	if err != nil {
		return fmt.Errorf("call keeponed: encode: %w", err)
	}
	sudoUser, _ := ctx.Value(sudoUserKey{}).(string)
	text, err := json.Marshal(localRequest{Method: method, Body: body, SudoUser: sudoUser})
	if err != nil {
		return fmt.Errorf("call keeponed: encode: %w", err)
	}
	conn, err := dialLocal(ctx, path)
	if err != nil {
		return dialError(path, err)
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if _, err := conn.Write(append(text, '\n')); err != nil {
		return lostLocal(ctx, err)
	}
	lines := bufio.NewReader(io.LimitReader(conn, 1<<30))
	for {
		text, err := lines.ReadBytes('\n')
		if err != nil {
			return lostLocal(ctx, err)
		}
		var l line
		if err := json.Unmarshal(text, &l); err != nil {
			return fmt.Errorf("call keeponed: decode response: %w", err)
		}
		switch {
		case l.Error != nil:
			return l.Error
		case l.Event != nil:
			if onEvent != nil {
				onEvent(l.Event)
			}
		case resp == nil:
			return nil
		default:
			if err := format1.Unmarshal(l.Result, resp); err != nil {
				return fmt.Errorf("call keeponed: decode response: %w", err)
			}
			return nil
		}
	}
}

// dialLocal connects to the socket without a timeout. The kernel connects or refuses at once, even if the daemon's queue
// is full. A timeout could only expire in a caller that is starved of CPU, and a running daemon would count as dead.
func dialLocal(ctx context.Context, path string) (net.Conn, error) {
	return (&net.Dialer{}).DialContext(ctx, "unix", path)
}

func dialError(path string, err error) error {
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("open %s: %w", path, ErrNoAccess)
	}
	notListening := errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED)
	notAccepting := errors.Is(err, unix.EAGAIN)
	if notListening || notAccepting {
		return fmt.Errorf("%w (%w)", ErrNoDaemon, err)
	}
	if os.IsTimeout(err) { // the caller's own deadline says nothing about the daemon
		return &Error{
			Code:    CodeUnknown,
			Message: "the request timed out before it was sent to keeponed; this node may be overloaded: try again",
		}
	}
	return fmt.Errorf("open %s: %w", path, err)
}

func lostLocal(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	return &Error{
		Code:    CodeUnknown,
		Message: fmt.Sprintf("no response from keeponed (%v); the request may still be in progress: see keepone status", err),
	}
}
