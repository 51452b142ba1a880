package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"os"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Peer is the other end of a connection, as its certificates describe it.
type Peer struct {
	Name core.NodeName
	Key  []byte // the public key of its certificate

	vouchers []*x509.Certificate // first its own, then that of the member that signed it, and so on
}

// Roster has the public keys of the members' certificates. Former members still have the CA's key
// and could make a certificate for any name. So a certificate is accepted only with the key in the
// roster.
type Roster struct {
	Members map[core.NodeName][]byte `json:"members"` // nil: unknown, because the member joined below level 8
	Seen    uint64                   `json:"seen"`    // newest event of the State that the roster is from
}

// Errors of Roster.Accepts.
var (
	errNoMember = errors.New("it is not a member of this cluster")
	errOtherKey = errors.New("its certificate is not that of the member: the node has joined again since, or another one uses its name")
)

// Whole reports whether the roster contains the key of every member. Only then can it reject an unknown peer.
func (r Roster) Whole() bool {
	for _, key := range r.Members {
		if len(key) == 0 {
			return false
		}
	}
	return len(r.Members) > 0
}

// Accepts returns an error unless p is a member. A node that was away does not know who joined
// meanwhile. It accepts a peer with a voucher from a member.
func (r Roster) Accepts(p Peer) error {
	key, known := r.Members[p.Name]
	switch {
	case len(key) > 0 && bytes.Equal(key, p.Key):
		return nil
	case r.vouched(p):
		return nil
	case known:
		return errOtherKey
	}
	return errNoMember
}

// vouched reports whether a chain of vouchers leads from p to a member in the roster. The member that admitted p was a
// member at that time. Either this node knows it, or it joined while this node was away and has a voucher too.
func (r Roster) vouched(p Peer) bool {
	name, key := p.Name, p.Key
	for i, voucher := range p.vouchers {
		of, err := nameOf(voucher)
		if err != nil || of != name || !bytes.Equal(keyOf(voucher), key) {
			return false
		}
		// The roster would have the key of a member that joined this early, so the member was removed or replaced since.
		predatesRoster := voucher.SerialNumber.Cmp(new(big.Int).SetUint64(r.Seen)) <= 0
		if predatesRoster {
			return false
		}
		by := core.NodeName(voucher.Issuer.CommonName)
		if signed(voucher, r.Members[by]) {
			return true
		}
		if i+1 == len(p.vouchers) {
			return false
		}
		name, key = by, keyOf(p.vouchers[i+1])
		if !signed(voucher, key) {
			return false
		}
	}
	return false
}

// keyOf returns a certificate's public key, nil if it has another type than ours.
func keyOf(c *x509.Certificate) []byte {
	key, _ := c.PublicKey.(ed25519.PublicKey)
	return key
}

func signed(c *x509.Certificate, by []byte) bool {
	if len(by) != ed25519.PublicKeySize || c.SignatureAlgorithm != x509.PureEd25519 {
		return false
	}
	return ed25519.Verify(by, c.RawTBSCertificate, c.Signature)
}

// maxVouchers limits a member's vouchers: one for each member in the chain that admitted it.
const maxVouchers = 32

// vouch signs the new node's name and key with this member's key, and adds this member's own
// vouchers. joined is an event at which the new node is a member.
func (id *Identity) vouch(name core.NodeName, key ed25519.PublicKey, joined uint64) ([][]byte, error) {
	own, ok := id.cert.PrivateKey.(ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("vouch for %q: no key: %w", name, ErrPeer)
	}
	voucher, err := issue(id.cert.Leaf, own, name, key, new(big.Int).SetUint64(joined))
	if err != nil {
		return nil, fmt.Errorf("vouch for %q: %w", name, err)
	}
	all := append([][]byte{voucher}, id.vouchers...)
	return all[:min(len(all), maxVouchers)], nil
}

// Key returns the public key of this node's certificate.
func (id *Identity) Key() []byte { return keyOf(id.cert.Leaf) }

// LoadRoster reads the roster in dataDir. It is empty if there is no file.
func LoadRoster(dataDir string) (Roster, error) {
	var r Roster
	path := filepath.Join(dataDir, "pki", fileRoster)
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return r, fmt.Errorf("load members' keys: %w", err)
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return r, fmt.Errorf("load members' keys: %s: %w; remove it, keeponed writes it again once it reaches the other nodes", path, err)
	}
	return r, nil
}

// SaveRoster saves the roster for the next start, when State is unknown until a leader responds.
// After a crash the file is the old or the new one.
func SaveRoster(dataDir string, r Roster) error {
	text, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("save members' keys: %w", err)
	}
	dir := filepath.Join(dataDir, "pki")
	if err := atomicfile.Write(filepath.Join(dir, fileRoster), text, 0o600); err != nil {
		return fmt.Errorf("save members' keys: %w", err)
	}
	return nil
}
