package lun

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// sgHeader is struct sg_io_hdr of <scsi/sg.h>.
type sgHeader struct {
	id, direction        int32
	cdbLen, senseCap     uint8
	_                    uint16
	dataLen              uint32
	data, cdb, sense     *byte
	timeout, _           uint32
	_                    int32
	_                    uintptr
	status, _, _, senseN uint8
	host, driver         uint16
	_                    int32
	_, _                 uint32
}

const (
	sgIO               = 0x2285
	noData             = -1
	toDevice, toMemory = -2, -3
	commandMillis      = 15000

	statusCheck, statusBusy, statusConflict     = 0x02, 0x08, 0x18
	senseNotReady, senseIllegal, senseAttention = 0x02, 0x05, 0x06
	// The additional sense codes for an operation that the target does not have.
	invalidOperation, invalidCommandField = 0x20, 0x24
	// attentions is more than the number of unit attentions that a target queues for a path, such as after a reset
	// and a preemption.
	attentions = 16
)

var (
	// errIllegal is the response to a command that the target does not accept.
	errIllegal = errors.New("illegal request")
	// errUnsupported is errIllegal for the command itself, and not for its parameters.
	errUnsupported = fmt.Errorf("%w: the target does not support the command", errIllegal)
	// errNotReady is the response to a path that does not execute the command now, such as one in ALUA's state standby.
	errNotReady = errors.New("not ready")
)

// send sends one command, and repeats it if the target responds only with a unit attention.
func send(device string, cdb []byte, direction int32, data []byte) error {
	fd, err := unix.Open(device, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", device, err)
	}
	defer func() { _ = unix.Close(fd) }()
	for range attentions {
		sense := make([]byte, 32)
		h := sgHeader{
			id: 'S', direction: direction, cdbLen: uint8(len(cdb)), senseCap: uint8(len(sense)), dataLen: uint32(len(data)),
			data: unsafe.SliceData(data), cdb: &cdb[0], sense: &sense[0], timeout: commandMillis,
		}
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), sgIO, uintptr(unsafe.Pointer(&h)))
		runtime.KeepAlive(&h)
		key, code := sense[2]&0xf, sense[12:14]
		if sense[0]&0x7f >= 0x72 { // descriptor format
			key, code = sense[1]&0xf, sense[2:4]
		}
		isUnsupported := code[0] == invalidOperation || code[0] == invalidCommandField
		switch {
		case errno != 0:
			return fmt.Errorf("%s: %w", device, errno)
		case h.status == statusConflict:
			return takeover.ErrConflict
		case h.status == statusBusy, h.status == statusCheck && key == senseAttention:
		case h.status == statusCheck && key == senseNotReady:
			return fmt.Errorf("%s: %w (code %x)", device, errNotReady, code)
		case h.status == statusCheck && key == senseIllegal && isUnsupported:
			return fmt.Errorf("%s: %w (code %x)", device, errUnsupported, code)
		case h.status == statusCheck && key == senseIllegal:
			return fmt.Errorf("%s: %w (code %x)", device, errIllegal, code)
		case h.status != 0 || h.host != 0 || h.driver != 0:
			return fmt.Errorf("%s: command %#x has failed with status %#x, sense %x/%x and host status %#x", device, cdb[0], h.status, key, code, h.host)
		default:
			return nil
		}
	}
	return fmt.Errorf("%s stays busy", device)
}

var big = binary.BigEndian

// identity returns the names of the logical unit, from INQUIRY's page 0x83.
func (p path) identity() ([]string, error) {
	data := make([]byte, 1024)
	err := send(p.generic, []byte{0x12, 1, 0x83, 4, 0, 0}, toMemory, data)
	return parseIdentity(data), err
}

// testReady is TEST UNIT READY.
func (p path) testReady() error { return send(p.generic, make([]byte, 6), noData, nil) }

// capacity is READ CAPACITY (16).
func (p path) capacity() (size uint64, block uint32, err error) {
	data := make([]byte, 32)
	err = send(p.generic, []byte{0x9e, 0x10, 13: 32, 15: 0}, toMemory, data)
	block = big.Uint32(data[8:])
	return (big.Uint64(data) + 1) * uint64(block), block, err
}

