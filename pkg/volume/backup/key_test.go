package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
)

func mustRead(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func mustWrite(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// expectNoSecrets fails if a file of the directory has data, the document, the key or its recipient.
func (d *target) expectNoSecrets() {
	d.t.Helper()
	top, _ := filepath.Glob(filepath.Join(d.Path, "*.*"))
	below, _ := filepath.Glob(filepath.Join(d.Path, "*", "*"))
	for _, path := range append(top, below...) {
		for _, secret := range []string{banner, "cluster = ", d.Key(), d.key.identity.Recipient().String()} {
			if bytes.Contains(mustRead(d.t, path), []byte(secret)) {
				d.t.Errorf("%s contains %q", path, secret)
			}
		}
	}
}

func TestEncryptedDirectory(t *testing.T) {
	d := newTarget(t)
	d.mustBackUp(DefaultPolicy)
	d.expectNoSecrets()
	plain, err := age.Decrypt(bytes.NewReader(mustRead(t, d.file(0))), d.key.identity)
	if err != nil {
		t.Fatal(err)
	}
	if diff, err := io.ReadAll(plain); err != nil || !bytes.HasPrefix(diff, []byte(banner)) {
		t.Errorf("age alone reads %q, %v", diff, err)
	}
	for keys, want := range map[string]error{"": ErrNoKey, newKey(t): ErrWrongKey, "# two\n" + newKey(t) + "\n" + d.Key(): nil, "typo": errNotAKey} {
		if _, err := Open(d.Path, keys); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	keyless, err := Browse(d.Path)
	if err != nil {
		t.Fatal(err)
	}
	list := (&target{Directory: keyless, t: t}).list()
	if len(list) != 1 || list[0].Problem != "" || list[0].Document != "" {
		t.Errorf("without the key, the list is %+v", list)
	}
	if _, err := keyless.Read(t.Context(), list[0]); !errors.Is(err, ErrNoKey) {
		t.Errorf("read without the key: %v", err)
	}
}

// TestBackupWithoutTheKeyIsRefused: write access does not suffice for a backup, even together with the public key.
func TestBackupWithoutTheKeyIsRefused(t *testing.T) {
	for name, write := range map[string]func(d, other *target){
		"a backup with its manifest": func(d, other *target) {
			mustWrite(t, d.file(0), mustRead(t, other.file(0)))
			mustWrite(t, d.manifestFile(0), mustRead(t, other.manifestFile(0)))
		},
		"only the data": func(d, other *target) { mustWrite(t, d.file(0), mustRead(t, other.file(0))) },
		"a plain manifest": func(d, _ *target) {
			text, _ := json.Marshal(d.list()[0])
			mustWrite(t, d.manifestFile(0), text)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newTarget(t)
			d.mustBackUp(DefaultPolicy)
			other := newTarget(t)
			other.key = &key{identity: d.key.identity, macKey: other.key.macKey} // it encrypts for the right recipient
			other.mustBackUp(DefaultPolicy)
			write(d, other)
			if got := d.restored(time.Time{}); !strings.Contains(got, "damaged") {
				t.Errorf("restored %q", got)
			}
		})
	}
}

func TestPlainDirectoryInPlaceOfAnEncryptedOne(t *testing.T) {
	d, key := newTargetWith(t, ""), newKey(t)
	d.mustBackUp(DefaultPolicy)
	if _, err := Open(d.Path, key); !errors.Is(err, ErrNotEncrypted) {
		t.Errorf("got %v", err)
	}
	if err := os.Remove(filepath.Join(d.Path, markFile)); err != nil {
		t.Fatal(err)
	}
	if _, err := Prepare(d.Path, key); !errors.Is(err, ErrNotEncrypted) {
		t.Errorf("a new mark hides plain backups: %v", err)
	}
}

func TestPlainBackupsMustBePrivate(t *testing.T) {
	self := os.Geteuid()
	for _, c := range []struct {
		mode  uint32
		owner int
		want  error
	}{{0o600, self, nil}, {0o700, self, nil}, {0o640, self, ErrExposed}, {0o755, self, ErrExposed}, {0o600, self + 1, ErrExposed}} {
		if err := checkPrivate(c.mode, c.owner); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	d := newTargetWith(t, "")
	file, err := os.Create(filepath.Join(d.Path, "shared"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	if err := file.Chmod(0o644); err != nil {
		t.Fatal(err)
	}
	if err := d.fill(file, io.Discard, func(io.Writer) error { return nil }); !errors.Is(err, ErrExposed) {
		t.Errorf("a file that others can read: %v", err)
	}
}
