package pki

import (
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

const tokenPrefix = "keepone1"

// Token admits one new node, once. It lets the new node verify the cluster, and proves to the
// cluster that an operator sent the node.
type Token struct {
	ID          string // identifies the token in the State
	Secret      string // the State has only its hash
	Fingerprint string // of the CA
}

// proven at the end of a secret tells a new node of version 0.5.0 that the cluster must prove itself before it gets the
// secret. This version always requires that, see ProveCluster.
const proven = "1"

// NewToken returns a random token. Its ID and Hash must be committed, with an expiry in cluster
// time, and String is shown once.
func (id *Identity) NewToken() Token {
	return Token{ID: rand.Text()[:10], Secret: rand.Text() + proven, Fingerprint: fingerprint(id.ca)}
}

// ParseToken reads the result of String.
func ParseToken(text string) (Token, error) {
	parts := strings.Split(strings.TrimSpace(text), ".")
	if !isToken(parts) {
		return Token{}, fmt.Errorf("read token: not created by keepone, or not copied completely: %w", ErrToken)
	}
	return Token{ID: parts[1], Secret: parts[2], Fingerprint: parts[3]}, nil
}

// isToken reports whether parts are the prefix, ID, secret and fingerprint of a token, each with a valid length.
func isToken(parts []string) bool {
	if len(parts) != 4 || parts[0] != tokenPrefix {
		return false
	}
	return len(parts[1]) == 10 && len(parts[2]) >= 26 && len(parts[3]) == 32
}

func (t Token) String() string {
	return strings.Join([]string{tokenPrefix, t.ID, t.Secret, t.Fingerprint}, ".")
}

// Hash returns the secret's hash for the State.
func (t Token) Hash() string { return HashSecret(t.ID, t.Secret) }

// HashSecret is Hash for the secret in a request. A plain hash is enough for 130 random bits.
func HashSecret(id, secret string) string {
	sum := sha256.Sum256([]byte("keepone join token\x00" + id + "\x00" + secret))
	return base64.RawStdEncoding.EncodeToString(sum[:])
}

// HashEqual compares in constant time.
func HashEqual(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// JoinRequest is the request of a new node.
type JoinRequest struct {
	Name        core.NodeName
	Incarnation string
	CSR         []byte // DER; proves that the new node has the key
	PublicKey   []byte // X25519
	TokenID     string
	Secret      string
	Level       int // highest level that the new node knows: core.Level

	Links []netip.Addr      `json:",omitempty"` // the new node's links; they must match the document
	Key   ed25519.PublicKey `json:"-"`          // of the CSR, set by Admit

	// For an invited node:
	Node      *core.NodeSpec `json:",omitempty"` // its section, if the cluster document does not have it
	Machine   string         `json:",omitempty"` // system UUID of its firmware
	WantsCeph bool           `json:",omitempty"` // the response has the files of the Ceph client
}

// Welcome is what the cluster sends to a node that has become a member.
type Welcome struct {
	Roster *Roster    `json:",omitempty"` // nil: the State lacks some members' keys
	Ceph   *CephFiles `json:",omitempty"` // nil: not wanted
}

// JoinAnswer makes a new node a member. It is sent over TLS, once, to the owner of the token.
type JoinAnswer struct {
	CA, Certificate []byte // DER
	CAKey, SealKey  []byte
	Members         json.RawMessage // Welcome
	Vouchers        [][]byte        `json:",omitempty"` // DER, see Peer
}

// Redeem commits the use of the token and the new member in one step, so that a token can't be used
// twice, with any members. It refuses an unknown, used or expired token and the name of an online
// node.
type Redeem func(ctx context.Context, req JoinRequest, secretHash string) (Welcome, error)

// Admit serves a join: it checks the request, redeems the token, and then issues the certificate.
func (id *Identity) Admit(ctx context.Context, req JoinRequest, redeem Redeem) (JoinAnswer, error) {
	if err := CheckName(req.Name); err != nil {
		return JoinAnswer{}, fmt.Errorf("admit node: %w", err)
	}
	if req.Incarnation == "" || len(req.Incarnation) > 64 || strings.ContainsAny(req.Incarnation, "/ \n") {
		return JoinAnswer{}, fmt.Errorf("admit node %q: bad incarnation: %w", req.Name, ErrPeer)
	}
	if len(req.TokenID) > 64 {
		return JoinAnswer{}, fmt.Errorf("admit node %q: bad token: %w", req.Name, ErrPeer)
	}
	if _, err := ecdh.X25519().NewPublicKey(req.PublicKey); err != nil {
		return JoinAnswer{}, fmt.Errorf("admit node %q: %w", req.Name, err)
	}
	csr, err := x509.ParseCertificateRequest(req.CSR)
	if err != nil {
		return JoinAnswer{}, fmt.Errorf("admit node %q: %w", req.Name, err)
	}
	if err := csr.CheckSignature(); err != nil {
		return JoinAnswer{}, fmt.Errorf("admit node %q: %w", req.Name, err)
	}
	pub, ok := csr.PublicKey.(ed25519.PublicKey)
	if !ok {
		return JoinAnswer{}, fmt.Errorf("admit node %q: its key is not an Ed25519 key: %w", req.Name, ErrPeer)
	}
	req.Key = pub
	welcome, err := redeem(ctx, req, HashSecret(req.TokenID, req.Secret))
	if err != nil {
		return JoinAnswer{}, fmt.Errorf("admit node %q: %w", req.Name, err)
	}
	text, err := json.Marshal(welcome)
	if err != nil {
		return JoinAnswer{}, fmt.Errorf("admit node %q: %w", req.Name, err)
	}
	leaf, err := issue(id.ca, id.caKey, req.Name, pub, serial())
	if err != nil {
		return JoinAnswer{}, fmt.Errorf("admit node: %w", err)
	}
	answer := JoinAnswer{CA: id.ca.Raw, Certificate: leaf, CAKey: id.caKey.Seed(), SealKey: id.seal, Members: text}
	if welcome.Roster != nil { // otherwise the State may lack the new node's key
		if answer.Vouchers, err = id.vouch(req.Name, pub, welcome.Roster.Seen); err != nil {
			return JoinAnswer{}, fmt.Errorf("admit node: %w", err)
		}
	}
	return answer, nil
}

// Newcomer is a node with keys that is not a member yet. Finish is the first to write to disk.
type Newcomer struct {
	Request JoinRequest
	Links   func([]netip.Addr) error // called with this node's links in the document, before the token is used; may be nil

	token Token
	key   ed25519.PrivateKey
	hb    *ecdh.PrivateKey
}

// NewNewcomer creates the keys of a new node. It returns ErrExists if there is an identity.
func NewNewcomer(dataDir string, name core.NodeName, token Token) (*Newcomer, error) {
	Conceal()
	if err := CheckName(name); err != nil {
		return nil, fmt.Errorf("prepare join: %w", err)
	}
	if err := absent(dataDir); err != nil {
		return nil, fmt.Errorf("prepare join: %w", err)
	}
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("prepare join: %w", err)
	}
	hb, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("prepare join: %w", err)
	}
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{string(name)}}, key)
	if err != nil {
		return nil, fmt.Errorf("prepare join: %w", err)
	}
	return &Newcomer{
		Request: JoinRequest{
			Name: name, Incarnation: rand.Text(), CSR: csr, PublicKey: hb.PublicKey().Bytes(),
			TokenID: token.ID, Secret: token.Secret, Level: core.Level,
		},
		token: token, key: key, hb: hb,
	}, nil
}

