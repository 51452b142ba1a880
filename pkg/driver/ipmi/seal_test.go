package ipmi

import (
	"bytes"
	"crypto/cipher"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/bougou/go-ipmi/pkg/crypto"
	"github.com/bougou/go-ipmi/pkg/types"
)

// Every suite signs and encrypts like an independent implementation, in both directions.
func TestSeal(t *testing.T) {
	session := bytes.Repeat([]byte{7}, 20)
	for id, suite := range suites {
		login, integrity, crypt, ok := types.GetCipherSuiteAlgorithms(types.CipherSuiteID(id))
		if !ok || byte(login) != suite.login || byte(integrity) != suite.integrity || crypt != types.CryptAlg_AES_CBC_128 {
			t.Fatalf("%d has other algorithms", id)
		}
		k1, err1 := crypto.DeriveK1(login, session)
		k2, err2 := crypto.DeriveK2(login, session)
		s, err3 := newSeal(suite, session)
		if err := errors.Join(err1, err2, err3); err != nil {
			t.Fatal(err)
		}
		for size := range 40 {
			message := bytes.Repeat([]byte{byte(size)}, size)
			sealed := s.close(5, 6, message)
			if got, err := s.open(sealed, 5); err != nil || !bytes.Equal(got, message) {
				t.Fatalf("%d: %d bytes: % x, %v", id, size, got, err)
			}
			code := len(sealed) - suite.code
			theirs, err := crypto.SessionIntegrityAuthCode(integrity, sealed[4:code], k1, "")
			if err != nil || !bytes.Equal(theirs, sealed[code:]) {
				t.Errorf("%d: another AuthCode (%v)", id, err)
			}
			if plain, err := crypto.DecryptAESPayload(sealed[headSize:code-4], k2); err != nil || !bytes.Equal(plain, message) {
				t.Errorf("%d: % x, %v", id, plain, err)
			}
		}
	}
}

// There are BMCs that pad by a whole block where nothing is to be filled up.
func TestPaddedByABlock(t *testing.T) {
	s, err := newSeal(suites[3], nil)
	if err != nil {
		t.Fatal(err)
	}
	message := bytes.Repeat([]byte{9}, 15)
	plain := append(bytes.Clone(message), 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 16)
	vector := make([]byte, 16)
	cipher.NewCBCEncrypter(s.block, vector).CryptBlocks(plain, plain)
	b := append(encodeDatagram(sealedMessage, 5, 6, append(vector, plain...)), 0xFF, 0xFF, 2, 7)
	got, err := s.open(append(b, s.authCode(b)...), 5)
	if err != nil || !bytes.Equal(got, message) {
		t.Fatalf("% x, %v", got, err)
	}
}

// heard is a socket on which those datagrams wait, and nothing more comes.
type heard struct {
	net.Conn
	datagrams [][]byte
}

func (h *heard) Read(b []byte) (int, error) {
	if len(h.datagrams) == 0 {
		return 0, io.EOF
	}
	n := copy(b, h.datagrams[0])
	h.datagrams = h.datagrams[1:]
	return n, nil
}

func (*heard) Write(b []byte) (int, error)   { return len(b), nil }
func (*heard) SetDeadline(_ time.Time) error { return nil }

// FuzzAnswers has a BMC send any answer: to each request of a login, and in a session, with and
// without the key.
func FuzzAnswers(f *testing.F) {
	const ours = 0x01020304
	s, err := newSeal(suites[3], []byte("key"))
	if err != nil {
		f.Fatal(err)
	}
	status := append([]byte{0x81, 0x04, 0, 0x20, 4, 1, 0}, 0x20, 0, 0, 0)
	for way, datagram := range [][]byte{
		encodeDatagram(openSession+1, 0, 0, append([]byte{0, 0, 0, 0, 4, 3, 2, 1}, make([]byte, 28)...)),
		encodeDatagram(rakp1+1, 0, 0, append([]byte{0, 0, 0, 0, 4, 3, 2, 1}, make([]byte, 52)...)),
		s.close(ours, 1, status),
		status,
	} {
		f.Add(byte(way), datagram)
	}
	f.Fuzz(func(t *testing.T, way byte, data []byte) {
		socket := &heard{datagrams: [][]byte{data}}
		session := &session{conn: socket, pace: newPace(time.Millisecond, time.Millisecond), ours: ours, theirs: 1, seal: s}
		switch way % 4 {
		case 0:
			_, _ = session.handshake(t.Context(), openSession, make([]byte, 8), 36)
		case 1:
			_, _ = session.handshake(t.Context(), rakp1, make([]byte, 8), 60)
		case 2:
			session.seal.sign = []byte("another key")
			if state, err := session.power(t.Context()); err == nil {
				t.Fatalf("%s without the key", state)
			}
		case 3:
			socket.datagrams = [][]byte{s.close(ours, 1, data), s.close(ours, 2, data)}
			state, err := session.power(t.Context())
			if (err == nil) != (state != Unknown) {
				t.Fatal(state, err)
			}
			_, _ = session.identity(t.Context())
		}
	})
}
