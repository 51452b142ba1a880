package browser

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
	"golang.org/x/sys/unix"
)

const webPort = "7443"

var TLS = &tls.Config{InsecureSkipVerify: true} // the load does not depend on who answers

// Requests are requests to one page from many visitors.
type Requests struct {
	At, Token string
	Cancel    context.CancelFunc
	Visitors  sync.WaitGroup

	connections, pages, logins, refused atomic.Int64
}

// RequestUpdates returns the stream of events that an open page receives.
func RequestUpdates(ctx context.Context, at, token string) (io.ReadCloser, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+at+"/live", nil)
	if err != nil {
		return nil, err
	}
	r.AddCookie(&http.Cookie{Name: "__Host-keepone", Value: token})
	answer, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: TLS}}).Do(r)
	if err != nil {
		return nil, err
	}
	return answer.Body, nil
}

// Serve enables the web page of a node, and returns its address.
func Serve(ctx context.Context, c *harness.Cluster, n *lab.Node) (string, error) {
	at := net.JoinHostPort(n.Address(0), webPort)
	if err := harness.Write(n, harness.NodeFile, c.NodeFileText(n)+fmt.Sprintf("[web]\nlisten = %q\n", at)); err != nil {
		return "", err
	}
	if err := errors.Join(n.Stop(ctx, lab.Daemon), harness.Boot(ctx, n)); err != nil {
		return "", err
	}
	return at, harness.Await(ctx, harness.FormLimit, "web page of "+n.Name, func() error {
		conn, err := tls.DialWithDialer(&net.Dialer{Timeout: time.Second}, "tcp", at, TLS)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// Token creates a token for the web page.
func Token(ctx context.Context, c *harness.Cluster, name, role string) (string, error) {
	text, err := c.AnyUp().Exec(ctx, c.Program(), "web", "token", "add", name, "--role", role)
	token, _, _ := strings.Cut(text, "\n")
	c.Tokens = append(c.Tokens, token)
	return token, err
}

func (l *Requests) Stop() {
	l.Cancel()
	l.Visitors.Wait()
}

// Visit repeats one kind of visit, from the node's network. Visitors would have processors of their own, so
// theirs get only what the nodes leave.
func (l *Requests) Visit(ctx context.Context, from *lab.Node, once func(context.Context) error) {
	runtime.LockOSThread() // for ever: the thread ends with this function
	if err := errors.Join(enterNetwork(from.InitPID()), unix.Setpriority(unix.PRIO_PROCESS, 0, 19)); err != nil {
		return // enough finds it
	}
	for ctx.Err() == nil {
		if once(ctx) != nil {
			l.refused.Add(1)
			_ = harness.Pass(ctx, 10*time.Millisecond)
		}
	}
}

func enterNetwork(pid int) error {
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/ns/net", pid), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Setns(fd, unix.CLONE_NEWNET), unix.Close(fd))
}

func (l *Requests) connect(ctx context.Context) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", l.At)
	if err == nil {
		l.connections.Add(1)
		err = conn.SetDeadline(time.Now().Add(10 * time.Second))
	}
	return conn, err
}

// Idle opens a connection and sends nothing.
func (l *Requests) Idle(ctx context.Context) error {
	conn, err := l.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_, err = conn.Read(make([]byte, 1))
	return err
}

// Page loads the page as a new visitor.
func (l *Requests) Page(ctx context.Context) error {
	return l.ask(ctx, &l.pages, http.StatusOK, "GET / HTTP/1.1\r\nHost: "+l.At+"\r\nCookie: __Host-keepone="+l.Token+"\r\nConnection: close\r\n\r\n")
}

// Login guesses a token.
func (l *Requests) Login(ctx context.Context) error {
	const guess = "token=keepone_web_GUESS"
	return l.ask(ctx, &l.logins, http.StatusUnauthorized, fmt.Sprintf(
		"POST /login HTTP/1.1\r\nHost: %s\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", l.At, len(guess), guess))
}

func (l *Requests) ask(ctx context.Context, count *atomic.Int64, want int, request string) error {
	raw, err := l.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = raw.Close() }()
	conn := tls.Client(raw, TLS)
	if _, err := conn.Write([]byte(request)); err != nil {
		return err
	}
	answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	if answer.StatusCode != want {
		return errors.New(answer.Status)
	}
	count.Add(1)
	return nil
}

func (l *Requests) String() string {
	return fmt.Sprintf("%d connections, %d pages and %d guesses answered, %d refused", l.connections.Load(), l.pages.Load(), l.logins.Load(), l.refused.Load())
}

// Enough returns an error if there was no load.
func (l *Requests) Enough() error {
	if l.pages.Load() < 20 || l.logins.Load() < 20 || l.refused.Load() < 20 {
		return fmt.Errorf("this was no load: %s", l)
	}
	return nil
}
