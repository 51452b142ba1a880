package cephconf

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
)

// This file reads the type of a key, and checks whether the kernel's Ceph client supports that type.

// KeyType is the cipher for which a key was generated, in Ceph's numbering.
type KeyType uint16

// The types that keepone knows.
const (
	AES     KeyType = 1
	AES256K KeyType = 2 // the default of new clusters from Ceph 19.2.6 and 20.2.4 on
)

// headerSize is the size of what precedes the secret in an encoded key: the type (2 bytes), the time of its
// creation (8) and the length of the secret (2), all little-endian.
const headerSize = 12

// ErrDamagedKey is returned for a string that is not a key in Ceph's encoding.
var ErrDamagedKey = errors.New("the key is damaged or incomplete")

// String returns the name that Ceph's option --key-type takes, or the number of an unknown type.
func (t KeyType) String() string {
	switch t {
	case AES:
		return "aes"
	case AES256K:
		return "aes256k"
	}
	return fmt.Sprintf("%d", uint16(t))
}

// Known reports whether keepone knows the type.
func (t KeyType) Known() bool { return t.secretSize() > 0 }

// secretSize returns the length of the secrets that Ceph generates, or 0 for an unknown type.
func (t KeyType) secretSize() int {
	switch t {
	case AES:
		return 16
	case AES256K:
		return 32
	}
	return 0
}

// TypeOfKey returns the type of a key in base64, as `ceph auth get-key` prints it. The type may be unknown.
func TypeOfKey(key string) (KeyType, error) {
	data, err := base64.StdEncoding.DecodeString(strings.TrimSpace(key))
	if err != nil || len(data) <= headerSize {
		return 0, ErrDamagedKey
	}
	t := KeyType(binary.LittleEndian.Uint16(data))
	size := int(binary.LittleEndian.Uint16(data[headerSize-2:]))
	if size != len(data)-headerSize || size < t.secretSize() {
		return 0, ErrDamagedKey
	}
	return t, nil
}

// TypeInKeyring returns the type of a user's key in a keyring file. user is without "client.".
func TypeInKeyring(path, user string) (KeyType, error) {
	key, err := Key(path, user)
	if err != nil {
		return 0, err
	}
	t, err := TypeOfKey(key)
	if err != nil {
		return 0, fmt.Errorf("read the key of client.%s in %s: %w", user, path, err)
	}
	return t, nil
}

// SampleKey returns a key of a known type in base64. Its secret consists of zeros, so it may appear in logs. It is
// for testing whether a client supports the type.
func SampleKey(t KeyType) string { return base64.StdEncoding.EncodeToString(sample(t)) }

func sample(t KeyType) []byte {
	data := make([]byte, headerSize+t.secretSize())
	binary.LittleEndian.PutUint16(data, uint16(t))
	binary.LittleEndian.PutUint16(data[headerSize-2:], uint16(t.secretSize())) //nolint:gosec // at most 32
	return data
}
