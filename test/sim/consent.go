package sim

import (
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// Members implements guard.Peers.
func (g *guardProcess) Members() (guard.Members, error) {
	return guard.ParseMembers(guard.EncodeMembers(g.n.guardMembers))
}

// MayLead implements guard.Peers.
func (g *guardProcess) MayLead() bool { return g.n.daemon != nil && g.n.daemon.withholdsConsent }

// SendConsent implements guard.Peers.
func (g *guardProcess) SendConsent(name core.NodeName, c guard.Consent) {
	to := g.n.w.names[name]
	if !to.power {
		return
	}
	g.n.w.net.datagram(g.n, to, func(int) {
		if to.guard != nil {
			to.guard.consents = append(to.guard.consents, c)
			to.guard.Wake()
		}
	})
}

// ReceiveConsent implements guard.Peers.
func (g *guardProcess) ReceiveConsent() (guard.Consent, bool) {
	if len(g.consents) == 0 {
		return guard.Consent{}, false
	}
	c := g.consents[0]
	g.consents = g.consents[1:]
	return c, true
}

// WithholdConsent implements leader.Guard.
func (d *daemon) WithholdConsent() (allow func(), err error) {
	d.withholdsConsent = true
	return func() { d.withholdsConsent = false }, nil
}

// UpdateMembers implements leader.Guard.
func (d *daemon) UpdateMembers() error {
	d.n.guardMembers = *d.state()
	return nil
}
