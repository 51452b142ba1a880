package access

import (
	"context"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// A restart queries every host, and each login starts several processes. A hundred at once would keep this daemon from
// responding to Raft for seconds, and the front-end's lease would expire. With these values they start within 3 s, which is
// less than a pass waits for them.
const (
	loginBurst   = 8
	loginSpacing = 30 * time.Millisecond
)

// loginPacer spreads the starts of logins. It does not limit how many run, so hosts that hang delay no other host.
type loginPacer struct {
	mu   sync.Mutex
	next time.Time // the earliest start of the next login
}

// wait returns when a login may start, or with the error of ctx. It reports whether the login had to wait.
func (p *loginPacer) wait(ctx context.Context) (bool, error) {
	delay := p.reserve(clock.Now(ctx))
	if delay <= 0 {
		return false, nil
	}
	return true, clock.Pause(ctx, delay)
}

// reserve takes the next turn, and returns how long after now it is.
func (p *loginPacer) reserve(now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	turn := p.next
	if earliest := now.Add(-(loginBurst - 1) * loginSpacing); turn.Before(earliest) {
		turn = earliest
	}
	p.next = turn.Add(loginSpacing)
	return turn.Sub(now)
}

// loginLowPriority is login for those that had to wait. On a slow or busy node they start faster than they finish, and
// would then take the CPU from this daemon.
func (d *Daemon) loginLowPriority(ctx context.Context, service core.ServiceName, host, script string) ([]byte, error) {
	if d.FrontEnds.RunLowPriority == nil {
		return d.Login(ctx, service, host, script)
	}
	return loginResult(d.FrontEnds.RunLowPriority(ctx, service, loginCommand(host, script)))
}
