package cephconf

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	oldKey = "AQCQgSlruA6rCRAArLV1p/pVW4p3GNlvFikJsg=="
	newKey = "AgCQgSlruA6rCSAAAAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
)

func TestTypeOf(t *testing.T) {
	for name, c := range map[string]struct {
		key  string
		want KeyType
		err  error
	}{
		"aes":                        {oldKey, AES, nil},
		"aes256k":                    {newKey, AES256K, nil},
		"with a newline":             {newKey + "\r\n", AES256K, nil},
		"a future type":              {"Aw" + newKey[2:], 3, nil},
		"sample of aes":              {SampleKey(AES), AES, nil},
		"sample of aes256k":          {SampleKey(AES256K), AES256K, nil},
		"empty":                      {"", 0, ErrDamagedKey},
		"cut short":                  {newKey[:40], 0, ErrDamagedKey},
		"not base64":                 {"<" + oldKey + ">", 0, ErrDamagedKey},
		"secret too short for a new": {"Ag" + oldKey[2:], 0, ErrDamagedKey},
	} {
		if got, err := TypeOfKey(c.key); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: type %s, error %v", name, got, err)
		}
	}
}

func TestTypeInKeyring(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keyring")
	text := "[client.admin]\r\n\tkey = " + oldKey + "\r\n[client.ha]\r\n\tkey = \"" + newKey + "\" # new\r\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for user, want := range map[string]KeyType{"admin": AES, "ha": AES256K} {
		if got, err := TypeInKeyring(path, user); got != want || err != nil {
			t.Errorf("%s: type %s, error %v", user, got, err)
		}
	}
	if _, err := TypeInKeyring(path, "other"); err == nil || !strings.Contains(err.Error(), "has no key of client.other") {
		t.Errorf("another user: %v", err)
	}
}

func TestCheckKernel(t *testing.T) {
	const supported, unsupported, noClient, open = "supported", "unsupported", "no client", "open"
	for name, c := range map[string]struct {
		t      KeyType
		kernel error
		want   string
	}{
		"accepted":                      {AES256K, nil, supported},
		"type refused":                  {AES256K, errNotSupported, unsupported},
		"length refused":                {AES256K, unix.EINVAL, unsupported},
		"unknown type that is accepted": {3, nil, unsupported},
		"no module":                     {AES, unix.ENODEV, noClient},
		"system call is filtered":       {AES256K, unix.EPERM, open},
		"quota of keys":                 {AES256K, unix.EDQUOT, open},
	} {
		err := checkKernel(c.t, func(payload []byte) error {
			if len(payload) != headerSize+c.t.secretSize() || KeyType(payload[0]) != c.t {
				t.Errorf("%s: the kernel got %x", name, payload)
			}
			return c.kernel
		})
		got := open
		switch {
		case err == nil:
			got = supported
		case errors.As(err, new(*UnsupportedError)):
			got = unsupported
		case errors.Is(err, ErrNoClient):
			got = noClient
		}
		if got != c.want {
			t.Errorf("%s: %s, expected %s: %v", name, got, c.want, err)
		}
	}
}

// TestThisKernel: every version of libceph supports the type aes.
func TestThisKernel(t *testing.T) {
	err := CheckKernel(AES)
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.ENOSYS) {
		t.Skipf("this sandbox has no keyrings: %v", err)
	}
	_, missing := os.Stat("/sys/module/libceph")
	if err != nil && (missing == nil || !errors.Is(err, ErrNoClient)) {
		t.Errorf("%v, and /sys/module/libceph: %v", err, missing)
	}
}
