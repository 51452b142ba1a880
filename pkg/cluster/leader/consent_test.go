package leader

import (
	"context"
	"errors"
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/replica"
)

type fakeGuard struct {
	isWithheld bool
	err        error
}

func (g *fakeGuard) WithholdConsent() (func(), error) {
	g.isWithheld = g.err == nil
	return func() { g.isWithheld = false }, g.err
}

func (g *fakeGuard) UpdateMembers() error { return g.err }

func TestLeaderRestrainsItsGuard(t *testing.T) {
	for _, g := range []*fakeGuard{{}, {err: errors.New("failed")}} {
		f := newFake(t)
		l := f.leader()
		l.Restrain(g)
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // the fake has one term
		hasLed := false
		_ = l.cfg.Raft.RunWhileLeading(ctx, func(_ context.Context, leadership replica.Leadership) {
			hasLed = true
			if !g.isWithheld || leadership.BarrierPassed != arrived {
				t.Errorf("leases count from %d, and the consent is withheld: %t", leadership.BarrierPassed, g.isWithheld)
			}
		})
		_ = l.cfg.Members.AddVoter(t.Context(), "d", "1")
		hasPromoted := len(f.Members()) == 4
		if works := g.err == nil; hasLed != works || hasPromoted != works || g.isWithheld {
			t.Errorf("%+v: has led %t, has promoted %t", g, hasLed, hasPromoted)
		}
	}
}
