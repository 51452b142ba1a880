package nut

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// withLoginSession is withSession for requests that contain a password. The session is encrypted if upsd offers that.
func withLoginSession(ctx context.Context, address string, f func(session) error) error {
	return withConnection(ctx, address, func(s *session) error {
		if err := s.startTLS(ctx); err != nil {
			return err
		}
		return f(*s)
	})
}

// startTLS encrypts the session, unless upsd refuses that. Once upsd has agreed, a failure is an error, so that the
// password is not sent as plain text.
func (s *session) startTLS(ctx context.Context) error {
	response, err := s.request("STARTTLS")
	if _, isRefused := errors.AsType[refusal](err); isRefused {
		return nil
	}
	if err != nil {
		return err
	}
	if !strings.HasPrefix(response, "OK") {
		return fmt.Errorf("the response %.40q is not that of upsd", response)
	}
	var suites []uint16
	for _, suite := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		suites = append(suites, suite.ID)
	}
	// Whoever could show another certificate could also refuse STARTTLS, so a check of the certificate would add nothing. For
	// the same reason old versions and ciphers are permitted: upsd 2.7 may know no others, and the alternative is plain text.
	conn := tls.Client(s.conn, &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS10, CipherSuites: suites}) //nolint:gosec // see above
	if err := conn.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("upsd offers TLS, but the handshake fails: check its certificate, and that it requires none of its clients: %w", err)
	}
	s.conn, s.lines = conn, bufio.NewReader(io.LimitReader(conn, maxResponses))
	return nil
}
