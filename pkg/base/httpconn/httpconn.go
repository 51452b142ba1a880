// Package httpconn sends each HTTP request over a connection of its own, without a proxy.
package httpconn

import (
	"context"
	"net"
	"net/http"
)

// maxHeader limits the status line and the header of a response.
const maxHeader = 64 << 10

// Dial connects to an address, like net.Dialer.DialContext. It implements http.RoundTripper.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// RoundTrip implements http.RoundTripper.
func (d Dial) RoundTrip(request *http.Request) (*http.Response, error) {
	transport := &http.Transport{
		// net/http would continue to dial after the request is canceled, which keeps a container's network namespace alive.
		DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
			return d(request.Context(), network, address)
		},
		DisableKeepAlives:      true,
		DisableCompression:     true,
		MaxResponseHeaderBytes: maxHeader,
	}
	return transport.RoundTrip(request)
}
