package ipmi

import (
	"encoding/binary"
	"errors"
)

// The reasons for ignoring a datagram, which may be late, misdirected or forged.
var (
	errShape   = errors.New("the packet is not a BMC response")
	errForeign = errors.New("the packet belongs to another request or session")
	errForged  = errors.New("the response was not signed by this BMC: another host may be responding")
)

const (
	formatRMCPPlus = 0x06
	sealedMessage  = 0xC0 // an IPMI message that is encrypted and authenticated
	headSize       = 16   // RMCP's header and the session's (IPMI 2.0 table 13-8)
)

// encodeDatagram adds the headers of a datagram to a payload. Outside a session both numbers are zero.
func encodeDatagram(kind byte, session, sequence uint32, payload []byte) []byte {
	b := make([]byte, 0, headSize+len(payload))
	b = append(b, 0x06, 0, 0xFF, 0x07, formatRMCPPlus, kind)
	b = binary.LittleEndian.AppendUint32(b, session)
	b = binary.LittleEndian.AppendUint32(b, sequence)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(payload)))
	return append(b, payload...)
}

// decodeDatagram returns the payload of a datagram of that kind and session.
func decodeDatagram(datagram []byte, kind byte, session uint32) ([]byte, error) {
	if len(datagram) < headSize || datagram[4] != formatRMCPPlus {
		return nil, errShape
	}
	if datagram[5] != kind || binary.LittleEndian.Uint32(datagram[6:]) != session {
		return nil, errForeign
	}
	payload := datagram[headSize:]
	size := int(binary.LittleEndian.Uint16(datagram[14:]))
	if size > len(payload) {
		return nil, errShape
	}
	return payload[:size], nil
}

// request is a command to a BMC as it goes over the LAN (IPMI 2.0 table 13-8 and §13.8).
func request(function, command, number byte, data []byte) []byte {
	const bmc, console = 0x20, 0x81
	b := []byte{bmc, function << 2, 0, console, number << 2, command}
	b[2] = checksum(b[:2])
	b = append(b, data...)
	return append(b, checksum(b[3:]))
}

func checksum(b []byte) byte {
	var sum byte
	for _, x := range b {
		sum -= x
	}
	return sum
}

// response returns the completion code and data of a response, and the number of its request. It ignores the
// checksums: the AuthCode covers everything, and some BMCs send wrong ones.
func response(message []byte, function, command, first, last byte) (number byte, answer []byte, err error) {
	const least = 8 // with its completion code and last checksum
	if len(message) < least {
		return first, nil, errShape
	}
	number = message[4] >> 2
	// I3: a late response to an earlier request must not count as the current power state.
	isPending := number >= first && number <= last
	isSameCommand := message[1]>>2 == function+1 && message[5] == command
	if !isPending || !isSameCommand {
		return first, nil, errForeign
	}
	return number, message[6 : len(message)-1], nil
}
