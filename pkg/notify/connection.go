package notify

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"syscall"
)

// ErrRedirect is returned for a response that redirects to another address.
var ErrRedirect = errors.New("the server responded with a redirect: use the final address")

// ConnectionFailure describes an error without the address.
func ConnectionFailure(err error) string {
	var (
		name      *net.DNSError
		op        *net.OpError
		authority x509.UnknownAuthorityError
		host      x509.HostnameError
		invalid   x509.CertificateInvalidError
		record    tls.RecordHeaderError
		timeout   net.Error
	)
	text := "the connection failed"
	switch {
	case errors.Is(err, ErrRedirect):
		return ErrRedirect.Error()
	case errors.As(err, &name):
		text = "the host name can't be resolved"
	case errors.Is(err, syscall.ECONNREFUSED):
		text = "connection refused"
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		text = "no route to the server"
	case errors.As(err, &authority):
		text = "the certificate of the server is not signed by a known authority"
	case errors.As(err, &host):
		text = "the certificate of the server is for another host name"
	case errors.As(err, &invalid):
		text = "the certificate of the server is not valid, or has expired"
	case errors.As(err, &record):
		text = "the server does not use TLS on this port"
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &timeout) && timeout.Timeout():
		text = "timed out"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, syscall.ECONNRESET):
		text = "the server closed the connection"
	}
	if errors.As(err, &op) && op.Op == "proxyconnect" {
		return "proxy: " + text
	}
	return text
}
