//go:build cgo

package rbd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

const goodKeyring = "[client.ha]\n\tkey = AQCQgSlruA6rCRAArLV1p/pVW4p3GNlvFikJsg==\n"

// TestMarkedKeyring: Ceph's library would end this process at the keyring's byte-order mark.
func TestMarkedKeyring(t *testing.T) {
	dir := t.TempDir()
	ceph := storage.Ceph{Conf: filepath.Join(dir, "ceph.conf"), Keyring: filepath.Join(dir, "keyring"), User: "ha"}
	if err := errors.Join(os.WriteFile(ceph.Conf, []byte("[global]\nmon_host = 127.0.0.1:1\n"), 0o600),
		os.WriteFile(ceph.Keyring, []byte("\ufeff"+goodKeyring), 0o600)); err != nil {
		t.Fatal(err)
	}
	_, err := Control(ceph)
	var failure *fault.Failure
	if !errors.As(err, &failure) || failure.Code != fault.CodeCephConfig || !strings.HasPrefix(failure.Message, ceph.Keyring+":1: it begins with a byte-order mark") {
		t.Errorf("%v", err)
	}
}

// refusal is an error of Ceph's library.
type refusal int

func (r refusal) Error() string  { return "refused" }
func (r refusal) ErrorCode() int { return -int(r) }

func TestNotConnected(t *testing.T) {
	for name, c := range map[string]struct {
		keyring string
		err     unix.Errno
		code    fault.Code
		says    string
	}{
		"empty":                {"", unix.EACCES, fault.CodeCephConfig, "keyring is empty: "},
		"cut short":            {strings.Replace(goodKeyring, "Jsg==", "", 1), unix.EIO, fault.CodeCephConfig, "keyring:2: the key of client.ha is damaged"},
		"few caps":             {goodKeyring, unix.EACCES, fault.CodeNoCap, "mon 'profile rbd'"},
		"key of the new type":  {"[client.ha]\n\tkey = " + cephconf.SampleKey(cephconf.AES256K) + "\n", unix.EACCES, fault.CodeNoCap, "the key has the type aes256k"},
		"empty, and Ceph away": {"", unix.ETIMEDOUT, fault.CodeCephAway, "Ceph did not respond"},
	} {
		t.Run(name, func(t *testing.T) {
			ceph := storage.Ceph{Keyring: filepath.Join(t.TempDir(), "keyring"), User: "ha"}
			if err := os.WriteFile(ceph.Keyring, []byte(c.keyring), 0o600); err != nil {
				t.Fatal(err)
			}
			err := notConnected(refusal(c.err), ceph)
			var failure *fault.Failure
			if !errors.As(err, &failure) || failure.Code != c.code || !strings.Contains(failure.Message, c.says) {
				t.Errorf("%v", err)
			}
		})
	}
}
