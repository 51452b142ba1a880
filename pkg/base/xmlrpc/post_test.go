package xmlrpc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// respondingWith returns a server that sends a response, and keeps the connection open unless it closes.
func respondingWith(response string, closes bool) Endpoint {
	return Endpoint{URL: "http://one/RPC2", MaxResponse: 5, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			if request, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
				_, _ = io.Copy(io.Discard, request.Body)
			}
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
		{"SSH-2.0-OpenSSH_9.2 200\r\n", true, "malformed HTTP"},
		{"", true, "EOF"},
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

func TestDialStopsWithTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // it fails if a goroutine remains
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		silent := Endpoint{URL: "http://one/RPC2", Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}}
		if _, err := silent.Post(ctx, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}
