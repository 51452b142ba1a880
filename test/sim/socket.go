package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	manager "github.com/keepone-ha/keepone/pkg/pacemaker/daemon"
)

// call is an agent's call over the daemon's socket.
func (n *node) call(ctx context.Context, method string, req, resp any) error {
	processOf(ctx).sleep(n.w.between(time.Millisecond, 5*time.Millisecond))
	d := n.daemon
	if d == nil {
		return fmt.Errorf("open socket: %w", rpc.ErrNoDaemon)
	}
	answer, err := d.request(ctx, func(ctx context.Context) (any, error) { return d.handle(ctx, method, req) })
	switch to := resp.(type) {
	case *pacemaker.Health:
		*to, _ = answer.(pacemaker.Health)
	case *pacemaker.Probed:
		*to, _ = answer.(pacemaker.Probed)
	case *pacemaker.Claimed:
		*to, _ = answer.(pacemaker.Claimed)
	}
	return err
}

// request runs f in the daemon for a process that waits for it, as over a connection: f's context
// ends when that process is gone, and f ends with the daemon.
func (d *daemon) request(ctx context.Context, f func(context.Context) (any, error)) (answer any, err error) {
	p, s := processOf(ctx), processOf(ctx).within(0)
	s.parent = spanOf(ctx)
	defer func() {
		s.err = context.Canceled
		d.n.w.on(d.n, 0, d.stir)
	}()
	answered := false
	d.run(func(q *process) {
		result, failed := f(q.ctx(s))
		answer, err, answered = result, failed, true
		p.g.stir()
	})
	over := func() bool { return answered || d.n.daemon != d }
	for !over() {
		if ended := (hand{p, spanOf(ctx)}).Await(ctx, time.Second, over); ended != nil {
			return nil, ended
		}
	}
	if !answered {
		return nil, &rpc.Error{Code: rpc.CodeUnknown, Message: "the daemon went away"}
	}
	return answer, err
}

func (d *daemon) handle(ctx context.Context, method string, req any) (any, error) {
	switch method {
	case pacemaker.MethodHealth:
		return d.manager.Health(ctx), nil
	case pacemaker.MethodProbe:
		return d.manager.Probe(ctx, req.(pacemaker.Probe))
	case pacemaker.MethodClaim:
		return d.manager.Claim(ctx, req.(pacemaker.Claim), func(string) error { return nil })
	case pacemaker.MethodPublish:
		return nil, d.manager.Publish(ctx, req.(pacemaker.Publish))
	case pacemaker.MethodWake:
		d.manager.Wake(req.(pacemaker.Wake))
	}
	return nil, nil
}

// fenced answers fence_keepone.
func (d *daemon) fenced(ctx context.Context, in pacemaker.Fence) (pacemaker.Fenced, error) {
	d.n.w.tokens++
	token := fmt.Sprint("fence-", d.n.w.tokens)
	answer, err := d.request(ctx, func(ctx context.Context) (any, error) {
		f := manager.Fencing{Replica: managerParts{agentParts{d}}, Commit: d.commit, Power: d.devices.power.Read, ClientScope: d.monitor.ClientScopeEnough}
		f.Patience = d.patience
		return f.Run(ctx, in, token, silent{})
	})
	fenced, _ := answer.(pacemaker.Fenced)
	return fenced, err
}

// silent follows a request and says nothing.
type silent struct{}

func (silent) Say(string) {}

func (silent) Look(s core.State, token string) (core.Request, bool) {
	for _, r := range s.Requests {
		if r.Token == token {
			return r, true
		}
	}
	return core.Request{}, false
}
