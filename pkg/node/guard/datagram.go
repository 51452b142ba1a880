package guard

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Key authenticates the datagrams between two nodes.
type Key [32]byte

// MaxDatagram fits into one Ethernet frame with all usual headers.
const MaxDatagram = 1400

// A datagram is magic, version, type, fields and MAC. Integers are big-endian. A string or a list
// starts with its length in one byte. The MAC covers the type, so that a heartbeat is never taken
// for an acknowledgement.
const (
	magic              = 0x4b31 // "K1"
	format             = 1
	typeHeartbeat      = 1
	typeAck            = 2
	typeConsentRequest = 3
	typeConsent        = 4
	macSize            = 16
	headSize           = 4
	maxName            = 63
	maxBootID          = 100
)

// The reasons why a datagram is dropped.
var (
	ErrMalformed = errors.New("malformed datagram")
	ErrForged    = errors.New("datagram with a wrong MAC")
	ErrTooLong   = errors.New("datagram would be too long")
)

// AppendHeartbeat appends the datagram for the peer that has the same key. It returns ErrTooLong if
// it would exceed MaxDatagram.
func AppendHeartbeat(buf []byte, h Heartbeat, key *Key) ([]byte, error) {
	e := encoder{buf: buf, from: len(buf)}
	e.head(typeHeartbeat)
	e.text(string(h.Node), maxName)
	e.text(h.Cluster, maxName)
	e.text(string(h.BootID), maxBootID)
	e.uint64(h.Seq)
	e.uint64(uint64(h.Sent))
	e.byte(byte(h.Flags&flagBits) | watchdogCode(h.Watchdog)<<flagWidth)
	e.count(len(h.Services))
	for _, s := range h.Services {
		e.grant(s.GrantID)
		e.byte(byte(s.State))
	}
	return e.seal(key)
}

// The byte of the flags also has the watchdog's timeout in seconds. So a daemon of a version
// without watchdogs can read the heartbeat, and a guard of that version sends 0, not armed.
const (
	flagWidth = 2
	flagBits  = Flags(1<<flagWidth - 1)
	// MaxWatchdog is the longest timeout that a heartbeat can have.
	MaxWatchdog = (1<<(8-flagWidth) - 1) * time.Second
)

// watchdogCode rounds the timeout up. It returns 0, not armed, for one above MaxWatchdog: the
// cluster must never expect a reset before it happens.
func watchdogCode(timeout time.Duration) byte {
	if timeout <= 0 || timeout > MaxWatchdog {
		return 0
	}
	return byte((timeout + time.Second - 1) / time.Second)
}

// AppendAck appends the datagram for the peer that has the same key. It returns ErrTooLong if it
// would exceed MaxDatagram.
func AppendAck(buf []byte, a Ack, key *Key) ([]byte, error) {
	e := encoder{buf: buf, from: len(buf)}
	e.head(typeAck)
	e.text(string(a.Node), maxName)
	e.text(a.Cluster, maxName)
	e.text(string(a.BootID), maxBootID)
	e.uint64(a.Seq)
	e.uint64(uint64(a.Sent))
	e.uint64(a.Term)
	e.uint64(uint64(a.Lease))
	e.uint64(uint64(a.Maintenance))
	e.count(len(a.Grants))
	for _, id := range a.Grants {
		e.grant(id)
	}
	return e.seal(key)
}

// Sender returns the node that a datagram names as its sender. The caller needs it to find the key,
// and must check the MAC with that key.
func Sender(datagram []byte) (core.NodeName, error) {
	if len(datagram) < headSize+macSize || len(datagram) > MaxDatagram {
		return "", ErrMalformed
	}
	d := decoder{buf: datagram[headSize : len(datagram)-macSize]}
	node := d.text(maxName)
	if d.failed || node == "" {
		return "", ErrMalformed
	}
	return core.NodeName(node), nil
}

// DecodeHeartbeat checks the MAC and decodes a heartbeat.
func DecodeHeartbeat(datagram []byte, key *Key) (Heartbeat, error) {
	d, err := openDatagram(datagram, typeHeartbeat, key)
	if err != nil {
		return Heartbeat{}, err
	}
	h := Heartbeat{
		Node: core.NodeName(d.text(maxName)), Cluster: d.text(maxName), BootID: core.BootID(d.text(maxBootID)),
		Seq: d.uint64(), Sent: boottime.Time(d.nanos()),
	}
	flags := d.byte()
	h.Flags, h.Watchdog = Flags(flags)&flagBits, time.Duration(flags>>flagWidth)*time.Second
	for range d.byte() {
		held := HeldService{GrantID: d.grant(), State: ServiceState(d.byte())}
		d.failed = d.failed || held.State > ServicePaused
		h.Services = append(h.Services, held)
		if d.failed {
			break
		}
	}
	return h, d.end()
}

