package ipmi

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"
	"time"
)

// Payload types of a login's requests (IPMI 2.0 table 13-16). The type of each response is one higher.
const (
	openSession = 0x10
	rakp1       = 0x12
	rakp3       = 0x14
)

const (
	// operator is the lowest privilege that may order power-off (IPMI 2.0 appendix G). A higher one would exclude
	// users with minimal permissions.
	operator = 0x03
	// nameOnly makes the BMC find the user by name alone (IPMI 2.0 §13.20).
	nameOnly = 0x10

	maxPassword = 20
	// shortPassword is the password length of IPMI 1.5. Some BMCs silently truncate a longer password to it.
	shortPassword = 16
)

// login lets both sides verify each other's password, and secures the session (IPMI 2.0 §13.18 to
// 13.23, and §13.31 for the signatures). The letters are those of the standard: M is this side, C
// the BMC.
func (s *session) login(ctx context.Context, suite suite, user, password string, kg []byte) error {
	sidM, sidC := binary.LittleEndian.AppendUint32(nil, s.ours), binary.LittleEndian.AppendUint32(nil, s.theirs)
	rM := make([]byte, 16)
	_, _ = rand.Read(rM) // never fails
	who := append([]byte{nameOnly | operator, byte(len(user))}, user...)

	hello := append(append([]byte{0, 0, 0, 0}, sidC...), rM...)
	hello = append(append(hello, who[0], 0, 0), who[1:]...)
	answer, err := s.handshake(ctx, rakp1, hello, 40+suite.hash().Size())
	if err != nil {
		return err
	}
	rC, guidC := answer[8:24], answer[24:40]
	key := keyOf(password, func(key []byte) bool {
		return hmac.Equal(answer[40:], suite.mac(key, sidM, sidC, rM, rC, guidC, who))
	})
	if key == nil {
		return fmt.Errorf("%w (the BMC has a different password)", ErrPassword)
	}
	s.system = [16]byte(guidC)

	if kg == nil {
		kg = key
	}
	session := suite.mac(kg, rM, rC, who)
	proof := append(append([]byte{0, 0, 0, 0}, sidC...), suite.mac(key, rC, sidM, who)...)
	answer, err = s.handshake(ctx, rakp3, proof, 8+suite.code)
	if err != nil {
		return err
	}
	if !hmac.Equal(answer[8:], suite.mac(session, rM, sidC, guidC)[:suite.code]) {
		return fmt.Errorf("%w (the password is correct, but the BMC has a different K_g: check kg_key)", ErrPassword)
	}
	if s.seal, err = newSeal(suite, session); err != nil {
		return err
	}
	return s.raise(ctx)
}

// ParseKey reads a K_g of up to 20 bytes: a string, or hexadecimal digits after "0x", as ipmitool takes them.
func ParseKey(text string) ([]byte, error) {
	key, err := []byte(text), error(nil)
	if digits, isHex := strings.CutPrefix(text, "0x"); isHex {
		key, err = hex.DecodeString(digits)
	}
	if err != nil || len(key) == 0 || len(key) > maxPassword {
		return nil, fmt.Errorf("%w: kg_key must be a string of up to 20 bytes, or 0x and up to 40 hexadecimal digits", ErrConfig)
	}
	return append(key, make([]byte, maxPassword-len(key))...), nil
}

// key returns K_g, or nil. A key of zeros means that the BMC has none.
func (c Config) key() ([]byte, error) {
	if c.Key == nil {
		return nil, nil
	}
	text, err := c.Key()
	if err != nil {
		return nil, fmt.Errorf("%w: read kg_key: %w", ErrConfig, err)
	}
	key, err := ParseKey(text)
	if len(bytes.Trim(key, "\x00")) == 0 {
		return nil, err
	}
	return key, nil
}

// keyOf returns the key of a login that the BMC signed with: the whole password, or as much of it as some BMCs
// keep. It returns nil if neither matches.
func keyOf(password string, signs func(key []byte) bool) []byte {
	for _, size := range []int{maxPassword, shortPassword} {
		key := make([]byte, maxPassword)
		copy(key, password[:min(len(password), size)])
		if signs(key) {
			return key
		}
	}
	return nil
}

// propose requests a session with that cipher suite, and with the privilege that a power-off needs. The standard
// also allows requesting the highest privilege, but some boards then sign with that and refuse the login.
func (s *session) propose(ctx context.Context, suite suite) error {
	const authentication, integrity, confidentiality = 12, 20, 28 // where the response has them
	var id [4]byte
	_, _ = rand.Read(id[:])
	s.ours = binary.LittleEndian.Uint32(id[:]) | 1 // zero means none
	ask := binary.LittleEndian.AppendUint32([]byte{0, operator, 0, 0}, s.ours)
	for kind, algorithm := range []byte{suite.login, suite.integrity, aesCBC128} {
		ask = append(ask, byte(kind), 0, 0, 8, algorithm, 0, 0, 0)
	}
	answer, err := s.handshake(ctx, openSession, ask, 36)
	if err != nil {
		return err
	}
	if answer[authentication+4] != suite.login || answer[integrity+4] != suite.integrity || answer[confidentiality+4] != aesCBC128 {
		return fmt.Errorf("%w (it offers other algorithms)", ErrCipher)
	}
	s.theirs = binary.LittleEndian.Uint32(answer[8:])
	return nil
}

// raise gives the session the privilege that a power-off needs, because a session begins with a lower one (IPMI
// 2.0 §22.18).
func (s *session) raise(ctx context.Context) error {
	_, err := s.command(ctx, untilSilent, functionApp, setPrivilege, operator)
	switch code, _ := refused(err); code {
	case 0x80, 0x81, 0x82: // not available to this user; above the limit of user or channel; can't be lowered
		return fmt.Errorf("%w (%w)", ErrPrivilege, code)
	}
	return err
}

// steps are the requests of a login.
var steps = map[byte]int{openSession: stepOpen, rakp1: stepName, rakp3: stepProof}

// handshake sends one message of the login and returns the BMC's response, of so many bytes. A refusal is an
// error. Only the first message is repeated: with each other one the BMC moves on, and a second one of the kind
// spoils the login.
func (s *session) handshake(ctx context.Context, kind byte, message []byte, size int) ([]byte, error) {
	answer, err := s.exchange(ctx, steps[kind], func() []byte {
		if len(s.sent) > 0 && kind != openSession {
			return nil
		}
		message[0] = byte(len(s.sent)) // the message's tag, which the response repeats
		return encodeDatagram(kind, 0, 0, message)
	}, func(b []byte) ([]byte, error) {
		payload, err := decodeDatagram(b, kind+1, 0)
		switch {
		case err != nil:
			return nil, err
		case len(payload) < 2:
			return nil, errShape
		case payload[1] == 0 && len(payload) < size: // a refusal may be shorter: some BMCs send only the status
			return nil, errShape
		case payload[1] == 0 && binary.LittleEndian.Uint32(payload[4:]) != s.ours:
			return nil, errForeign
		}
		if int(payload[0]) < len(s.sent) {
			s.answered = int(payload[0])
		}
		return payload, nil
	})
	if err != nil {
		if kind != openSession && len(s.sent) > 0 {
			s.pace.missed = max(s.pace.missed, time.Since(s.sent[0]))
		}
		return nil, err
	}
	if code := status(answer[1]); code != 0 {
		return nil, fmt.Errorf("%w (%w)", code.cause(), code)
	}
	return answer[:size], nil
}
