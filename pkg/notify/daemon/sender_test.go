package daemon

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestHeartbeat(t *testing.T) {
	status, calls := http.StatusOK, 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == "/ping/secret" {
			calls++
		}
		w.WriteHeader(status)
	}))
	sender := targets{unseal: func(sealed string) (string, error) { return strings.TrimPrefix(sealed, "sealed:"), nil }}
	call := func() error {
		return sender.callHeartbeat(context.WithoutCancel(t.Context()), "sealed:"+server.URL+"/ping/secret")
	}
	if err := call(); err != nil || calls != 1 {
		t.Errorf("%d calls: %v", calls, err)
	}
	status = http.StatusNotFound
	if err := call(); err == nil || err.Error() != "the server responded with 404 Not Found" {
		t.Error(err)
	}
	server.Close()
	if err := call(); err == nil || err.Error() != "connection refused" {
		t.Error(err)
	}
}
