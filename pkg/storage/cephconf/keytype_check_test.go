package cephconf

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func writeKeyring(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "keyring")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestNewType(t *testing.T) {
	for name, c := range map[string]struct {
		text  string
		isNew bool
	}{
		"old":                     {"[client.ha]\n\tkey = " + oldKey + "\n", false},
		"new":                     {"[client.ha]\n\tkey = " + newKey + "\n", true},
		"CRLF, no last newline":   {"# mine\r\n[client.ha]\r\nkey=\"" + newKey + "\"", true},
		"only another user's new": {"[client.admin]\nkey = " + newKey + "\n[client.ha]\nkey = " + oldKey + "\n", false},
		"commented out":           {"[client.ha]\nkey = " + oldKey + "\n# key = " + newKey + "\n", false},
		"no key":                  {"", false},
	} {
		if got, isNew := NewKeyType(writeKeyring(t, c.text), "ha"); isNew != c.isNew {
			t.Errorf("%s: type %s, new: %v", name, got, isNew)
		}
	}
}

func TestUnknownTypeInKeyring(t *testing.T) {
	err := CheckKeyring(writeKeyring(t, "[client.ha]\nkey = Aw"+newKey[2:]+"\n"), "ha")
	if !errors.As(err, new(*UnsupportedError)) || !strings.Contains(err.Error(), "unknown type 3") {
		t.Errorf("%v", err)
	}
}

func TestExplainLibrary(t *testing.T) {
	if err := ExplainLibrary(writeKeyring(t, "[client.ha]\nkey = "+oldKey+"\n")); err != nil {
		t.Errorf("an old key: %v", err)
	}
	err := ExplainLibrary(writeKeyring(t, "[client.ha]\nkey = "+oldKey+"\n[client.admin]\nkey = "+newKey+"\n"))
	if err == nil || !strings.Contains(err.Error(), "client.admin has the type aes256k") || strings.Contains(err.Error(), newKey) {
		t.Errorf("a new key of another user: %v", err)
	}
}

func TestAdminKeyring(t *testing.T) {
	const (
		usual  = "ceph.client.admin.keyring"
		shared = "ceph.keyring"
	)
	admin := "[client.admin]\n\tkey = " + oldKey + "\n"
	other := "[client.ha]\n\tkey = " + oldKey + "\n"
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"no keyring":                  {nil, ""},
		"Ceph's usual file":           {map[string]string{usual: admin}, usual},
		"MicroCeph's first node":      {map[string]string{usual: admin, shared: admin}, usual},
		"MicroCeph's other nodes":     {map[string]string{shared: admin}, shared},
		"shared file of another user": {map[string]string{shared: other}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for file, text := range c.files {
				if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			want := ""
			if c.want != "" {
				want = filepath.Join(dir, c.want)
			}
			if got := AdminKeyring(filepath.Join(dir, "ceph.conf")); got != want {
				t.Errorf("AdminKeyring = %q, want %q", got, want)
			}
		})
	}
}
