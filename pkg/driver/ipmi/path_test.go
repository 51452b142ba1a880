package ipmi_test

import (
	"bytes"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// path is the network between the driver and a BMC, with a possible attacker on it.
type path struct {
	front, back net.PacketConn
	bmc         net.Addr
	client      atomic.Pointer[net.Addr] // last sender
	forge       atomic.Pointer[forger]
	takes       atomic.Pointer[func(datagram []byte) bool] // which of the driver's datagrams reach the BMC; nil: all
	late        atomic.Int64                               // how much later an answer arrives
	asked       atomic.Int64                               // datagrams to the BMC
}

// forger returns what arrives in place of a datagram from the BMC.
type forger func(datagram []byte) [][]byte

// across puts a path before a BMC.
func across(t *testing.T, r rig) (rig, *path) {
	t.Helper()
	p := &path{front: listen(t), back: listen(t)}
	var err error
	if p.bmc, err = net.ResolveUDPAddr("udp", r.address); err != nil {
		t.Fatal(err)
	}
	go p.carry(p.front, func(b []byte, from net.Addr) {
		p.client.Store(&from)
		p.asked.Add(1)
		if takes := p.takes.Load(); takes != nil && !(*takes)(b) {
			return
		}
		_, _ = p.back.WriteTo(b, p.bmc)
	})
	go p.carry(p.back, func(b []byte, _ net.Addr) {
		all := [][]byte{b}
		if forge := p.forge.Load(); forge != nil {
			all = (*forge)(b)
		}
		to := *p.client.Load()
		for _, b := range all {
			if late := time.Duration(p.late.Load()); late > 0 {
				later := bytes.Clone(b)
				time.AfterFunc(late, func() { _, _ = p.front.WriteTo(later, to) })
				continue
			}
			_, _ = p.front.WriteTo(b, to)
		}
	})
	r.address = p.front.LocalAddr().String()
	return r, p
}

func listen(t *testing.T) net.PacketConn {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (p *path) carry(from net.PacketConn, pass func([]byte, net.Addr)) {
	b := make([]byte, 2048)
	for {
		n, sender, err := from.ReadFrom(b)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err == nil {
			pass(b[:n], sender)
		}
	}
}

// sealed reports whether a datagram belongs to a session that is secured.
func sealed(b []byte) bool { return len(b) > 48 && b[4] == 6 && b[5] == 0xC0 }

// A host on the path without the password tries to change the BMC's answer (I3). Each row is what
// it sends instead of, or before, an answer of a secured session. The driver must accept only the
// BMC's own answer, which is on.
func testForged(t *testing.T, r rig) {
	r, p := across(t, r)
	flip := func(at int, bit byte) forger {
		return func(b []byte) [][]byte { b[at] ^= bit; return [][]byte{b} }
	}
	const vector = 16 // position of the initialization vector: a bit flipped there is flipped in the first block of the answer
	rows := map[string]struct {
		forge  forger
		silent bool // nothing true arrives
	}{
		"on becomes off":    {forge: flip(vector+7, 1), silent: true},
		"another AuthCode":  {forge: func(b []byte) [][]byte { b[len(b)-1] ^= 1; return [][]byte{b} }, silent: true},
		"another session":   {forge: flip(6, 1), silent: true},
		"an empty payload":  {forge: before(func(b []byte) []byte { return append(b[:14:14], 0, 0) })},
		"half a vector":     {forge: before(func(b []byte) []byte { return append(append(b[:14:14], 8, 0), b[16:24]...) })},
		"no whole block":    {forge: before(func(b []byte) []byte { return append(append(b[:14:14], 21, 0), b[16:37]...) })},
		"a long payload":    {forge: before(func(b []byte) []byte { return append(append(b[:14:14], 0xff, 0xff), b[16:]...) })},
		"nothing":           {forge: before(func([]byte) []byte { return nil })},
		"plain, not sealed": {forge: before(func(b []byte) []byte { return append([]byte{6, 0, 0xff, 7, 6, 0}, b[6:]...) })},
		"IPMI 1.5":          {forge: before(func([]byte) []byte { return append([]byte{6, 0, 0xff, 7, 0}, make([]byte, 40)...) })},
	}
	for name, row := range rows {
		t.Run(name, func(t *testing.T) {
			bmc := open(t, r, func(c *ipmi.Config) {
				if row.silent {
					c.Limit, c.Try = 400*time.Millisecond, 150*time.Millisecond
				}
			})
			p.forge.Store(nil)
			wantPower(t, bmc, ipmi.On)
			forge := forger(func(b []byte) [][]byte {
				if !sealed(b) {
					return [][]byte{b}
				}
				return row.forge(b)
			})
			p.forge.Store(&forge)
			reading, err := bmc.Power(t.Context())
			if row.silent && !errors.Is(err, ipmi.ErrUnreachable) || !row.silent && err != nil || reading.State == ipmi.Off {
				t.Errorf("%+v, %v", reading, err)
			}
		})
	}
}

// A recorded answer from when the machine was off must never match a later request, however many
// there are.
func testReplayed(t *testing.T, r rig) {
	r, p := across(t, r)
	bmc := open(t, r, nil)
	r.set(false)
	wantPower(t, bmc, ipmi.Off)
	var kept [][]byte
	keep := forger(func(b []byte) [][]byte { kept = append(kept, bytes.Clone(b)); return [][]byte{b} })
	p.forge.Store(&keep)
	wantPower(t, bmc, ipmi.Off)
	r.set(true)
	replay := forger(func(b []byte) [][]byte { return append(kept[:1:1], b) })
	p.forge.Store(&replay)
	for range 70 {
		wantPower(t, bmc, ipmi.On)
	}
}

// before sends the result of make first, and then the true answer.
func before(make func([]byte) []byte) forger {
	return func(b []byte) [][]byte { return [][]byte{make(b), b} }
}
