// Package probe checks whether a service responds, with a timeout and a size limit for the response. The agent
// decides how often to probe, and what follows from a failure.
package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/httpconn"
	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Result of one probe.
type Result struct {
	Cause  core.ProbeCause // why it failed; empty if it passed
	Reason string          // what the service responded, in one line of at most some 500 bytes; empty if it passed
	Took   time.Duration
}

// Probe checks the service once. It returns within the Timeout of its spec, or when ctx is done.
type Probe interface {
	Probe(ctx context.Context) Result
}

// ErrSpec means that a probe spec is incomplete or contradicts itself.
var ErrSpec = errors.New("invalid probe configuration")

// Kinds of probes in core.ProbeSpec.
const (
	KindTCP        = "tcp"
	KindHTTP       = "http"
	KindOpenNebula = "opennebula"
	KindRaftStatus = "raftstatus"
	KindExec       = "exec"
)

// Parts is what a probe needs besides its spec.
type Parts struct {
	Host netip.Addr // the service's address
	// Secret returns the password of ProbeSpec.User in clear text. It is called for each probe.
	Secret func() (string, error)
	// Login finds the login in the container. If it is nil, only Secret is used.
	Login *xmlrpc.Login
	// Exec runs a command in the service's container. It returns the exit code and the beginning of
	// the output, or an error if the command did not run to its end.
	Exec func(ctx context.Context, argv []string) (code int, output string, err error)
	// Dial connects to the service. If it is nil, the network of this process is used.
	Dial httpconn.Dial
}

// DefaultTimeout applies to a spec without a timeout.
const DefaultTimeout = 2 * time.Second

// ForSpec returns the probe for a spec.
func ForSpec(spec core.ProbeSpec, parts Parts) (Probe, error) {
	ask, err := newCheck(spec, parts)
	if err != nil {
		return nil, fmt.Errorf("create %s probe: %w", spec.Kind, err)
	}
	timeout := spec.Timeout
	if timeout <= 0 {
		timeout = DefaultTimeout
	}
	return &bounded{check: ask, timeout: timeout}, nil
}

// check runs one kind of probe once. causeOf classifies its errors.
type check func(ctx context.Context) error

func newCheck(spec core.ProbeSpec, parts Parts) (check, error) {
	if spec.Kind == KindExec {
		if len(spec.Command) == 0 || parts.Exec == nil {
			return nil, fmt.Errorf("%w: no command", ErrSpec)
		}
		return execCheck(spec.Command, parts.Exec), nil
	}
	if !parts.Host.IsValid() || spec.Port < 1 || spec.Port > 65535 {
		return nil, fmt.Errorf("%w: no address or port", ErrSpec)
	}
	address := net.JoinHostPort(parts.Host.String(), strconv.Itoa(spec.Port))
	dial := parts.Dial
	if dial == nil {
		dial = (&net.Dialer{}).DialContext
	}
	as := login{spec.User, parts.Secret, cmp.Or(parts.Login, xmlrpc.NewLogin(nil))}
	oned := xmlrpc.Endpoint{Dial: dial, URL: urlOf(address, spec.Path, "/RPC2"), MaxResponse: maxBody}
	switch spec.Kind {
	case KindTCP:
		return tcpCheck(dial, address), nil
	case KindHTTP:
		return httpCheck(dial, address, spec.Path), nil
	case KindOpenNebula:
		return versionCheck(oned, as), nil
	case KindRaftStatus:
		return raftCheck(oned, as), nil
	}
	return nil, fmt.Errorf("%w: kind must be one of tcp, http, opennebula, raftstatus, exec", ErrSpec)
}

// bounded is a probe with a timeout.
type bounded struct {
	check   check
	timeout time.Duration
}

func (b *bounded) Probe(ctx context.Context) Result {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	begin := time.Now()
	err := b.check(ctx)
	result := Result{Took: time.Since(begin)}
	if err == nil {
		return result
	}
	result.Cause = causeOf(ctx, err)
	if result.Cause == core.ProbeTimeout {
		result.Reason = fmt.Sprintf("no response in %s", b.timeout)
		return result
	}
	result.Reason = xmlrpc.Line(err.Error(), maxReason)
	return result
}

// causeOf returns why a probe failed.
func causeOf(ctx context.Context, err error) core.ProbeCause {
	var login *loginError
	switch {
	case errors.As(err, &login):
		return core.ProbeLogin
	case timedOut(ctx, err):
		return core.ProbeTimeout
	case refusedOrClosed(err):
		return core.ProbeRefused
	}
	return core.ProbeWrongAnswer
}

// refusedOrClosed reports whether the service accepts no connections, or closed one before the end of its response.
func refusedOrClosed(err error) bool {
	return slices.ContainsFunc([]error{
		syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EPIPE, syscall.EHOSTUNREACH, syscall.ENETUNREACH, io.EOF, io.ErrUnexpectedEOF,
	}, func(sign error) bool { return errors.Is(err, sign) })
}

// timedOut reports whether time ran out or a context was canceled, so that the service is not to blame.
func timedOut(ctx context.Context, err error) bool {
	if ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return true
	}
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout()
}
