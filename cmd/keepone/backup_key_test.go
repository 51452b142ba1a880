package main

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
	"unicode/utf16"

	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// The operator's copy of the key has been through a password manager, an editor or a mail.
func TestKeyFileAsPeopleSaveIt(t *testing.T) {
	key, err := backup.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	inUTF16, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\uFEFF"+key+"\r\n")))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"as written":        "# a comment\n" + key + "\n",
		"without a newline": key,
		"from Notepad":      "\uFEFF# a comment\r\n" + key + "\r\n",
		"from PowerShell":   string(inUTF16),
		"with spaces":       "\n  " + key + "\u00a0\n \n",
	} {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := readKeyFile(path); got != key {
			t.Errorf("%s: the key was not read: %v", name, err)
		}
	}
}
