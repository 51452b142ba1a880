package xmlrpc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/keepone-ha/keepone/pkg/base/httpconn"
)

// ErrTooLarge means that a response exceeds Endpoint.MaxResponse.
var ErrTooLarge = errors.New("the response is too large")

// StatusError is an HTTP status other than 200.
type StatusError int

func (e StatusError) Error() string {
	return fmt.Sprintf("HTTP status %d %s", int(e), http.StatusText(int(e)))
}

// Endpoint is a server of XML-RPC. Each call gets a connection of its own, and follows no redirect.
type Endpoint struct {
	Dial        httpconn.Dial
	URL         string
	MaxResponse int64 // bytes
}

// Post sends the body of a call, and returns that of the response. After ctx is done, the error is that of ctx.
func (e Endpoint) Post(ctx context.Context, call []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, e.URL, bytes.NewReader(call))
	if err != nil {
		return nil, fmt.Errorf("create request: %w", err)
	}
	request.Header.Set("Content-Type", "text/xml")
	response, err := e.Dial.RoundTrip(request)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, StatusError(response.StatusCode)
	}
	if response.ContentLength > e.MaxResponse {
		return nil, ErrTooLarge
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, e.MaxResponse+1))
	switch {
	case err != nil:
		return nil, cmp.Or(ctx.Err(), fmt.Errorf("read response: %w", err))
	case int64(len(body)) > e.MaxResponse:
		return nil, ErrTooLarge
	}
	return body, nil
}
