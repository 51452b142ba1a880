package xmlrpc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/textproto"
	"strconv"
	"strings"
)

// maxHeader limits the status line and the header of a response.
const maxHeader = 64 << 10

// ErrTooLarge means that a response exceeds Endpoint.MaxResponse.
var ErrTooLarge = errors.New("the response is too large")

// Endpoint is a server of XML-RPC. It is called with HTTP 1.0, one connection for each call. The command line must start
// quickly, so it does not link net/http, and oned needs none of its features.
type Endpoint struct {
	Dial        func(context.Context) (io.ReadWriteCloser, error)
	Host        string // for the header of that name
	Path        string // begins with a slash, and is escaped for a URL
	MaxResponse int    // bytes
}

// Post sends the body of a call, and returns that of the response. After ctx is done, the error wraps that of ctx.
func (e Endpoint) Post(ctx context.Context, call []byte) ([]byte, error) {
	conn, err := e.Dial(ctx)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // that interrupts the exchange
	body, err := e.exchange(conn, call)
	if stop() {
		_ = conn.Close() // the response is complete, or has failed
	}
	if err != nil && ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return body, err
}

func (e Endpoint) exchange(conn io.ReadWriter, call []byte) ([]byte, error) {
	const request = "POST %s HTTP/1.0\r\nHost: %s\r\nContent-Type: text/xml\r\nContent-Length: %d\r\n\r\n%s"
	if _, err := fmt.Fprintf(conn, request, e.Path, e.Host, len(call), call); err != nil {
		return nil, fmt.Errorf("send request: %w", err)
	}
	in := bufio.NewReader(io.LimitReader(conn, int64(maxHeader+e.MaxResponse+1)))
	header, err := readHeader(in)
	if err != nil {
		return nil, err
	}
	length, err := strconv.Atoi(header.Get("Content-Length"))
	hasLength := err == nil && length >= 0
	if !hasLength { // the body ends with the connection, because HTTP 1.0 has no chunks
		length = e.MaxResponse + 1
	} else if length > e.MaxResponse {
		return nil, ErrTooLarge
	}
	body, err := io.ReadAll(io.LimitReader(in, int64(length)))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read response: %w", err)
	case len(body) > e.MaxResponse:
		return nil, ErrTooLarge
	case hasLength && len(body) < length:
		return nil, fmt.Errorf("read response: %w", io.ErrUnexpectedEOF)
	}
	return body, nil
}

// readHeader returns the header of a response with the status 200.
func readHeader(in *bufio.Reader) (textproto.MIMEHeader, error) {
	lines := textproto.NewReader(in)
	line, err := lines.ReadLine()
	if err != nil {
		return nil, fmt.Errorf("read response: %w", err)
	}
	protocol, status, _ := strings.Cut(line, " ")
	if !strings.HasPrefix(protocol, "HTTP/") {
		return nil, fmt.Errorf("the response is not HTTP: %q", Excerpt(line))
	}
	if code, _, _ := strings.Cut(status, " "); code != "200" {
		return nil, fmt.Errorf("HTTP status %s", Excerpt(status))
	}
	header, err := lines.ReadMIMEHeader()
	if err != nil {
		return nil, fmt.Errorf("read response: %w", err)
	}
	return header, nil
}
