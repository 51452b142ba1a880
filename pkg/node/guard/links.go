package guard

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

// udpLinks are the guard's UDP sockets, one for each link.
type udpLinks struct {
	conf     Conf
	sockets  []int // in the order of conf.Links. Those at the end may not be open yet
	buf      []byte
	next     int       // socket that ReceiveAck reads from
	received int       // datagrams that it has read from that socket
	consents []Consent // that ReceiveAck has found between the acknowledgements
	watch    func(socket int) error
	problems *problems
}

// Configure implements Links.
func (l *udpLinks) Configure(c Conf) {
	if !slices.Equal(c.Links, l.conf.Links) {
		l.close()
	}
	l.conf = c
}

func (l *udpLinks) close() {
	for _, socket := range l.sockets {
		_ = unix.Close(socket)
	}
	l.sockets = nil
}

// open opens the sockets that are not open yet.
func (l *udpLinks) open() {
	for _, link := range l.conf.Links[len(l.sockets):] {
		socket, err := openSocket(link)
		if err == nil {
			if err = l.watch(socket); err != nil {
				_ = unix.Close(socket)
			}
		}
		l.problems.report("open link "+link.String(), err)
		if err != nil {
			return // the index of a socket is the index of its link
		}
		l.sockets = append(l.sockets, socket)
	}
}

// SendHeartbeat implements Links.
func (l *udpLinks) SendHeartbeat(h Heartbeat) {
	if len(l.sockets) < len(l.conf.Links) {
		l.open()
	}
	services := len(h.Services)
	for i := range l.conf.Peers {
		peer := &l.conf.Peers[i]
		datagram, err := l.encode(&h, &peer.Key)
		if err != nil {
			l.problems.report("encode a heartbeat", err)
			return
		}
		for link := range min(len(l.sockets), len(peer.Links)) {
			err := send(l.sockets[link], datagram, peer.Links[link])
			if err != nil || len(l.problems.open) > 0 {
				l.problems.report("send heartbeats from "+l.conf.Links[link].String()+" to "+string(peer.Node), err)
			}
		}
	}
	var err error
	if len(h.Services) < services {
		err = ErrTooLong
	}
	l.problems.report("list all services in a heartbeat", err)
}

// encode removes services from the heartbeat until it fits into a datagram. A service that is not
// named gets no lease and is contained. Without the heartbeat, all of them would be. A paused service is never
// removed, because the leader would renew it without checking that it may continue (I4).
func (l *udpLinks) encode(h *Heartbeat, key *Key) ([]byte, error) {
	datagram, err := AppendHeartbeat(l.buf[:0], *h, key)
	for i := len(h.Services) - 1; errors.Is(err, ErrTooLong) && i >= 0; i-- {
		if h.Services[i].State == ServicePaused {
			continue
		}
		h.Services = slices.Concat(h.Services[:i], h.Services[i+1:])
		datagram, err = AppendHeartbeat(l.buf[:0], *h, key)
	}
	return datagram, err
}

// ReceiveAck implements Links. It drops invalid datagrams silently, because any host can send them. After
// maxReceive datagrams of a link it goes to the next one, so that a flood can't block the guard.
func (l *udpLinks) ReceiveAck() (Ack, bool) {
	for ; l.next < len(l.sockets); l.next, l.received = l.next+1, 0 {
		for l.received < maxReceive {
			l.received++
			n, ok := receive(l.sockets[l.next], l.buf)
			if !ok {
				break
			}
			if a, ok := l.verify(l.buf[:n]); ok {
				return a, true
			}
		}
	}
	l.next, l.received = 0, 0
	return Ack{}, false
}

// verify decodes an acknowledgement. It keeps a consent for udpPeers instead.
func (l *udpLinks) verify(datagram []byte) (Ack, bool) {
	sender, err := Sender(datagram)
	if err != nil {
		return Ack{}, false
	}
	peer := l.peer(sender)
	if peer == nil {
		return Ack{}, false
	}
	if c, err := decodeConsent(datagram, &peer.Key); err == nil {
		l.consents = append(l.consents, c)
		return Ack{}, false
	}
	a, err := DecodeAck(datagram, &peer.Key)
	return a, err == nil
}

// peer returns nil for an unknown node.
func (l *udpLinks) peer(name core.NodeName) *Peer {
	for i := range l.conf.Peers {
		if l.conf.Peers[i].Node == name {
			return &l.conf.Peers[i]
		}
	}
	return nil
}
