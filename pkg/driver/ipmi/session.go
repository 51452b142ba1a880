package ipmi

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// Commands, by function and number (IPMI 2.0 appendix G).
const (
	functionChassis = 0x00
	chassisStatus   = 0x01
	chassisControl  = 0x02

	functionApp  = 0x06
	systemGUID   = 0x37
	setPrivilege = 0x3B
	closeSession = 0x3C
)

// maxRequests is the number of requests that one session allows. Sequence numbers have six bits and are never
// reused, so that an old response can't match a current request (I3).
const maxRequests = 63

// session is one login. It is used by one call at a time.
type session struct {
	conn   net.Conn
	pace   *pace
	ours   uint32 // our session ID
	theirs uint32 // the BMC's session ID
	system [16]byte
	seal   seal
	asked  byte

	fresh bool      // the BMC has spoken in it during this call
	since time.Time // since when the BMC owes a response; zero if it owes none
	guid  string    // the system GUID, once it was asked for

	sent     []time.Time // when the datagrams of the question in hand were sent
	answered int         // which of them has the response
}

// usable reports whether an idle session can take another call. A session in which a request has long been without
// a response is lost, for example because the BMC has restarted.
func (s *session) usable() bool {
	return s.asked < maxRequests && (s.since.IsZero() || time.Since(s.since) < s.pace.wait())
}

// open logs in (IPMI 2.0 §13.15). The cipher suite is set, so that nothing is negotiated.
func (b *BMC) open(ctx context.Context) (*session, error) {
	password, err := b.cfg.Password()
	if err != nil {
		return nil, fmt.Errorf("%w: read password: %w", ErrConfig, err)
	}
	if len(password) > maxPassword {
		return nil, fmt.Errorf("%w: password is longer than %d bytes", ErrConfig, maxPassword)
	}
	kg, err := b.cfg.key()
	if err != nil {
		return nil, err
	}
	s, err := b.dial(ctx)
	if err != nil {
		return nil, err
	}
	suite := suites[b.cfg.CipherSuite]
	err = s.propose(ctx, suite)
	if code, ok := refusedLogin(err); ok {
		err = b.refusedSuite(ctx, code)
	}
	if err == nil {
		err = s.login(ctx, suite, b.cfg.User, password, kg)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	s.fresh = true
	return s, nil
}

func (b *BMC) dial(ctx context.Context) (*session, error) {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "udp", net.JoinHostPort(b.host, strconv.Itoa(b.port)))
	if err != nil {
		return nil, unreachable(err)
	}
	return &session{conn: conn, pace: b.pace}, nil
}

// unreachable returns ErrUnreachable with its cause. It omits the socket's addresses: the local port differs with each
// login, so the same fault would be reported as a new one each time.
func unreachable(cause error) error {
	if failed, ok := errors.AsType[*net.OpError](cause); ok {
		cause = failed.Err
	}
	return fmt.Errorf("%w (%w)", ErrUnreachable, cause)
}

// power reads the chassis' power (IPMI 2.0 §28.2).
func (s *session) power(ctx context.Context) (State, error) {
	status, err := s.command(ctx, untilSilent, functionChassis, chassisStatus)
	switch {
	case err != nil:
		return Unknown, err
	case len(status) < 3:
		return Unknown, fmt.Errorf("%w (its chassis status has %d bytes)", ErrRefused, len(status))
	case status[0]&1 == 1:
		return On, nil
	}
	return Off, nil
}

// control orders power off or on (IPMI 2.0 §28.3).
func (s *session) control(ctx context.Context, on bool) error {
	order := byte(0)
	if on {
		order = 1
	}
	_, err := s.command(ctx, untilSilent, functionChassis, chassisControl, order)
	return err
}

// identity reads the system GUID, once per session: the session's keys belong to this one BMC. A
// BMC without that command sent its GUID during the login (IPMI 2.0 §13.21).
func (s *session) identity(ctx context.Context) (string, error) {
	if s.guid != "" {
		return s.guid, nil
	}
	raw, err := s.command(ctx, identityTries, functionApp, systemGUID)
	_, isRefused := refused(err)
	isMalformed := err == nil && len(raw) != len(s.system)
	if isRefused || isMalformed {
		raw, err = s.system[:], nil
	}
	if err != nil {
		return "", err
	}
	guid := hex.EncodeToString(raw)
	if plainGUID(guid) == "" {
		return "", fmt.Errorf("%w (it says %s)", ErrGUID, guid)
	}
	s.guid = guid
	return guid, nil
}

