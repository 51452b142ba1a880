package pki

import (
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
)

// material has the files of an identity.
type material struct {
	ca, cert    []byte // DER
	caKey, key  ed25519.PrivateKey
	seal        []byte
	hb          *ecdh.PrivateKey
	incarnation string
	vouchers    [][]byte // DER
	roster      *Roster  // of a new node, sent by the cluster; nil: it was not
}

// store writes m to dataDir/pki. The folder gets its name when every file in it is on disk, so that
// after a power cut the identity is complete or missing.
func store(dataDir string, m material) (*Identity, error) {
	id, err := m.identity()
	if err != nil {
		return nil, fmt.Errorf("store identity: %w", err)
	}
	files, err := m.encode()
	if err != nil {
		return nil, fmt.Errorf("store identity: %w", err)
	}
	if err := absent(dataDir); err != nil {
		return nil, fmt.Errorf("store identity: %w", err)
	}
	if err := os.MkdirAll(dataDir, 0o700); err != nil {
		return nil, fmt.Errorf("store identity: %w", err)
	}
	tmp, err := os.MkdirTemp(dataDir, ".pki-") // 0700
	if err != nil {
		return nil, fmt.Errorf("store identity: %w", err)
	}
	defer os.RemoveAll(tmp)
	for name, data := range files {
		if err := writeFile(filepath.Join(tmp, name), data); err != nil {
			return nil, fmt.Errorf("store identity: %w", err)
		}
	}
	if err := errors.Join(atomicfile.SyncDir(tmp), os.Rename(tmp, filepath.Join(dataDir, "pki")), atomicfile.SyncDir(dataDir)); err != nil {
		return nil, fmt.Errorf("store identity: %w", err)
	}
	return id, nil
}

func absent(dataDir string) error {
	path := filepath.Join(dataDir, "pki")
	switch _, err := os.Stat(path); {
	case err == nil:
		return fmt.Errorf("%s: %w", path, ErrExists)
	case errors.Is(err, os.ErrNotExist):
		return nil
	default:
		return err
	}
}

// Remove deletes the identity after a failed init or join.
func Remove(dataDir string) error {
	if err := os.RemoveAll(filepath.Join(dataDir, "pki")); err != nil {
		return fmt.Errorf("remove identity: %w", err)
	}
	return nil
}

func (m material) encode() (map[string][]byte, error) {
	files := map[string][]byte{
		fileCA:       pemBlock("CERTIFICATE", m.ca),
		fileCert:     pemBlock("CERTIFICATE", m.cert),
		fileSeal:     pemBlock("KEEPONE SEAL KEY", m.seal),
		fileIdentity: []byte(m.incarnation + "\n"),
	}
	for name, key := range map[string]any{fileCAKey: m.caKey, fileKey: m.key, fileHB: m.hb} {
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			return nil, fmt.Errorf("encode %s: %w", name, err)
		}
		files[name] = pemBlock("PRIVATE KEY", der)
	}
	for _, voucher := range m.vouchers {
		files[fileVouchers] = append(files[fileVouchers], pemBlock("CERTIFICATE", voucher)...)
	}
	if m.roster != nil {
		text, err := json.Marshal(m.roster)
		if err != nil {
			return nil, fmt.Errorf("encode %s: %w", fileRoster, err)
		}
		files[fileRoster] = text
	}
	return files, nil
}

func pemBlock(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// read is the reverse of encode.
func read(dir string) (material, error) {
	var m material
	raw := map[string][]byte{}
	for _, name := range []string{fileCA, fileCert, fileSeal, fileCAKey, fileKey, fileHB} {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return m, err
		}
		block, _ := pem.Decode(data)
		if block == nil {
			return m, fmt.Errorf("read %s: no PEM block", filepath.Join(dir, name))
		}
		raw[name] = block.Bytes
	}
	incarnation, err := os.ReadFile(filepath.Join(dir, fileIdentity))
	if err != nil {
		return m, err
	}
	m = material{ca: raw[fileCA], cert: raw[fileCert], seal: raw[fileSeal], incarnation: strings.TrimSpace(string(incarnation))}
	if m.caKey, err = parseKey[ed25519.PrivateKey](raw[fileCAKey]); err != nil {
		return m, fmt.Errorf("read %s: %w", fileCAKey, err)
	}
	if m.key, err = parseKey[ed25519.PrivateKey](raw[fileKey]); err != nil {
		return m, fmt.Errorf("read %s: %w", fileKey, err)
	}
	if m.hb, err = parseKey[*ecdh.PrivateKey](raw[fileHB]); err != nil {
		return m, fmt.Errorf("read %s: %w", fileHB, err)
	}
	vouchers, err := os.ReadFile(filepath.Join(dir, fileVouchers))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return m, err
	}
	for block, rest := pem.Decode(vouchers); block != nil; block, rest = pem.Decode(rest) {
		m.vouchers = append(m.vouchers, block.Bytes)
	}
	return m, nil
}

func parseKey[K any](der []byte) (K, error) {
	var zero K
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return zero, err
	}
	k, ok := key.(K)
	if !ok {
		return zero, fmt.Errorf("key is a %T", key)
	}
	return k, nil
}

// identity checks that the files belong together.
func (m material) identity() (*Identity, error) {
	ca, err := x509.ParseCertificate(m.ca)
	if err != nil {
		return nil, fmt.Errorf("parse CA certificate: %w", err)
	}
	leaf, err := x509.ParseCertificate(m.cert)
	if err != nil {
		return nil, fmt.Errorf("parse node certificate: %w", err)
	}
	if pub, ok := leaf.PublicKey.(ed25519.PublicKey); !ok || !pub.Equal(m.key.Public()) {
		return nil, errors.New("node certificate and node key do not belong together")
	}
	if pub, ok := ca.PublicKey.(ed25519.PublicKey); !ok || !pub.Equal(m.caKey.Public()) {
		return nil, errors.New("CA certificate and CA key do not belong together")
	}
	if len(m.seal) != sealKeySize || m.incarnation == "" {
		return nil, errors.New("seal key or incarnation is damaged")
	}
	pool := x509.NewCertPool()
	pool.AddCert(ca)
	if err := verify(pool, ca, leaf, x509.ExtKeyUsageServerAuth); err != nil {
		return nil, fmt.Errorf("node certificate: %w", err)
	}
	name, err := nameOf(leaf)
	if err != nil {
		return nil, err
	}
	return &Identity{
		Name: name, Incarnation: m.incarnation,
		cert: tls.Certificate{Certificate: [][]byte{m.cert}, PrivateKey: m.key, Leaf: leaf},
		ca:   ca, caKey: m.caKey, pool: pool, seal: m.seal, hb: m.hb, vouchers: m.vouchers,
	}, nil
}

// writeFile creates a file with mode 0600 and waits until it is on disk.
func writeFile(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}
