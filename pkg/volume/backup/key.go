package backup

import (
	"bytes"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"
)

// key encrypts and authenticates the backups of a directory. Anyone who knows an age recipient can encrypt for it, so
// each manifest has an HMAC, which covers the checksum of the backup's data.
type key struct {
	identity *age.X25519Identity
	macKey   []byte
}

// NewKey returns a new key for a directory.
func NewKey() (string, error) {
	// A restore without keepone uses Debian's age, which can't read hybrid keys. keepone never shows or stores the recipient,
	// which a quantum computer would need.
	//lint:ignore SA1019 see above
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		return "", fmt.Errorf("generate a key for backups: %w", err)
	}
	return identity.String(), nil
}

// ParseKeys returns the keys in the text of an age identity file, without its comments.
func ParseKeys(text string) ([]string, error) {
	keys, err := parseKeys(text)
	var lines []string
	for _, k := range keys {
		lines = append(lines, k.identity.String())
	}
	return lines, err
}

// errNotAKey quotes nothing, because the text may be another secret.
var errNotAKey = errors.New("not a key for backups: expected a line that begins with AGE-SECRET-KEY-1. Check it for typing errors")

func parseKeys(text string) ([]*key, error) {
	identities, err := age.ParseIdentities(strings.NewReader(text))
	if err != nil {
		return nil, errNotAKey
	}
	var keys []*key
	for _, one := range identities {
		identity, ok := one.(*age.X25519Identity)
		if !ok {
			return nil, errNotAKey
		}
		macKey, err := hkdf.Key(sha256.New, []byte(identity.String()), nil, "keepone backup manifest", sha256.Size)
		if err != nil {
			return nil, fmt.Errorf("derive the key for manifests: %w", err)
		}
		keys = append(keys, &key{identity: identity, macKey: macKey})
	}
	return keys, nil
}

func (k *key) mac(text []byte) string {
	sum := hmac.New(sha256.New, k.macKey)
	sum.Write(text)
	return hex.EncodeToString(sum.Sum(nil))
}

// fingerprint identifies the key, and does not reveal its recipient.
func (k *key) fingerprint() string { return k.mac([]byte("fingerprint"))[:16] }

// encrypt encrypts what fill writes.
func (k *key) encrypt(to io.Writer, fill func(io.Writer) error) error {
	w, err := age.Encrypt(to, k.identity.Recipient())
	if err != nil {
		return err
	}
	if err := fill(w); err != nil {
		return err
	}
	return w.Close()
}

// decrypt returns the content of an encrypted file. It and its reads return ErrDamaged if the file has changed.
func (k *key) decrypt(file io.Reader) (io.Reader, error) {
	d := &decrypter{file: &errorRecorder{Reader: file}}
	var err error
	d.plain, err = age.Decrypt(d.file, k.identity)
	return d, d.classify(err)
}

type decrypter struct {
	file  *errorRecorder
	plain io.Reader
}

// Read implements io.Reader.
func (d *decrypter) Read(p []byte) (int, error) {
	n, err := d.plain.Read(p)
	if err == io.EOF { //nolint:errorlint // only this value is the authenticated end
		return n, io.EOF
	}
	return n, d.classify(err)
}

// classify tells damage from a file that can't be read at the moment.
func (d *decrypter) classify(err error) error {
	switch {
	case err == nil:
		return nil
	case d.file.err != nil:
		return d.file.err
	}
	return fmt.Errorf("%w: it can't be decrypted", ErrDamaged)
}

// errorRecorder records why a read has failed.
type errorRecorder struct {
	io.Reader
	err error
}

// Read implements io.Reader.
func (r *errorRecorder) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

// envelope is the file of a manifest in an encrypted directory. Only the cluster document is encrypted, so that the
// backups can be listed without the key.
type envelope struct {
	Backup json.RawMessage `json:"backup"`
	MAC    string          `json:"mac"` // of Backup without white space
}

// wrap returns the envelope of a manifest.
func (k *key) wrap(b Backup) (envelope, error) {
	if b.Document != "" {
		var document bytes.Buffer
		err := k.encrypt(&document, func(w io.Writer) error {
			_, err := io.WriteString(w, b.Document)
			return err
		})
		if err != nil {
			return envelope{}, err
		}
		b.Document = base64.StdEncoding.EncodeToString(document.Bytes())
	}
	text, err := json.Marshal(b)
	return envelope{Backup: text, MAC: k.mac(text)}, err
}

// unwrap returns the manifest in an envelope, or ErrDamaged unless it was written with k. If k is nil, the result is not
// authenticated and has no document.
func unwrap(text []byte, k *key) (Backup, error) {
	var e envelope
	var manifest bytes.Buffer
	if json.Unmarshal(text, &e) != nil || json.Compact(&manifest, e.Backup) != nil {
		return Backup{}, ErrDamaged
	}
	if k != nil && !hmac.Equal([]byte(e.MAC), []byte(k.mac(manifest.Bytes()))) {
		return Backup{}, ErrDamaged
	}
	b, err := ParseManifest(manifest.Bytes())
	if err != nil || k == nil || b.Document == "" {
		b.Document = ""
		return b, err
	}
	plain, err := k.decrypt(base64.NewDecoder(base64.StdEncoding, strings.NewReader(b.Document)))
	if err != nil {
		return Backup{}, err
	}
	document, err := io.ReadAll(plain)
	b.Document = string(document)
	return b, err
}
