// Package pki has the cluster's own CA, the node certificates, the join tokens, and the keys that
// nodes share. A certificate has only a node's name. The State says which nodes are members.
//
// Every member has the CA's key, like the sealing key, so that any member can serve a join, even if
// the first node is lost. A signature of the CA therefore proves only that a certificate is of this
// cluster. A member is recognised by its certificate's public key, which is in the State: see Roster.
// A removed member, or an earlier incarnation of one that joined again, can still sign certificates,
// and no member accepts them.
package pki

import (
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Files in <data_dir>/pki. The folder has mode 0700, the files 0600.
const (
	fileCA       = "ca.crt"
	fileCAKey    = "ca.key"
	fileCert     = "node.crt"
	fileKey      = "node.key"
	fileSeal     = "seal.key"
	fileHB       = "hb.key"
	fileIdentity = "incarnation"

	fileVouchers = "vouchers.crt" // missing: the node created its cluster, or joined below level 8
	fileRoster   = "members.json" // missing: some members' keys are unknown
)

// Validity of certificates. An expired one only causes a warning, see ServerConfig.
const (
	nodeValidity = 10 * 365 * 24 * time.Hour
	caValidity   = 30 * 365 * 24 * time.Hour
)

// Errors of this package.
var (
	ErrExists   = errors.New("this node already has an identity")
	ErrMissing  = errors.New("this node has no identity yet: run keepone init or keepone join")
	ErrBadName  = errors.New("not a node name: lower case letters, digits and hyphens, at most 63, as in DNS")
	ErrToken    = errors.New("join token not accepted")
	ErrPeer     = errors.New("peer not accepted")
	ErrSealed   = errors.New("sealed value can't be decrypted with this node's key")
	errNoAnswer = errors.New("the response is incomplete")
)

// Identity is a node's name, certificate and keys. It does not change.
type Identity struct {
	Name        core.NodeName
	Incarnation string // random, created at init or join: a node with an empty disk joins as a new one

	cert  tls.Certificate
	ca    *x509.Certificate
	caKey ed25519.PrivateKey
	pool  *x509.CertPool
	seal  []byte
	hb    *ecdh.PrivateKey

	vouchers [][]byte // DER, see Peer
}

// Init creates a CA and the identity of the first node in dataDir/pki. It returns ErrExists if
// there is one.
func Init(dataDir string, name core.NodeName) (*Identity, error) {
	Conceal()
	if err := CheckName(name); err != nil {
		return nil, fmt.Errorf("init identity: %w", err)
	}
	if err := absent(dataDir); err != nil {
		return nil, fmt.Errorf("init identity: %w", err)
	}
	caPub, caKey, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("init identity: create CA key: %w", err)
	}
	ca, err := makeCA(caPub, caKey)
	if err != nil {
		return nil, fmt.Errorf("init identity: %w", err)
	}
	pub, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("init identity: create node key: %w", err)
	}
	leaf, err := issue(ca, caKey, name, pub, serial())
	if err != nil {
		return nil, fmt.Errorf("init identity: %w", err)
	}
	hb, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("init identity: create heartbeat key: %w", err)
	}
	seal := make([]byte, sealKeySize)
	rand.Read(seal)
	return store(dataDir, material{ca: ca.Raw, caKey: caKey, cert: leaf, key: key, seal: seal, hb: hb, incarnation: rand.Text()})
}

// Load reads the identity in dataDir/pki. It returns ErrMissing if there is none.
func Load(dataDir string) (*Identity, error) {
	Conceal()
	m, err := read(filepath.Join(dataDir, "pki"))
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("load identity: %w: %w", ErrMissing, err)
	}
	if err != nil {
		return nil, fmt.Errorf("load identity: %w", err)
	}
	id, err := m.identity()
	if err != nil {
		return nil, fmt.Errorf("load identity: %w", err)
	}
	return id, nil
}

// Ends returns when the certificates of the node and of the cluster's CA expire.
func (id *Identity) Ends() (node, ca time.Time) { return id.cert.Leaf.NotAfter, id.ca.NotAfter }

// Public returns the node's X25519 public key, for core.Node.PublicKey.
func (id *Identity) Public() []byte { return id.hb.PublicKey().Bytes() }

// CheckName accepts names that are safe as a DNS name, a file name and a Raft ID.
func CheckName(name core.NodeName) error {
	ok := len(name) > 0 && len(name) <= 63 && name[0] != '-' && name[len(name)-1] != '-'
	for _, c := range name {
		ok = ok && (c == '-' || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'))
	}
	if !ok {
		return fmt.Errorf("%q: %w", core.Truncate(string(name), 63), ErrBadName)
	}
	return nil
}

// Conceal excludes this process's memory from core dumps and from access by other users than root.
// Loading or creating an identity does it too. A process that reads a secret in another way must
// call it first. It lasts until an exec.
func Conceal() {
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // never fails with 0
}
