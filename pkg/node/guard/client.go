package guard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// ErrRefused is returned if the guard does not know the request or refuses it.
var ErrRefused = errors.New("guard refused")

// callTimeout is the timeout for a call without a deadline. The guard responds in less than a millisecond.
const callTimeout = time.Second

// Client sends requests to the guard of this node over guard.sock. Several goroutines may use it.
// After an error, the next call connects again.
type Client struct {
	path string
	mu   sync.Mutex
	conn *os.File
	id   uint64
}

// Dial connects to the guard of a run directory. It returns an error if no guard is running.
func Dial(runDir string) (*Client, error) {
	c := &Client{path: filepath.Join(runDir, controlName)}
	if err := c.connect(); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Client) connect() error {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("open socket to guard: %w", err)
	}
	err = unix.Bind(fd, &unix.SockaddrUnix{}) // the guard responds to the abstract name that the kernel gives it
	if err == nil {
		err = unix.Connect(fd, &unix.SockaddrUnix{Name: c.path})
	}
	if err != nil {
		_ = unix.Close(fd)
		return fmt.Errorf("connect to guard at %s: %w", c.path, err)
	}
	c.conn = os.NewFile(uintptr(fd), c.path)
	return nil
}

// Lease returns the time until which this boot of the node may run a service at an epoch. ok is false if there is
// no lease, or if it has expired. A lease does not expire during maintenance mode.
func (c *Client) Lease(ctx context.Context, service core.ServiceName, epoch core.Epoch) (until boottime.Time, ok bool, err error) {
	if strings.ContainsAny(string(service), " \n") || service == "" {
		return 0, false, fmt.Errorf("get lease from guard: %w: service %q", ErrRefused, service)
	}
	answer, err := c.call(ctx, fmt.Sprintf("lease %s %d", service, epoch))
	if err != nil {
		return 0, false, fmt.Errorf("get lease from guard: %w", err)
	}
	if answer == "none" {
		return 0, false, nil
	}
	nanos, err := strconv.ParseInt(strings.TrimPrefix(answer, "until "), 10, 64)
	if err != nil {
		return 0, false, fmt.Errorf("get lease from guard: %w: %s", ErrRefused, answer)
	}
	return boottime.Time(nanos), true, nil
}

// ReportHealthy tells the guard that the daemon is healthy. The daemon calls it at least once a
// second.
func (c *Client) ReportHealthy(ctx context.Context) error {
	answer, err := c.call(ctx, "healthy")
	if err == nil && answer != "ok" {
		err = fmt.Errorf("%w: %s", ErrRefused, answer)
	}
	if err != nil {
		return fmt.Errorf("report health to guard: %w", err)
	}
	return nil
}

// Status returns what the guard knows.
func (c *Client) Status(ctx context.Context) (Status, error) {
	answer, err := c.call(ctx, "status")
	if err != nil {
		return Status{}, fmt.Errorf("get status from guard: %w", err)
	}
	var st Status
	text, ok := strings.CutPrefix(answer, "status ")
	if !ok {
		return Status{}, fmt.Errorf("get status from guard: %w: %s", ErrRefused, answer)
	}
	if err := json.Unmarshal([]byte(text), &st); err != nil {
		return Status{}, fmt.Errorf("decode status of guard: %w", err)
	}
	return st, nil
}

// Close closes the connection.
func (c *Client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil {
		return nil
	}
	err := c.conn.Close()
	c.conn = nil
	return err
}

// call sends a request and returns its response.
func (c *Client) call(ctx context.Context, request string) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return "", err
	}
	if c.conn == nil {
		if err := c.connect(); err != nil {
			return "", err
		}
	}
	answer, err := c.exchange(ctx, request)
	if err != nil {
		_ = c.conn.Close() // the guard may have been restarted: the next call connects again
		c.conn = nil
	}
	return answer, err
}

// exchange ignores late responses to earlier requests.
func (c *Client) exchange(ctx context.Context, request string) (string, error) {
	deadline := time.Now().Add(callTimeout)
	if by, ok := ctx.Deadline(); ok && by.Before(deadline) {
		deadline = by
	}
	if err := c.conn.SetDeadline(deadline); err != nil {
		return "", err
	}
	conn := c.conn
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	c.id++
	id := strconv.FormatUint(c.id, 10) + " "
	if _, err := c.conn.WriteString(id + request); err != nil {
		return "", err
	}
	buf := make([]byte, maxAnswer)
	for {
		n, err := c.conn.Read(buf)
		if err != nil {
			return "", err
		}
		if answer, ours := strings.CutPrefix(string(buf[:n]), id); ours {
			return answer, nil
		}
	}
}
