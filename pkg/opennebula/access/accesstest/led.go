package accesstest

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// Led is a cluster whose front-end has lost kvm7.
type Led struct {
	*requeststest.Led
	t         *testing.T
	oned      *Oned
	frontEnds access.FrontEnds
	daemon    context.Context
	running   sync.WaitGroup
}

// NewLed returns that cluster at a level.
func NewLed(t *testing.T, level int) *Led {
	l := &Led{Led: requeststest.NewLed(t, level), t: t}
	l.oned = &Oned{}
	l.oned.AddHost("a")
	l.oned.AddHost("kvm7.example.org").Lose()
	l.frontEnds = ServeOned(t, l.oned)
	daemon, end := context.WithCancel(t.Context())
	l.daemon = daemon
	t.Cleanup(func() { end(); l.running.Wait() })
	return l
}

// DaemonOf returns the daemon of the node, whose BMCs report what the test wants.
func (l *Led) DaemonOf(node core.NodeName, off bool, power error) *access.Daemon {
	daemon := &access.Daemon{Server: &requests.Server{
		Node: node, Cluster: l, Token: func() string { return fmt.Sprint(l.Tokens.Add(1)) },
		Facts: func(context.Context) api.Facts {
			l.Lock()
			defer l.Unlock()
			return api.Facts{View: l.View(), Quorum: !l.NoLeader}
		}, Go: func(f func(context.Context)) { l.running.Go(func() { f(l.daemon) }) },
	}, IsOff: func(context.Context, core.NodeName) (bool, error) { return off, power }, FrontEnds: l.frontEnds, IsPlanActive: noPlan, ListCrashes: noCrashes}
	daemon.OwnView = func(core.State) core.View { return daemon.Facts(l.daemon).View }
	return daemon
}

// Run calls f while the cluster has a leader.
func (l *Led) Run(f func(ctx context.Context)) {
	ctx, cancel := context.WithCancel(l.t.Context())
	var leader sync.WaitGroup
	leader.Go(func() { l.Lead(ctx) })
	f(ctx)
	cancel()
	leader.Wait()
}

// Grant replaces the front-end's grant.
func (l *Led) Grant(g *core.Grant) {
	service := l.Has.Services["one"]
	service.Grant = g
	l.Has.Services = map[core.ServiceName]core.Service{"one": service}
}
