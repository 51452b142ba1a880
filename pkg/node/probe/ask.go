package probe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/httpconn"
	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// maxBody limits what is read of a response. The expected ones have a few hundred bytes.
const maxBody = 64 << 10

// maxReason limits what is reported of a failure: an excerpt of the response, and the request.
const maxReason = 500

func tcpCheck(dial httpconn.Dial, address string) check {
	return func(ctx context.Context) error {
		conn, err := dial(ctx, "tcp", address)
		if err != nil {
			return fmt.Errorf("connect: %w", err)
		}
		return conn.Close()
	}
}

// httpCheck follows no redirect, because a probe connects only to the service's address.
func httpCheck(dial httpconn.Dial, address, path string) check {
	url := urlOf(address, path, "/")
	return func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return fmt.Errorf("create request: %w", err)
		}
		response, err := dial.RoundTrip(request)
		if err != nil {
			return fmt.Errorf("GET %s: %w", url, err)
		}
		defer response.Body.Close()
		if _, err := io.Copy(io.Discard, io.LimitReader(response.Body, maxBody)); err != nil {
			return fmt.Errorf("GET %s: read response: %w", url, err)
		}
		if response.StatusCode < 200 || response.StatusCode > 399 {
			return statusError("GET "+url, response.StatusCode)
		}
		return nil
	}
}

// statusError returns the error for an unsuccessful HTTP status. It is a *loginError if the service requires a login.
func statusError(asked string, status int) error {
	text := fmt.Sprintf("%s: HTTP status %d %s", asked, status, http.StatusText(status))
	if status == http.StatusUnauthorized || status == http.StatusProxyAuthRequired {
		return &loginError{"it responds, but requires a login: " + text}
	}
	return errors.New(text)
}

// loginError is a refused login. The service works, and a restart would not help.
type loginError struct{ text string }

func (e *loginError) Error() string { return e.text }

// login contains the credentials of a probe.
type login struct {
	user   string // empty: only the container's login is used
	secret func() (string, error)
	*xmlrpc.Login
}

// configured returns the session of the cluster document, or "" if it has none.
func (l login) configured() (string, error) {
	if l.user == "" || l.secret == nil {
		return "", nil
	}
	password, err := l.secret()
	if err != nil {
		return "", fmt.Errorf("read password of %s: %w", l.user, err)
	}
	return l.user + ":" + password, nil
}

// call calls a method of oned, and passes the response to parse. It returns a *loginError if oned refuses the login. A
// password that can't be read is a fault of the cluster document, and not of the service.
func (l login) call(ctx context.Context, oned xmlrpc.Endpoint, method string, parse func([]byte) error) error {
	configured, unread := l.configured()
	err := l.Call(ctx, configured, func(session string) error {
		body, err := oned.Post(ctx, xmlrpc.Encode(method, xmlrpc.String(session)))
		if status, isStatus := errors.AsType[xmlrpc.StatusError](err); isStatus {
			return statusError(method, int(status))
		}
		if err != nil {
			return fmt.Errorf("POST %s: %w", oned.URL, err)
		}
		return parse(body)
	})
	var refusal *xmlrpc.Refusal
	switch {
	case !errors.As(err, &refusal) || !refusal.Login():
		return err
	case unread != nil:
		return &loginError{"it responds, but keepone can't log in: " + unread.Error()}
	case refusal.Code == xmlrpc.CodeAuthorization:
		return &loginError{"it responds, but does not permit the request: " + refusal.Text}
	}
	return &loginError{"it responds, but refuses " + xmlrpc.RefusedSessions(l.user)}
}

// versionCheck requests oned's version.
func versionCheck(oned xmlrpc.Endpoint, as login) check {
	return func(ctx context.Context) error {
		return as.call(ctx, oned, "one.system.version", func(body []byte) error {
			_, err := parseVersion(body)
			return err
		})
	}
}

// raftCheck checks that oned is the leader of its own Raft group, or runs alone.
func raftCheck(oned xmlrpc.Endpoint, as login) check {
	return func(ctx context.Context) error {
		return as.call(ctx, oned, "one.zone.raftstatus", func(body []byte) error {
			state, err := parseRaft(body)
			if err == nil && !state.serves() {
				err = fmt.Errorf("oned is a %s in its own Raft group, and only the leader serves", state)
			}
			return err
		})
	}
}

func execCheck(argv []string, run func(context.Context, []string) (int, string, error)) check {
	return func(ctx context.Context) error {
		code, output, err := run(ctx, argv)
		switch {
		case err != nil:
			return fmt.Errorf("run %s: %w", argv[0], err)
		case code != 0:
			return fmt.Errorf("%s: exit code %d: %s", argv[0], code, xmlrpc.Excerpt(shell.HideIn(output, argv)))
		}
		return nil
	}
}

func urlOf(address, path, otherwise string) string {
	if path == "" {
		path = otherwise
	}
	return "http://" + address + "/" + strings.TrimPrefix(path, "/")
}
