package vmlab

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// switchMAC identifies the switch in LACP.
var switchMAC = [6]byte{2, 0, 0, 0, 0xf0, 0xaa}

const (
	etherVLAN = 0x8100
	// A frame has the receiver's address, the sender's, and the type, or else a tag before it.
	macLength = 6
	tagAt     = 2 * macLength
	tagLength = 4
)

// trunk decides about frames between a guest's cables and the lab's network, as the ports of a
// switch do. It does no I/O.
type trunk struct {
	mu     sync.Mutex
	how    lab.Trunk
	in     [lab.Cables]bool // plugged in
	lacp   [lab.Cables]lacpPartner
	behind map[[macLength]byte]int // the cable from which an address was last heard
}

func newTrunk(how lab.Trunk) *trunk {
	t := &trunk{how: how, behind: map[[macLength]byte]int{}}
	for i := range t.in {
		t.in[i] = true
		t.lacp[i].port = uint16(i + 1)
	}
	return t
}

// set changes the switch's configuration.
func (t *trunk) set(how lab.Trunk) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.how = how
	clear(t.behind)
}

// plug connects or disconnects a cable. The switch forgets what it knew about it.
func (t *trunk) plug(cable int, in bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.in[cable] = in
	t.lacp[cable] = lacpPartner{port: t.lacp[cable].port}
	for mac, at := range t.behind {
		if at == cable {
			delete(t.behind, mac)
		}
	}
}

// fromVM returns the frame for the lab's network, and the answer to the guest, or nil.
func (t *trunk) fromVM(cable int, frame []byte, now time.Time) (forward, answer []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.in[cable] || len(frame) < etherHeader {
		return nil, nil
	}
	if bytes.Equal(frame[:macLength], slowProtocols) {
		m, err := parseLACP(frame)
		if err == nil && t.how.LACP && t.lacp[cable].receive(m, now) {
			answer = t.lacp[cable].message(now).frame()
		}
		return nil, answer
	}
	if t.how.LACP && !t.lacp[cable].active(now) {
		return nil, nil
	}
	if t.how.VLAN != 0 {
		if frame = untagged(frame, t.how.VLAN); frame == nil {
			return nil, nil
		}
	}
	t.behind[[macLength]byte(frame[macLength:])] = cable
	return frame, nil
}

// toVM returns the frame as the guest gets it, and the cables that carry it.
func (t *trunk) toVM(frame []byte, now time.Time) (out []byte, cables []int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(frame) < etherHeader {
		return nil, nil
	}
	for i := range t.in {
		if t.in[i] && (!t.how.LACP || t.lacp[i].active(now)) {
			cables = append(cables, i)
		}
	}
	if t.how.LACP && len(cables) > 1 { // one cable for each pair of addresses
		sum := frame[macLength-1] ^ frame[2*macLength-1]
		cables = cables[int(sum)%len(cables):][:1]
	}
	if at, known := t.behind[[macLength]byte(frame)]; known && !t.how.LACP && slices.Contains(cables, at) {
		cables = []int{at}
	}
	if t.how.VLAN != 0 {
		frame = tagged(frame, t.how.VLAN)
	}
	return frame, cables
}

// hellos returns the LACP message for each cable that is due every second, or nil.
func (t *trunk) hellos(now time.Time) (frames [lab.Cables][]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.in {
		if t.in[i] && t.how.LACP {
			frames[i] = t.lacp[i].message(now).frame()
		}
	}
	return frames
}

// untagged removes the VLAN's tag. It returns nil for a frame of another network.
func untagged(frame []byte, vlan uint16) []byte {
	if len(frame) < etherHeader+tagLength || binary.BigEndian.Uint16(frame[tagAt:]) != etherVLAN ||
		binary.BigEndian.Uint16(frame[tagAt+2:])&0xfff != vlan {
		return nil
	}
	return slices.Concat(frame[:tagAt], frame[tagAt+tagLength:])
}

func tagged(frame []byte, vlan uint16) []byte {
	tag := binary.BigEndian.AppendUint16([]byte{etherVLAN >> 8, etherVLAN & 0xff}, vlan)
	return slices.Concat(frame[:tagAt], tag, frame[tagAt:])
}
