package ipmi

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/md5"
	"crypto/rand"
	"crypto/sha1"
	"crypto/sha256"
	"hash"
)

// suite is a cipher suite with authentication and encryption. Without both, any host on the network could
// impersonate the BMC (I3). All suites encrypt with AES-CBC-128.
type suite struct {
	login, integrity byte // algorithm numbers (IPMI 2.0 tables 13-17 and 13-18)
	hash             func() hash.Hash
	code             int // bytes of an AuthCode, and of the login's last response
}

const aesCBC128 = 1 // IPMI 2.0 table 13-19

// suites maps the IDs of IPMI 2.0 table 22-20 to cipher suites. Suite 12 is omitted because it signs with the bare
// password and accepts replayed messages (§13.28.4).
var suites = map[int]suite{
	3:  {login: 1, integrity: 1, hash: sha1.New, code: 12},
	8:  {login: 2, integrity: 2, hash: md5.New, code: 16},
	17: {login: 3, integrity: 4, hash: sha256.New, code: 16},
}

func (s suite) mac(key []byte, parts ...[]byte) []byte {
	m := hmac.New(s.hash, key)
	for _, part := range parts {
		_, _ = m.Write(part)
	}
	return m.Sum(nil)
}

// seal encrypts and authenticates the messages of one session. No part of a message is trusted before open has
// verified it.
type seal struct {
	suite
	sign  []byte
	block cipher.Block
}

// newSeal derives the keys of a session (IPMI 2.0 §13.32).
func newSeal(s suite, session []byte) (seal, error) {
	block, err := aes.NewCipher(s.mac(session, bytes.Repeat([]byte{2}, 20))[:16])
	return seal{suite: s, sign: s.mac(session, bytes.Repeat([]byte{1}, 20)), block: block}, err
}

// close encrypts and signs a message (IPMI 2.0 §13.28.4 and §13.29).
func (s seal) close(session, sequence uint32, message []byte) []byte {
	plain := bytes.Clone(message)
	pad := aes.BlockSize - 1 - len(message)%aes.BlockSize
	for i := range pad {
		plain = append(plain, byte(i+1))
	}
	plain = append(plain, byte(pad))
	payload := make([]byte, aes.BlockSize+len(plain))
	_, _ = rand.Read(payload[:aes.BlockSize]) // never fails
	cipher.NewCBCEncrypter(s.block, payload[:aes.BlockSize]).CryptBlocks(payload[aes.BlockSize:], plain)
	b := encodeDatagram(sealedMessage, session, sequence, payload)
	b = append(b, 0xFF, 0xFF, 2, 0x07) // fills up to a multiple of four: the payload is one, and the session's header
	return append(b, s.authCode(b)...)
}

// open returns the message of a datagram that the BMC secured for this session. I3: a host that forges the BMC's
// address or changes its responses must not be able to report off.
func (s seal) open(datagram []byte, session uint32) ([]byte, error) {
	payload, err := decodeDatagram(datagram, sealedMessage, session)
	if err != nil {
		return nil, err
	}
	signed := len(datagram) - s.code
	if signed < headSize+len(payload) || !hmac.Equal(s.authCode(datagram[:signed]), datagram[signed:]) {
		return nil, errForged
	}
	if len(payload) < 2*aes.BlockSize || len(payload)%aes.BlockSize != 0 {
		return nil, errShape
	}
	plain := make([]byte, len(payload)-aes.BlockSize)
	cipher.NewCBCDecrypter(s.block, payload[:aes.BlockSize]).CryptBlocks(plain, payload[aes.BlockSize:])
	// Some BMCs add sixteen bytes of padding where none are needed, so that much is accepted.
	end := len(plain) - 1 - int(plain[len(plain)-1])
	if end < 0 {
		return nil, errShape
	}
	return plain[:end], nil
}

// authCode signs a datagram from its session header on.
func (s seal) authCode(b []byte) []byte { return s.mac(s.sign, b[4:])[:s.code] }
