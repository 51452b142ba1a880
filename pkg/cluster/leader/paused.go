package leader

import (
	"context"
	"slices"
	"sync"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// maxRenewalsOfPause is how often in a row a paused service is renewed before the acknowledgements count as lost. With
// the default timing that takes five seconds. A guard needs only one of them.
const maxRenewalsOfPause = 10

func isPaused(h guard.Heartbeat, id guard.GrantID) bool {
	return slices.Contains(h.Services, guard.HeldService{GrantID: id, State: guard.ServicePaused})
}

// withoutEndedPauses removes the paused grants that must not continue from an acknowledgement (I4). The guard then
// kills them.
func withoutEndedPauses(state core.State, h guard.Heartbeat, ack guard.Ack) guard.Ack {
	ack.Grants = slices.DeleteFunc(ack.Grants, func(id guard.GrantID) bool {
		return isPaused(h, id) && !state.MayContinue(id.Service)
	})
	return ack
}

// pauseRenewals counts, for each grant, the renewals in a row of which the heartbeat reported a pause.
type pauseRenewals struct {
	mu     sync.Mutex
	byNode map[core.NodeName]map[guard.GrantID]int
}

// reset forgets the counts of an earlier term, after which the services may have continued.
func (p *pauseRenewals) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.byNode)
}

func (p *pauseRenewals) add(h guard.Heartbeat, ack guard.Ack) {
	p.mu.Lock()
	defer p.mu.Unlock()
	counts := map[guard.GrantID]int{}
	for _, id := range ack.Grants {
		if isPaused(h, id) {
			counts[id] = p.byNode[h.Node][id] + 1
		}
	}
	if p.byNode == nil {
		p.byNode = map[core.NodeName]map[guard.GrantID]int{}
	}
	p.byNode[h.Node] = counts
}

// areLost reports whether the acknowledgements for a grant don't reach its holder.
func (p *pauseRenewals) areLost(holder core.NodeName, id guard.GrantID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byNode[holder][id] > maxRenewalsOfPause
}

// releaseUnrenewed moves the services whose holder is heard, but does not hear this leader.
func (t *term) releaseUnrenewed(ctx context.Context, state core.State, view core.View) {
	for _, name := range state.ServiceNames() {
		g := state.Services[name].Grant
		if g == nil || !t.acks.paused.areLost(g.Node, guard.GrantID{Service: name, Epoch: g.Epoch}) {
			continue
		}
		release, shouldMove := core.ReleaseUnrenewed(state, view, t.cfg.Replica.Now(), core.Target{Service: name, Epoch: g.Epoch})
		if !shouldMove {
			continue
		}
		if _, err := t.propose(ctx, release); err != nil {
			t.cfg.Log.Info("decision was not committed", "command", release.Kind(), "err", err)
		}
	}
}
