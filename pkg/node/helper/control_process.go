package helper

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"

	"github.com/keepone-ha/keepone/pkg/storage"
)

// Control runs `helper blocklist` as one process, which is restarted when it exits or does not respond in time, and
// when the node has switched to another Ceph user. It is safe for concurrent use. Each call is bounded by its context.
type Control struct {
	helpers Helpers
	ceph    storage.Ceph

	mu      sync.Mutex
	process *controlProcess
	killed  []*controlProcess // killed helpers that have not exited yet
	nextID  uint64
}

// maxKilled limits the number of killed helpers that have not exited. One that hangs in the kernel never exits,
// and each timeout would add another one.
const maxKilled = 3

// ErrControl is returned when the helper exited or did not respond. The outcome of the call is unknown.
var ErrControl = errors.New("storage process did not respond")

// NewControl returns a control client. Its process starts with the first call.
func NewControl(h Helpers, c storage.Ceph) *Control {
	return &Control{helpers: h, ceph: c}
}

// Do sends a request and waits for the response. A Failure is returned as the error. After any other error the
// outcome is unknown.
func (c *Control) Do(ctx context.Context, r Request) (Response, error) {
	p, id, err := c.started(ctx)
	if err != nil {
		return Response{}, err
	}
	defer c.release(p)
	r.ID = id
	answer, err := p.call(ctx, r)
	if err != nil {
		c.drop(p)
		return Response{}, fmt.Errorf("%w: %w", ErrControl, err)
	}
	if answer.Failure != nil {
		return answer, answer.Failure
	}
	return answer, nil
}

// Close kills the helper.
func (c *Control) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.process != nil {
		c.end(c.process)
	}
}

// end kills a helper. The caller holds the lock.
func (c *Control) end(p *controlProcess) {
	p.Kill()
	if c.process == p {
		c.process = nil
		c.killed = append(c.killed, p)
	}
}

// started returns the running helper, which it starts if necessary, and the next request's ID. The caller
// must release the helper.
func (c *Control) started(ctx context.Context) (*controlProcess, uint64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nextID++
	if c.process != nil && !c.process.ended() {
		c.process.calls++
		return c.process, c.nextID, nil
	}
	c.killed = slices.DeleteFunc(c.killed, (*controlProcess).ended)
	if n := len(c.killed); n >= maxKilled {
		return nil, 0, fmt.Errorf("%w: %d earlier ones were killed and hang in the kernel", ErrControl, n)
	}
	replaced := c.ceph.UserReplaced() // before Current, so that no switch is missed
	ceph := c.ceph.Current()
	p, err := startControl(ctx, c.helpers, []string{"blocklist", "--conf", ceph.Conf, "--keyring", ceph.Keyring, "--user", ceph.User, "--monitors", ceph.Monitors})
	if err != nil {
		return nil, 0, err
	}
	p.calls = 1
	c.process = p
	go c.retireAfter(replaced, p)
	return p, c.nextID, nil
}

func (c *Control) drop(p *controlProcess) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.end(p)
}

// controlProcess is one process of the helper.
type controlProcess struct {
	*Process[Response]
	done chan struct{}

	// The lock of the Control protects these two fields.
	calls    int  // in progress
	outdated bool // it is connected as a Ceph user that the node has stopped using

	mu      sync.Mutex
	waiting map[uint64]chan Response
}

func startControl(ctx context.Context, h Helpers, args []string) (*controlProcess, error) {
	cmd := Command(h.Binary, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	process, err := spawn(ctx, h, cmd, func(error) Response {
		_ = cmd.Process.Kill() // a caller would wait for this response in vain
		return Response{}
	})
	if err != nil {
		return nil, fmt.Errorf("start storage process: %w", err)
	}
	p := &controlProcess{Process: process, done: make(chan struct{}), waiting: map[uint64]chan Response{}}
	go p.deliver()
	return p, nil
}

// deliver passes each response to the call that waits for it, until the helper has exited.
func (p *controlProcess) deliver() {
	defer close(p.done)
	for r := range p.News() {
		p.mu.Lock()
		if to, ok := p.waiting[r.ID]; ok {
			to <- r // buffered, and removed with the first response
			delete(p.waiting, r.ID)
		}
		p.mu.Unlock()
	}
}

func (p *controlProcess) call(ctx context.Context, r Request) (Response, error) {
	answer := make(chan Response, 1)
	p.mu.Lock()
	p.waiting[r.ID] = answer
	err := p.Send(r)
	p.mu.Unlock()
	if err != nil {
		return Response{}, fmt.Errorf("write request: %w", err)
	}
	select {
	case got := <-answer:
		return got, nil
	case <-p.done:
		return Response{}, errors.New("it exited")
	case <-ctx.Done():
		return Response{}, ctx.Err()
	}
}

func (p *controlProcess) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}