// ClientConfig is for the connection on which the new node joins. It accepts any member of the
// cluster whose CA the token names, and no other server, so that no other server gets the secret.
func (n *Newcomer) ClientConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{ProtoJoin}, ServerName: "keepone",
		InsecureSkipVerify: true, // VerifyConnection checks the CA's fingerprint and the chain
		VerifyConnection: func(cs tls.ConnectionState) error {
			if len(cs.PeerCertificates) != 2 {
				return fmt.Errorf("expected two certificates: %w", ErrPeer)
			}
			leaf, ca := cs.PeerCertificates[0], cs.PeerCertificates[1]
			if !HashEqual(fingerprint(ca), n.token.Fingerprint) {
				return fmt.Errorf("it belongs to another cluster than the token: %w", ErrPeer)
			}
			pool := x509.NewCertPool()
			pool.AddCert(ca)
			return verify(pool, ca, leaf, x509.ExtKeyUsageServerAuth)
		},
	}
}

// Finish checks the response and writes the identity to dataDir/pki.
func (n *Newcomer) Finish(dataDir string, a JoinAnswer) (*Identity, error) {
	if len(a.CAKey) != ed25519.SeedSize || len(a.SealKey) != sealKeySize {
		return nil, fmt.Errorf("finish join: %w", errNoAnswer)
	}
	ca, err := x509.ParseCertificate(a.CA)
	if err != nil {
		return nil, fmt.Errorf("finish join: %w", err)
	}
	if !HashEqual(fingerprint(ca), n.token.Fingerprint) {
		return nil, fmt.Errorf("finish join: the CA is not the token's: %w", ErrPeer)
	}
	welcome, err := a.Welcome()
	if err != nil {
		return nil, err
	}
	m := material{
		ca: a.CA, caKey: ed25519.NewKeyFromSeed(a.CAKey), cert: a.Certificate, key: n.key,
		seal: a.SealKey, hb: n.hb, incarnation: n.Request.Incarnation, vouchers: a.Vouchers, roster: welcome.Roster,
	}
	id, err := m.identity()
	if err != nil {
		return nil, fmt.Errorf("finish join: %w", err)
	}
	if id.Name != n.Request.Name {
		return nil, fmt.Errorf("finish join: certificate is for %q: %w", id.Name, ErrPeer)
	}
	return store(dataDir, m)
}