// The service actions of PERSISTENT RESERVE IN and OUT (SPC-4).
const (
	readKeys, readReservation, reportCapabilities = 0, 1, 2
	register, reserve, preempt, preemptAndAbort   = 0, 1, 4, 5
	registerAndIgnore                             = 6
	// registrantsOnly is the type "write exclusive, registrants only".
	registrantsOnly = 5
)

func (p path) reserveIn(action byte) ([]byte, error) {
	data := make([]byte, 8<<10)
	err := send(p.generic, []byte{0x5e, action, 7: 0x20, 9: 0}, toMemory, data)
	if errors.Is(err, errIllegal) {
		err = takeover.ErrNoReservations
	}
	return data, err
}

// persistence reports whether the target can keep reservations without power, and whether it does.
func (p path) persistence() (can, does bool, err error) {
	data, err := p.reserveIn(reportCapabilities)
	if errors.Is(err, takeover.ErrNoReservations) { // SPC-2 has reservations, and not this question
		_, err = p.reserveIn(readKeys)
	}
	if hasMask := data[3]&0x80 != 0; err == nil && hasMask && data[4]&(1<<registrantsOnly) == 0 {
		err = takeover.ErrNoReservations
	}
	return data[2]&1 != 0, data[3]&1 != 0, err
}

func (p path) reservation() (r takeover.Reservation, err error) {
	if _, r.Lasting, err = p.persistence(); err != nil {
		return r, err
	}
	keys, err := p.reserveIn(readKeys)
	if err != nil {
		return r, err
	}
	end := 8 + int64(big.Uint32(keys[4:]))
	if end > int64(len(keys)) {
		return r, errors.New("the LUN has more than 1000 keys")
	}
	for at := int64(8); at+8 <= end; at += 8 {
		r.Keys = append(r.Keys, takeover.Key(big.Uint64(keys[at:])))
	}
	held, err := p.reserveIn(readReservation)
	if big.Uint32(held[4:]) > 0 {
		r.Holder = takeover.Key(big.Uint64(held[8:]))
	}
	return r, err
}

// reserveOut uses the block device. A process can't exit while it waits there, so its lock lasts until the command
// can no longer arrive (I6).
func (p path) reserveOut(action byte, own, other takeover.Key, lasting bool) error {
	data := make([]byte, 24)
	big.PutUint64(data, uint64(own))
	big.PutUint64(data[8:], uint64(other))
	cdb := []byte{0x5f, action, registrantsOnly, 8: byte(len(data)), 9: 0}
	if action == register || action == registerAndIgnore {
		cdb[2] = 0
	}
	if lasting {
		data[20] = 1
	}
	return send(p.block, cdb, toDevice, data)
}

// unusedKey and its successor are never registered.
const unusedKey takeover.Key = 0x6b65_6570_0000_0000

// supports tries a kind of preemption on a key that does not exist, which changes nothing. A target that has the
// command reports a conflict. Some targets also do that for any command of a path that does not have the key own.
func (p path) supports(action byte, own takeover.Key) (bool, error) {
	err := p.reserveOut(action, own, unusedKey+1, false)
	switch {
	case errors.Is(err, errUnsupported):
		return false, nil
	case err == nil, errors.Is(err, takeover.ErrConflict), errors.Is(err, errIllegal):
		return true, nil
	}
	return false, fmt.Errorf("test whether the target can preempt: %w", err)
}

// forceAccess is the bit FUA: the command passes the target's cache.
const forceAccess = 0x08

// readFirst and writeFirst use the first block.
func (p path) readFirst(block []byte) error {
	return send(p.generic, []byte{0x88, 13: 1, 15: 0}, toMemory, block)
}

func (p path) writeFirst(block []byte) error {
	err := send(p.block, []byte{0x8a, forceAccess, 13: 1, 15: 0}, toDevice, block)
	if errors.Is(err, errIllegal) { // a target without a cache may refuse the bit
		err = send(p.block, []byte{0x8a, 13: 1, 15: 0}, toDevice, block)
	}
	return err
}