// DecodeAck checks the MAC and decodes an acknowledgement.
func DecodeAck(datagram []byte, key *Key) (Ack, error) {
	d, err := openDatagram(datagram, typeAck, key)
	if err != nil {
		return Ack{}, err
	}
	a := Ack{
		Node: core.NodeName(d.text(maxName)), Cluster: d.text(maxName), BootID: core.BootID(d.text(maxBootID)),
		Seq: d.uint64(), Sent: boottime.Time(d.nanos()), Term: d.uint64(), Lease: d.nanos(), Maintenance: d.nanos(),
	}
	for range d.byte() {
		a.Grants = append(a.Grants, d.grant())
		if d.failed {
			break
		}
	}
	return a, d.end()
}

func openDatagram(datagram []byte, kind byte, key *Key) (*decoder, error) {
	if len(datagram) < headSize+macSize || len(datagram) > MaxDatagram {
		return nil, ErrMalformed
	}
	if binary.BigEndian.Uint16(datagram) != magic || datagram[2] != format || datagram[3] != kind {
		return nil, ErrMalformed
	}
	body, mac := datagram[:len(datagram)-macSize], datagram[len(datagram)-macSize:]
	if !hmac.Equal(sign(body, key), mac) {
		return nil, ErrForged
	}
	return &decoder{buf: body[headSize:]}, nil
}

func sign(body []byte, key *Key) []byte {
	m := hmac.New(sha256.New, key[:])
	m.Write(body)
	return m.Sum(nil)[:macSize]
}

type encoder struct {
	buf    []byte
	from   int // where the datagram begins in buf
	failed bool
}

func (e *encoder) head(kind byte) {
	e.buf = binary.BigEndian.AppendUint16(e.buf, magic)
	e.buf = append(e.buf, format, kind)
}

func (e *encoder) byte(b byte)     { e.buf = append(e.buf, b) }
func (e *encoder) uint64(v uint64) { e.buf = binary.BigEndian.AppendUint64(e.buf, v) }

func (e *encoder) count(n int) {
	e.failed = e.failed || n > math.MaxUint8
	e.byte(byte(n))
}

func (e *encoder) text(s string, limit int) {
	if len(s) > limit {
		e.failed = true
		return
	}
	e.byte(byte(len(s)))
	e.buf = append(e.buf, s...)
}

func (e *encoder) grant(id GrantID) {
	e.text(string(id.Service), maxName)
	e.uint64(uint64(id.Epoch))
}

// seal appends the MAC.
func (e *encoder) seal(key *Key) ([]byte, error) {
	if e.failed || len(e.buf)-e.from+macSize > MaxDatagram {
		return e.buf[:e.from], ErrTooLong
	}
	return append(e.buf, sign(e.buf[e.from:], key)...), nil
}

type decoder struct {
	buf    []byte
	failed bool
}

func (d *decoder) take(n int) []byte {
	if d.failed || len(d.buf) < n {
		d.failed = true
		return make([]byte, n)
	}
	taken := d.buf[:n]
	d.buf = d.buf[n:]
	return taken
}

func (d *decoder) byte() byte     { return d.take(1)[0] }
func (d *decoder) uint64() uint64 { return binary.BigEndian.Uint64(d.take(8)) }

// nanos refuses values that no clock reading or duration of keepone has, so that sums never
// overflow.
func (d *decoder) nanos() time.Duration {
	v := d.uint64()
	d.failed = d.failed || v > math.MaxInt64/4
	return time.Duration(v)
}

func (d *decoder) text(limit int) string {
	n := int(d.byte())
	if n > limit {
		d.failed = true
		return ""
	}
	return string(d.take(n))
}

func (d *decoder) grant() GrantID {
	return GrantID{Service: core.ServiceName(d.text(maxName)), Epoch: core.Epoch(d.uint64())}
}

func (d *decoder) end() error {
	if d.failed || len(d.buf) != 0 {
		return fmt.Errorf("decode: %w", ErrMalformed)
	}
	return nil
}
