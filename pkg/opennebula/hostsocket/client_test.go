package hostsocket

import (
	"bufio"
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// shortDir returns a directory whose path leaves room for that of a socket.
func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "hosts")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// scripted serves a socket that sends each connection the next of the responses, and repeats the last one.
func scripted(t *testing.T, responses ...string) (dir string) {
	t.Helper()
	dir = shortDir(t)
	listener, err := net.Listen("unix", Path(dir))
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		for n := 0; ; n++ {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = bufio.NewReader(conn).ReadSlice('\n')
			_, _ = conn.Write([]byte(responses[min(n, len(responses)-1)]))
			_ = conn.Close()
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	return dir
}

const busy, done = `{"last":true,"again":true,"text":"too many requests"}` + "\n", `{"last":true,"ok":true}` + "\n"

// TestAskGivesUpWithoutADaemon: it waits as long as an upgrade of keeponed may take.
func TestAskGivesUpWithoutADaemon(t *testing.T) {
	dir := shortDir(t)
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, err := Ask(t.Context(), dir, Request{Action: List}, silently)
		took := time.Since(began)
		if !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), "keeponed does not respond") || took < away-maxRetry || took > away {
			t.Errorf("%v after %s", err, took)
		}
	})
}

// TestAskWaitsForABusyDaemon: such a daemon runs, so only the timeout of the whole request applies.
func TestAskWaitsForABusyDaemon(t *testing.T) {
	later, never := scripted(t, busy, busy, done), scripted(t, busy)
	synctest.Test(t, func(t *testing.T) {
		if a, err := Ask(t.Context(), later, Request{Action: List}, silently); err != nil || !a.OK {
			t.Errorf("busy at first: %+v, %v", a, err)
		}
		_, err := Ask(t.Context(), never, Request{Action: List}, silently)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "too many requests") {
			t.Errorf("always busy: %v", err)
		}
	})
}

// TestBrokenAttemptIsAnError: it must never count as a response, and the error names the step that has failed.
func TestBrokenAttemptIsAnError(t *testing.T) {
	for name, c := range map[string]struct{ host, response, says string }{
		"a line that is not JSON":     {"n3", "fenced\n" + done, "read response: invalid character"},
		"the last line is incomplete": {"n3", strings.TrimSpace(done), "read response: EOF"},
		"the request is not read":     {strings.Repeat("n", 4<<20), done, "write unix"},
	} {
		a, _, err := tryRequest(t.Context(), Path(scripted(t, c.response)), Request{Action: Fence, Host: c.host}, silently)
		if a.OK || err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %+v, %v", name, a, err)
		}
	}
}
