package store

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
)

// This file encrypts the state of a TPM with AES-GCM. That state contains the guest's keys, and the volume has snapshots and backups.

// KeySize is the length of Store.Key in bytes.
const KeySize = 32

var errNoKey = errors.New("the cluster has no key for the copy yet")

// keyID identifies the key, which is another one after a restore into a new cluster.
func (s Store) keyID() string {
	sum := sha256.Sum256(s.Key)
	return fmt.Sprintf("%x", sum[:4])
}

func newCipher(key []byte) (cipher.AEAD, error) {
	if len(key) != KeySize {
		return nil, errNoKey
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// sealer encrypts what it has got when it is closed.
type sealer struct {
	bytes.Buffer
	key []byte
	out io.Writer
}

func (s *sealer) Close() error {
	aead, err := newCipher(s.key)
	if err != nil {
		return err
	}
	_, err = s.out.Write(aead.Seal(nil, nil, s.Bytes(), nil))
	return err
}

func unseal(key []byte, in io.Reader) (io.Reader, error) {
	aead, err := newCipher(key)
	if err != nil {
		return nil, err
	}
	sealed, err := io.ReadAll(in)
	if err != nil {
		return nil, err
	}
	plain, err := aead.Open(nil, nil, sealed, nil)
	if err != nil {
		return nil, fmt.Errorf("decrypt the copy: %w", err)
	}
	return bytes.NewReader(plain), nil
}
