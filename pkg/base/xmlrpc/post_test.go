package xmlrpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// respondingWith returns a server that sends a response, and keeps the connection open unless it closes.
func respondingWith(response string, closes bool) Endpoint {
	return Endpoint{Host: "one", Path: "/RPC2", MaxResponse: 5, Dial: func(context.Context) (io.ReadWriteCloser, error) {
		client, server := net.Pipe()
		go func() {
			_, _ = server.Read(make([]byte, 1024))
			_, _ = io.WriteString(server, response)
			if closes {
				_ = server.Close()
			}
		}()
		return client, nil
	}}
}

func TestPost(t *testing.T) {
	const ok = "HTTP/1.1 200 OK\r\n"
	for _, row := range []struct {
		response string
		closes   bool
		want     string
	}{
		{ok + "Content-length: 5\r\n\r\nhello", false, "hello <nil>"},
		{ok + "\r\nhello", true, "hello <nil>"},
		{ok + "\r\nhello!", true, "too large"},
		{ok + "Content-Length: 6\r\n\r\n", false, "too large"},
		{ok + "Content-Length: 5\r\n\r\nhel", true, "unexpected EOF"},
		{"HTTP/1.0 302 Found\r\nLocation: /\r\n\r\n", true, "HTTP status 302 Found"},
		{"SSH-2.0-OpenSSH_9.2 200\r\n", true, "not HTTP"},
		{"", true, "read response: EOF"},
	} {
		body, err := respondingWith(row.response, row.closes).Post(t.Context(), []byte("call"))
		if got := fmt.Sprint(string(body), " ", err); !strings.Contains(got, row.want) {
			t.Errorf("%q: got %q, want %q", row.response, got, row.want)
		}
	}
}

func TestPostStopsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := respondingWith("HTTP/1.0 200 OK\r\n\r\nhe", false).Post(ctx, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}
