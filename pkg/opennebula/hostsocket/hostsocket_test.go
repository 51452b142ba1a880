package hostsocket

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// fake answers without a cluster.
type fake struct {
	fence func(ctx context.Context, host string) Answer
}

func (f fake) Fence(ctx context.Context, host string, say func(string)) Answer {
	say("waits for " + host)
	return f.fence(ctx, host)
}

func (fake) State(_ context.Context, host string) Answer { return Answer{OK: host == "n3", Text: host} }

func (fake) List(context.Context) Answer { return Answer{OK: true, Hosts: []Host{{Name: "n3"}}} }

func fenced(_ context.Context, host string) Answer {
	return Answer{OK: true, Text: host + " is fenced"}
}

// listen serves a socket whose callers all are in the container, unless the test says otherwise.
func listen(t *testing.T, change func(*Options)) string {
	t.Helper()
	o := admitAll(filepath.Join(shortDir(t), "one", "hosts"), fake{fenced})
	if change != nil {
		change(&o)
	}
	s, err := Listen(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return o.Dir
}

func silently(string) {}

func TestAsk(t *testing.T) {
	dir := listen(t, nil)
	for _, c := range []struct {
		tryRequest Request
		ok         bool
		says       string
	}{
		{Request{Action: Fence, Host: "n3"}, true, "n3 is fenced"},
		{Request{Action: State, Host: "n3"}, true, "n3"},
		{Request{Action: State, Host: "n1"}, false, "n1"},
		{Request{Action: List}, true, ""},
		{Request{Action: "drain", Host: "n3"}, false, "only fence, state and list"},
		{Request{Action: "config-apply"}, false, "only fence, state and list"},
		{Request{Action: Fence}, false, "no valid host name"},
		{Request{Action: Fence, Host: "n3; reboot"}, false, "no valid host name"},
		{Request{Action: Fence, Host: strings.Repeat("n", maxHost+1)}, false, "no valid host name"},
	} {
		var said []string
		a, err := Ask(t.Context(), dir, c.tryRequest, func(text string) { said = append(said, text) })
		if err != nil || a.OK != c.ok || !strings.Contains(a.Text, c.says) {
			t.Errorf("%+v: %+v, %v", c.tryRequest, a, err)
		}
		if c.tryRequest.Action == Fence && c.ok && len(said) != 1 {
			t.Errorf("progress %q", said)
		}
	}
}

// TestOnlyTheContainerAsks: the socket's mode admits everybody, the kernel's answer about the peer does
// not.
func TestOnlyTheContainerAsks(t *testing.T) {
	asked := 0
	dir := listen(t, func(o *Options) {
		o.IsInside = func(pid int) (bool, error) {
			if pid != os.Getpid() {
				t.Errorf("asked about process %d", pid)
			}
			return false, nil
		}
		o.Handler = fake{func(context.Context, string) Answer { asked++; return Answer{OK: true} }}
	})
	a, err := Ask(t.Context(), dir, Request{Action: Fence, Host: "n3"}, silently)
	if err != nil || a.OK || asked > 0 || !strings.Contains(a.Text, "does not belong to the service's container") {
		t.Errorf("%+v, %v, asked %d times", a, err, asked)
	}
}

// send writes raw bytes and returns the last line of the answer.
func send(t *testing.T, dir, text string) Answer {
	t.Helper()
	conn, err := net.Dial("unix", Path(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	_, _ = conn.Write([]byte(text))
	var a Answer
	for in := bufio.NewScanner(conn); in.Scan(); {
		if err := json.Unmarshal(in.Bytes(), &a); err != nil {
			t.Fatalf("%s: %v", in.Bytes(), err)
		}
	}
	return a
}

func TestBadLines(t *testing.T) {
	dir := listen(t, nil)
	for name, c := range map[string]struct{ text, says string }{
		"no JSON":  {"fence n3\n", "not JSON"},
		"too long": {strings.Repeat(" ", maxLine) + "{}\n", "one line of at most"},
		"another":  {`{"method":"ask","body":{}}` + "\n", "only fence, state and list"},
		"an array": {"[]\n", "not JSON"},
	} {
		if a := send(t, dir, c.text); a.OK || !a.Last || !strings.Contains(a.Text, c.says) {
			t.Errorf("%s: %+v", name, a)
		}
	}
}

// TestSilentConnections: connections without a request use up neither the server's slots nor its time, and
// each one ends.
func TestSilentConnections(t *testing.T) {
	t.Parallel()
	dir := listen(t, nil)
	silent := make([]net.Conn, maxConnections)
	for i := range silent {
		conn, err := net.Dial("unix", Path(dir))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		silent[i] = conn
	}
	if a := send(t, dir, ""); !a.Again {
		t.Errorf("one connection too many: %+v", a)
	}
	for _, conn := range silent {
		_ = conn.SetReadDeadline(time.Now().Add(2 * requestTimeout))
		if line, err := bufio.NewReader(conn).ReadString('\n'); err != nil || !strings.Contains(line, "refused") {
			t.Fatalf("a silent connection got %q, %v", line, err)
		}
	}
	if a, err := Ask(t.Context(), dir, Request{Action: State, Host: "n3"}, silently); err != nil || !a.OK {
		t.Errorf("after that: %+v, %v", a, err)
	}
}

// TestConnectsInALoop: connections beyond the burst are refused without a look at their process.
func TestConnectsInALoop(t *testing.T) {
	var looks atomic.Int64
	dir := listen(t, func(o *Options) { o.IsInside = func(int) (bool, error) { looks.Add(1); return true, nil } })
	began := time.Now()
	refused := 0
	for range burst + 10 {
		if a := send(t, dir, `{"action":"list"}`+"\n"); a.Again {
			refused++
		}
	}
	most := int64(burst) + int64(time.Since(began)/refill) + 1 // on a slow machine that allows all of them
	if looks.Load() > most || looks.Load()+int64(refused) != burst+10 {
		t.Errorf("%d refused, %d processes checked in %s", refused, looks.Load(), time.Since(began))
	}
}

// TestRate: beyond the burst a connection is refused for a moment, and Ask tries again.
func TestRate(t *testing.T) {
	now := time.Now()
	b := bucket{left: burst, at: now}
	for range burst {
		if !b.take(now) {
			t.Fatal("refused within the burst")
		}
	}
	if b.take(now) {
		t.Error("allowed beyond the burst")
	}
	if now = now.Add(refill); !b.take(now) || b.take(now) {
		t.Error("not one more after the time for one")
	}
	if now = now.Add(time.Hour); !b.take(now) || b.left != burst-1 {
		t.Errorf("%d left after an hour", b.left)
	}
}

// TestManyAtOnce: a hundred requests at once are all answered.
func TestManyAtOnce(t *testing.T) {
	dir := listen(t, func(o *Options) {
		o.Handler = fake{func(ctx context.Context, host string) Answer {
			select {
			case <-time.After(50 * time.Millisecond):
			case <-ctx.Done():
			}
			return fenced(ctx, host)
		}}
	})
	var all sync.WaitGroup
	for i := range 100 {
		all.Go(func() {
			host := fmt.Sprint("n", i)
			if a, err := Ask(t.Context(), dir, Request{Action: Fence, Host: host}, silently); err != nil || a.Text != host+" is fenced" {
				t.Errorf("%s: %+v, %v", host, a, err)
			}
		})
	}
	all.Wait()
}

// TestHangUp: the handler's context ends with the client.
func TestHangUp(t *testing.T) {
	ended := make(chan struct{})
	dir := listen(t, func(o *Options) {
		o.Handler = fake{func(ctx context.Context, _ string) Answer { <-ctx.Done(); close(ended); return Answer{} }}
	})
	ctx, cancel := context.WithCancel(t.Context())
	_, err := Ask(ctx, dir, Request{Action: Fence, Host: "n3"}, func(string) { cancel() })
	if err == nil {
		t.Error("answered after a hang-up")
	}
	select {
	case <-ended:
	case <-time.After(5 * time.Second):
		t.Error("the handler still waits")
	}
}

// TestDaemonRestarts: a client follows its request to the next daemon, which takes over the path.
func TestDaemonRestarts(t *testing.T) {
	var first *Server
	dir := filepath.Join(t.TempDir(), "h")
	o := Options{Dir: dir, IsInside: func(int) (bool, error) { return true, nil }, Log: slog.New(slog.DiscardHandler)}
	o.IsAdmin = func(int, uint32) (bool, error) { return true, nil }
	o.Handler = fake{func(ctx context.Context, _ string) Answer { <-ctx.Done(); return Answer{} }}
	first, err := Listen(o)
	if err != nil {
		t.Fatal(err)
	}
	said := make(chan struct{}, 8)
	var client sync.WaitGroup
	client.Go(func() {
		a, err := Ask(t.Context(), dir, Request{Action: Fence, Host: "n3"}, func(string) { said <- struct{}{} })
		if err != nil || !a.OK {
			t.Errorf("%+v, %v", a, err)
		}
	})
	<-said
	if err := first.Close(); err != nil {
		t.Error(err)
	}
	if err := os.WriteFile(Path(dir), nil, 0o600); err != nil { // what a killed daemon may leave
		t.Fatal(err)
	}
	o.Handler = fake{fenced}
	second, err := Listen(o)
	if err != nil {
		t.Fatal(err)
	}
	client.Wait()
	if err := second.Close(); err != nil {
		t.Error(err)
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

func TestNoDirectory(t *testing.T) {
	if _, err := Ask(t.Context(), filepath.Join(t.TempDir(), "none"), Request{Action: List}, silently); err != ErrNoSocket { //nolint:errorlint // the error itself
		t.Error(err)
	}
}
