package guard

import (
	"crypto/sha256"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// While no node leads, nothing can move a service. The guards of all members together can therefore extend a lease.
// docs/dev/decisions/0047-pause.md has the reason for each rule.

// Consent is a holder's request to keep a service running without a leader, or a guard's consent to that. There is no
// message for a refusal.
type Consent struct {
	Node    core.NodeName     // the sender
	Given   bool              // false in a request. A consent repeats the following fields of its request
	BootID  core.BootID       // of the holder
	Sent    boottime.Time     // on the holder's clock
	Members [sha256.Size]byte // digest of the holder's list of members, which also names the cluster
	Grant   GrantID
}

// Peers is what a guard needs to exchange consents with the guards of all members, including itself. No method blocks.
type Peers interface {
	Members() (Members, error) // as the daemon has last written them
	MayLead() bool             // whether this node's daemon may be counting leases. It is true if that is unknown
	SendConsent(to core.NodeName, c Consent)
	ReceiveConsent() (Consent, bool) // false: no verified message is waiting
}

// consents are those that a service has collected.
type consents struct {
	members Members
	newest  map[core.NodeName]boottime.Time // when the newest request was sent to which each member has consented
}

// requestConsents asks for the services whose acknowledgements are overdue. A leader sends six within a lease.
func (g *Guard) requestConsents(now boottime.Time) {
	if g.Peers == nil {
		return
	}
	for _, held := range g.services.held() {
		svc := g.services.all[held.Service]
		if now.Sub(g.leases.renewedBy[held.GrantID]) < g.leases.lease/3 || !g.mayExtend(svc, now) {
			continue
		}
		members, err := g.Peers.Members()
		if err != nil {
			return // the service is paused instead
		}
		if svc.consents.newest == nil || svc.consents.members.Digest != members.Digest {
			svc.consents = consents{members: members, newest: map[core.NodeName]boottime.Time{}}
		}
		for _, name := range members.Names {
			g.Peers.SendConsent(name, Consent{Node: g.conf.Node, BootID: g.BootID, Sent: now, Members: members.Digest, Grant: held.GrantID})
		}
	}
}

// mayExtend reports whether consents could keep a service running now.
func (g *Guard) mayExtend(svc *service, now boottime.Time) bool {
	if !g.mayPause(svc) || svc.containing {
		return false
	}
	// I3: the proof by watchdog relies on the timeout that the last leader knew.
	if g.watchdog.timeout() != g.lastAck.watchdog {
		return false
	}
	return g.leases.isExtensible(svc.id(), now)
}

func (g *Guard) receiveConsents() {
	if g.Peers == nil {
		return
	}
	for {
		c, ok := g.Peers.ReceiveConsent()
		switch {
		case !ok:
			return
		case c.Given:
			g.countConsent(c, g.Node.Now())
		case g.mayConsent(c):
			holder := c.Node
			c.Node, c.Given = g.conf.Node, true
			g.Peers.SendConsent(holder, c)
		}
	}
}

// mayConsent reports whether this node has no objection to a request.
func (g *Guard) mayConsent(request Consent) bool {
	// I5: this is checked after the request has arrived. A later leader on this node waits a whole lease from then.
	if g.Peers.MayLead() {
		return false
	}
	// I5: with another list, the holder may not ask every node that can lead.
	if members, err := g.Peers.Members(); err != nil || members.Digest != request.Members {
		return false
	}
	// I3: after a false proof, the service has moved without a wait for the lease.
	own := g.services.all[request.Grant.Service]
	return own == nil || own.record.Epoch <= request.Grant.Epoch
}

// countConsent extends the lease once every member has consented. It counts from the oldest of their requests.
func (g *Guard) countConsent(c Consent, now boottime.Time) {
	if c.BootID != g.BootID || c.Sent > now || !g.services.has(c.Grant) {
		return
	}
	svc := g.services.all[c.Grant.Service]
	members := svc.consents.members
	if c.Members != members.Digest || !slices.Contains(members.Names, c.Node) || !g.mayExtend(svc, now) {
		return
	}
	svc.consents.newest[c.Node] = max(svc.consents.newest[c.Node], c.Sent)
	oldest := now
	for _, name := range members.Names {
		oldest = min(oldest, svc.consents.newest[name])
	}
	if oldest <= g.leases.renewedBy[c.Grant] {
		return
	}
	if _, wasExtended := g.leases.extended[c.Grant]; !wasExtended {
		g.problems.log.Info("there is no leader: the service keeps running while the guards of all members respond", "service", c.Grant.Service)
	}
	g.leases.extended[c.Grant] = oldest.Add(g.leases.lease)
}

// isExtensible reports whether this guard has received a lease for the grant that has not expired. I5: a leader may
// have counted an expired lease as over.
func (l *Leases) isExtensible(id GrantID, now boottime.Time) bool {
	_, wasReceived := l.renewedBy[id]
	return wasReceived && now < max(l.until[id], l.extended[id])
}

// appendConsent appends the datagram for the peer that has the same key.
func appendConsent(buf []byte, c Consent, key *Key) ([]byte, error) {
	e := encoder{buf: buf, from: len(buf)}
	if c.Given {
		e.head(typeConsent)
	} else {
		e.head(typeConsentRequest)
	}
	e.text(string(c.Node), maxName)
	e.text(string(c.BootID), maxBootID)
	e.uint64(uint64(c.Sent))
	e.buf = append(e.buf, c.Members[:]...)
	e.grant(c.Grant)
	return e.seal(key)
}

// decodeConsent checks the MAC and decodes a consent or a request for one.
func decodeConsent(datagram []byte, key *Key) (Consent, error) {
	d, err := openDatagram(datagram, typeConsent, key)
	isGiven := err == nil
	if !isGiven {
		d, err = openDatagram(datagram, typeConsentRequest, key)
	}
	if err != nil {
		return Consent{}, err
	}
	c := Consent{
		Given: isGiven, Node: core.NodeName(d.text(maxName)), BootID: core.BootID(d.text(maxBootID)), Sent: boottime.Time(d.nanos()),
		Members: [sha256.Size]byte(d.take(sha256.Size)), Grant: d.grant(),
	}
	return c, d.end()
}
