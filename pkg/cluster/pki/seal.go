package pki

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	sealKeySize      = 32 // AES-256
	heartbeatKeySize = 32 // X25519
	sealPrefix       = "sealed:"
)

// Seal encrypts a secret that is replicated or stored, so that only members can read it:
// AES-256-GCM with the key that every member has, and a random nonce in front.
func (id *Identity) Seal(plain string) (string, error) {
	aead, err := id.aead()
	if err != nil {
		return "", fmt.Errorf("seal secret: %w", err)
	}
	nonce := make([]byte, aead.NonceSize())
	rand.Read(nonce)
	return sealPrefix + base64.StdEncoding.EncodeToString(aead.Seal(nonce, nonce, []byte(plain), nil)), nil
}

// Unseal decrypts the result of Seal on any member. The error never contains the secret.
func (id *Identity) Unseal(sealed string) (string, error) {
	text, ok := strings.CutPrefix(sealed, sealPrefix)
	if !ok {
		return "", fmt.Errorf("unseal secret: does not begin with %q: %w", sealPrefix, ErrSealed)
	}
	aead, err := id.aead()
	if err != nil {
		return "", fmt.Errorf("unseal secret: %w", err)
	}
	raw, err := base64.StdEncoding.Strict().DecodeString(text)
	if err != nil || len(raw) < aead.NonceSize() {
		return "", fmt.Errorf("unseal secret: not base64, or too short: %w", ErrSealed)
	}
	plain, err := aead.Open(nil, raw[:aead.NonceSize()], raw[aead.NonceSize():], nil)
	if err != nil {
		return "", fmt.Errorf("unseal secret: %w", ErrSealed)
	}
	return string(plain), nil
}

func (id *Identity) aead() (cipher.AEAD, error) {
	block, err := aes.NewCipher(id.seal)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// PairKey returns the key that only this node and one other share, for the MAC of their heartbeats.
// Both get the same. With its own public key a node gets the key for its guard and daemon.
// peerPublic may be all public keys of a member in the State: see core.PublicKeys.
func (id *Identity) PairKey(peerPublic []byte) ([]byte, error) {
	peerPublic = peerPublic[:min(len(peerPublic), heartbeatKeySize)]
	peer, err := ecdh.X25519().NewPublicKey(peerPublic)
	if err != nil {
		return nil, fmt.Errorf("derive pair key: %w", err)
	}
	shared, err := id.hb.ECDH(peer)
	if err != nil {
		return nil, fmt.Errorf("derive pair key: %w", err)
	}
	first, second := id.Public(), peerPublic
	if bytes.Compare(first, second) > 0 {
		first, second = second, first
	}
	salt := append(append([]byte{}, first...), second...)
	key, err := hkdf.Key(sha256.New, shared, salt, "keepone heartbeat 1", 32)
	if err != nil {
		return nil, fmt.Errorf("derive pair key: %w", err)
	}
	return key, nil
}

// HostKey returns the key for the MAC of the heartbeats of a host that runs only keepone-guard. Every
// member derives the same one. With it a host can speak only for itself, and can't read sealed secrets.
// It is the key of generation 0, see HostKeyOf.
func (id *Identity) HostKey(host core.NodeName) ([]byte, error) { return id.HostKeyOf(host, 0) }

// HostKeyOf is HostKey after the key was revoked that many times, see core.State.HostKeyGeneration.
func (id *Identity) HostKeyOf(host core.NodeName, generation uint64) ([]byte, error) {
	purpose := "keepone host heartbeat 1"
	if generation > 0 {
		purpose = fmt.Sprintf("%s generation %d", purpose, generation)
	}
	key, err := hkdf.Key(sha256.New, id.seal, []byte(host), purpose, 32)
	if err != nil {
		return nil, fmt.Errorf("derive the key of host %s: %w", host, err)
	}
	return key, nil
}
