package share

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	// Timeout is how long a share's server may take to respond. A busy server needs less.
	Timeout = 5 * time.Second
	// promptTimeout is how long Status waits for a response before it uses the previous one. It races the
	// other checks of a node, which repeat every 2 s.
	promptTimeout = 500 * time.Millisecond
)

// Monitor checks shares. It has at most one query in progress for each mount, even if that query can't be killed.
// The zero value is ready for use.
type Monitor struct {
	// For tests.
	table func() (Table, error)
	query func(ctx context.Context, dir string) error

	mu      sync.Mutex
	queries map[string]*query // the newest one, by mount point
}

// query is one request to the server of a mount.
type query struct {
	mount    Mount
	began    time.Time
	previous *response // to the query before it; nil: there was none

	done     chan struct{} // closed when response is set
	response response
}

// response is the result of a query. The zero value means that the server has responded.
type response struct {
	cause  Cause
	detail string
}

// Result is the state of one share.
type Result struct {
	Mount   Mount
	Problem *Problem // nil: the share can be used
}

// Status returns the state of each share without waiting for slow servers. While a response is outstanding and
// not overdue, the previous one counts.
func (m *Monitor) Status(ctx context.Context, shares []core.ShareSpec) []Result {
	return m.checkAll(ctx, shares, promptTimeout)
}

// Check returns the state of each share. It waits for the servers, for at most Timeout.
func (m *Monitor) Check(ctx context.Context, shares []core.ShareSpec) []Result {
	return m.checkAll(ctx, shares, Timeout)
}

func (m *Monitor) checkAll(ctx context.Context, shares []core.ShareSpec, wait time.Duration) []Result {
	results := make([]Result, len(shares))
	var checks sync.WaitGroup
	for i, s := range shares {
		checks.Go(func() { results[i] = m.check(ctx, s, wait) })
	}
	checks.Wait()
	return results
}

func (m *Monitor) check(ctx context.Context, s core.ShareSpec, wait time.Duration) Result {
	// The query comes first, because it makes an automounter mount the share, and keeps it from expiring.
	before, err := m.mounts()
	if err != nil {
		return Result{Problem: &Problem{Share: s, Cause: Unchecked, Detail: err.Error()}}
	}
	got := m.start(s.Mount, before[s.Mount]).await(ctx, wait)
	after, err := m.mounts()
	if err != nil {
		return Result{Problem: &Problem{Share: s, Cause: Unchecked, Detail: err.Error()}}
	}
	mount, problem := after.find(s)
	automounterHangs := problem != nil && problem.Cause == NotMounted && got.cause == Unresponsive
	if got.cause != "" && (problem == nil || automounterHangs) {
		problem = &Problem{Share: s, Cause: got.cause, Detail: got.detail}
	}
	return Result{Mount: mount, Problem: problem}
}

func (m *Monitor) mounts() (Table, error) {
	if m.table != nil {
		return m.table()
	}
	return OwnTable()
}

// start returns the query that is in progress for a mount, or starts one. A query of an earlier mount at the same
// place does not count, so a share that was mounted again recovers while that query still hangs.
func (m *Monitor) start(dir string, mount Mount) *query {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := &query{mount: mount, began: time.Now(), done: make(chan struct{})}
	if last := m.queries[dir]; last != nil && last.mount == mount {
		select {
		case <-last.done:
			next.previous = &response{last.response.cause, last.response.detail}
		default:
			return last
		}
	}
	if m.queries == nil {
		m.queries = map[string]*query{}
	}
	m.queries[dir] = next
	ask := m.query
	if ask == nil {
		ask = statFileSystem
	}
	go func() { // not joined: its child may stay in the kernel until the server is back
		defer close(next.done)
		ctx, cancel := context.WithTimeout(context.Background(), Timeout)
		defer cancel()
		switch err := ask(ctx, dir); {
		case err == nil:
		case ctx.Err() != nil:
			next.response = response{cause: Unresponsive}
		default:
			next.response = response{cause: Failing, detail: err.Error()}
		}
	}()
	return next
}

// await returns the response to the query, or what is known without it after wait.
func (q *query) await(ctx context.Context, wait time.Duration) response {
	timer := time.NewTimer(min(wait, Timeout-time.Since(q.began)))
	defer timer.Stop()
	select {
	case <-q.done:
	case <-timer.C:
	case <-ctx.Done():
	}
	select {
	case <-q.done:
		return q.response
	default:
	}
	switch {
	case time.Since(q.began) >= Timeout:
		return response{cause: Unresponsive}
	case q.previous != nil:
		return *q.previous
	}
	return response{cause: Unchecked, detail: "its server has not responded so far"}
}

// statFileSystem requests the usage of the file system at dir. No cache serves that request, and it needs no
// permission on the share, which root lacks under root_squash. The function returns only when the child has exited.
func statFileSystem(ctx context.Context, dir string) error {
	cmd := exec.CommandContext(ctx, "stat", "--file-system", "--format=", "--", dir)
	cmd.Env = []string{"LC_ALL=C"}
	out, err := cmd.CombinedOutput()
	if text := strings.TrimSpace(string(out)); err != nil && text != "" {
		return errors.New(text)
	}
	return err
}
