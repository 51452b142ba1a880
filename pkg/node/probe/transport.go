package probe

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"time"
)

// transport sends each request over a connection of its own. It works in the caller's goroutine:
// http.Transport starts several for each connection, which costs a holder more CPU time than the
// request itself. It uses no proxy.
type transport struct{ dial Dialer }

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx := request.Context()
	conn, err := t.dial(ctx, "tcp", request.URL.Host)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) }) // ends a read or write
	response, err := exchange(conn, request)
	if err != nil {
		stop()
		_ = conn.Close()
		return nil, err
	}
	response.Body = body{response.Body, conn, stop}
	return response, nil
}

// exchange sends the request and reads the response's header, of maxHeader at most.
func exchange(conn net.Conn, request *http.Request) (*http.Response, error) {
	once := *request
	once.Close = true
	if err := once.Write(conn); err != nil {
		return nil, fmt.Errorf("send request: %w", err)
	}
	limited := &io.LimitedReader{R: conn, N: maxHeader}
	buffered := bufio.NewReader(limited)
	for {
		response, err := http.ReadResponse(buffered, request)
		switch {
		case err != nil && limited.N <= 0:
			return nil, fmt.Errorf("the response header has more than %d KiB", maxHeader>>10)
		case err != nil:
			return nil, fmt.Errorf("read response: %w", err)
		}
		if response.StatusCode >= http.StatusOK { // lower ones announce another response
			limited.N = math.MaxInt64 // the caller limits the body
			return response, nil
		}
	}
}

// body is the body of a response. Close also closes the connection.
type body struct {
	io.ReadCloser
	conn net.Conn
	stop func() bool
}

func (b body) Close() error {
	b.stop()
	return b.conn.Close()
}
