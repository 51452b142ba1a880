//go:build cgo

package lxc

import "testing"

// TestLeadsOut: a clone can't change the host's files, such as the datastores of the real service.
func TestLeadsOut(t *testing.T) {
	for entry, want := range map[string]bool{
		"tmpfs run tmpfs rw,nodev,mode=755 0 0":                                false,
		"/sys/kernel/debug sys/kernel/debug none bind,optional 0 0":            false,
		"mqueue dev/mqueue mqueue rw,relatime,create=dir,optional 0 0":         false,
		"/srv/datastores var/lib/one/datastores none bind,create=dir 0 0":      true,
		"nas:/one var/lib/one/datastores nfs rw 0 0":                           true,
		"//nas/one var/lib/one/datastores cifs rw 0 0":                         true,
		"srv/datastores var/lib/one/datastores none bind 0 0":                  true,
		"srv var/lib/one/datastores none rbind 0 0":                            true,
		"/dev/sdb1 srv ext4 rw 0 0":                                            true,
		"/sys/../srv/datastores var/lib/one/datastores none bind,optional 0 0": true,
		"/usr usr none bind,ro 0 0":                                            false,
		"/run/mysqld srv none bind,ro 0 0":                                     true,
		"/sys":                                                                 true,
	} {
		if got := escapesContainer(entry); got != want {
			t.Errorf("%s: %t", entry, got)
		}
	}
}
