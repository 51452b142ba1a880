package cephconf

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// NewKeyType returns the type of a user's key in a keyring file, and whether some clients lack support for that type.
// isNew is false for AES, and if the file has no key of the user: a cluster may need none, and otherwise no client can
// connect.
func NewKeyType(path, user string) (t KeyType, isNew bool) {
	t, err := TypeOfKey(Keys(path)["client."+user])
	return t, err == nil && t != AES
}

// CheckKeyring is CheckKernel for a user's key in a keyring file.
func CheckKeyring(path, user string) error {
	if t, isNew := NewKeyType(path, user); isNew {
		return CheckKernel(t)
	}
	return nil
}

// ExplainLibrary returns the likely reason why Ceph's library has failed to load a keyring file that is well-formed,
// or nil if it knows none. A library that does not know the type of one key rejects the whole file with EIO.
func ExplainLibrary(path string) error {
	keys := Keys(path)
	for _, entity := range slices.Sorted(maps.Keys(keys)) {
		t, err := TypeOfKey(keys[entity])
		if err != nil || t == AES {
			continue
		}
		versions := "the version that the Ceph cluster runs"
		if t == AES256K {
			versions = "Ceph 19.2.6, 20.2.4 or later"
		}
		return fmt.Errorf("this node's Ceph library can't read %s, because the key of %s has the type %s: upgrade ceph-common, librados2 and librbd1 to %s",
			path, entity, t, versions)
	}
	return nil
}

// AdminKeyring returns the keyring beside a ceph.conf that has the key of client.admin, or "" if there is none.
// MicroCeph writes ceph.client.admin.keyring only on its first node, and ceph.keyring on all.
func AdminKeyring(conf string) string {
	usual := filepath.Join(filepath.Dir(conf), "ceph.client.admin.keyring")
	if info, err := os.Stat(usual); err == nil && !info.IsDir() {
		return usual
	}
	shared := filepath.Join(filepath.Dir(conf), "ceph.keyring")
	if Keys(shared)["client.admin"] != "" {
		return shared
	}
	return ""
}
