package app

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// WithholdConsent implements leader.Guard.
func (g *guardLink) WithholdConsent() (allow func(), err error) {
	return guard.WithholdConsent(g.app.file.RunDir)
}

// UpdateMembers implements leader.Guard. It reads State under the lock, so that an older list never replaces a newer one.
func (g *guardLink) UpdateMembers() error {
	g.writingMembers.Lock()
	defer g.writingMembers.Unlock()
	return guard.WriteMembers(g.app.file.RunDir, g.app.replica.State())
}

// followMembers keeps the guard's list of members up to date, until ctx is done.
func (g *guardLink) followMembers(ctx context.Context) {
	// I5: until the daemon is current, its State may lack a node that it has given a vote.
	if _, err := clock.Wait(ctx, clock.Ever, g.app.current); err != nil {
		return
	}
	for ctx.Err() == nil {
		_, changed := g.app.replica.Watch()
		wait := clock.Ever
		if err := g.UpdateMembers(); err != nil {
			g.app.log.Error("configure guard", "err", err)
			wait = pokeEvery
		}
		_, _ = clock.Wait(ctx, wait, changed)
	}
}
