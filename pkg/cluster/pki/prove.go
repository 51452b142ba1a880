package pki

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
)

// KeyProof proves that a member's certificate has this key. It is made with the member's heartbeat
// key, whose public half is in the State since the member joined. The owner of another certificate
// for the same name can't make it.
type KeyProof struct {
	Key []byte // public
	MAC []byte
}

// ProveKey returns the proof for the member with the public heartbeat key to.
func (id *Identity) ProveKey(to []byte) (KeyProof, error) {
	pair, err := id.PairKey(to)
	if err != nil {
		return KeyProof{}, fmt.Errorf("prove key: %w", err)
	}
	return KeyProof{Key: id.Key(), MAC: keyMAC(pair, id.Name, id.Key())}, nil
}

// CheckKey returns an error unless the named member, whose public heartbeat key is from, made the
// proof for this node.
func (id *Identity) CheckKey(name core.NodeName, from []byte, p KeyProof) error {
	pair, err := id.PairKey(from)
	if err != nil {
		return fmt.Errorf("check key of %s: %w", name, err)
	}
	if !hmac.Equal(p.MAC, keyMAC(pair, name, p.Key)) {
		return fmt.Errorf("check key of %s: its heartbeat key does not confirm it: %w", name, ErrPeer)
	}
	return nil
}

// keyMAC includes the node's name, so that a proof can't be sent back to its maker.
func keyMAC(pair []byte, name core.NodeName, key []byte) []byte {
	mac := hmac.New(sha256.New, pair)
	fmt.Fprintf(mac, "keepone certificate key\x00%s\x00%s", name, key)
	return mac.Sum(nil)
}

// ProveCluster proves to a new node that this end of the connection knows the hash of its token, as
// only members do. A former member has the CA's key and could pose as a member, but does not know
// newer tokens. The proof is bound to the connection, so that it can't be relayed from a member.
func ProveCluster(cs tls.ConnectionState, tokenHash string) ([]byte, error) {
	secret, err := cs.ExportKeyingMaterial("EXPORTER-keepone-join", nil, 32)
	if err != nil {
		return nil, fmt.Errorf("prove cluster: %w", err)
	}
	mac := hmac.New(sha256.New, []byte(tokenHash))
	mac.Write(secret)
	return mac.Sum(nil), nil
}

// CheckCluster returns an error unless the other end proved that it knows the hash of the new
// node's token.
func (n *Newcomer) CheckCluster(cs tls.ConnectionState, proof []byte) error {
	want, err := ProveCluster(cs, n.token.Hash())
	if err != nil {
		return err
	}
	if !hmac.Equal(want, proof) {
		return fmt.Errorf("it does not know the token: %w", ErrPeer)
	}
	return nil
}