// close closes the session without waiting for the response. The BMC closes it itself after a minute.
func (s *session) close() {
	if s.theirs != 0 && s.seal.block != nil {
		id := []byte{byte(s.theirs), byte(s.theirs >> 8), byte(s.theirs >> 16), byte(s.theirs >> 24)}
		_ = s.conn.SetDeadline(time.Time{})
		_, _ = s.conn.Write(s.next(functionApp, closeSession, id))
	}
	_ = s.conn.Close()
}

const (
	// identityTries is limited because some boards report busy whenever their GUID is requested.
	identityTries = 3
	untilSilent   = maxRequests
)

// command sends a command and returns the data after the completion code. It repeats the command while
// the BMC is busy, a limited number of times.
func (s *session) command(ctx context.Context, tries int, function, command byte, data ...byte) ([]byte, error) {
	pause := firstPause
	for {
		answer, err := s.commandOnce(ctx, function, command, data)
		code, ok := refused(err)
		tries--
		isBusy := ok && errors.Is(code.cause(), ErrBusy)
		if !isBusy || tries <= 0 || s.asked >= maxRequests {
			return answer, err
		}
		if clock.Pause(ctx, pause) != nil {
			return answer, err
		}
		pause = min(2*pause, lastPause)
	}
}

// commandOnce sends one request until the BMC responds, in several datagrams if necessary. A response to any of
// them counts.
func (s *session) commandOnce(ctx context.Context, function, command byte, data []byte) ([]byte, error) {
	first := s.asked + 1
	if s.since.IsZero() {
		s.since = time.Now()
	}
	answer, err := s.exchange(ctx, stepCommand, func() []byte {
		// An idle session may be lost, and a new login is quicker than a second wait.
		mayBeLost := len(s.sent) > 0 && !s.fresh
		if mayBeLost || s.asked >= maxRequests {
			return nil
		}
		return s.next(function, command, data)
	}, func(b []byte) ([]byte, error) {
		message, err := s.seal.open(b, s.ours)
		if err != nil {
			return nil, err
		}
		s.fresh, s.since = true, time.Now() // a late response to an earlier request shows that the session works
		number, answer, err := response(message, function, command, first, s.asked)
		s.answered = int(number - first)
		return answer, err
	})
	if err != nil {
		return nil, err
	}
	s.since = time.Time{}
	if code := refusal(answer[0]); code != 0 {
		return nil, fmt.Errorf("%w (%w)", code.cause(), code)
	}
	return answer[1:], nil
}

func (s *session) next(function, command byte, data []byte) []byte {
	s.asked++
	return s.seal.close(s.theirs, uint32(s.asked), request(function, command, s.asked, data))
}

// exchange sends a request and returns take's result for the first datagram without an error. It ignores the
// others. Without a response it sends what question returns, until that is nil or ctx is done.
func (s *session) exchange(ctx context.Context, step int, question func() []byte, take func([]byte) ([]byte, error)) ([]byte, error) {
	defer context.AfterFunc(ctx, func() { _ = s.conn.SetDeadline(time.Unix(1, 0)) })()
	s.sent, s.answered = nil, 0
	var passed error
	for datagram := question(); datagram != nil; datagram = question() {
		_ = s.conn.SetDeadline(time.Now().Add(s.pace.wait()))
		if ctx.Err() != nil {
			break
		}
		s.sent = append(s.sent, time.Now())
		if _, err := s.conn.Write(datagram); err != nil {
			return nil, unreachable(err)
		}
		answer, err := s.receive(take, &passed)
		if err == nil {
			s.pace.recordResponse(step, time.Since(s.sent[s.answered]))
			return answer, nil
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) { // the host reports that nothing listens there
			return nil, unreachable(cmp.Or(passed, err))
		}
	}
	if passed != nil {
		return nil, unreachable(passed)
	}
	return nil, ErrUnreachable
}

// receive reads until take has a response, or until the deadline. passed is why the last datagram was none.
func (s *session) receive(take func([]byte) ([]byte, error), passed *error) ([]byte, error) {
	b := make([]byte, 1024) // the longest response that is asked for has 64
	for {
		n, err := s.conn.Read(b)
		if err != nil {
			return nil, err
		}
		answer, err := take(b[:n])
		if err == nil {
			return answer, nil
		}
		*passed = err
	}
}
