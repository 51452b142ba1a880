package apparmor

import (
	"slices"
	"testing"
)

// A profile that is unloaded by mistake leaves its container unconfined.
func TestContainersBelow(t *testing.T) {
	const list = `lxc-mnt_</run/keepone/rehearsals/one/create-1> (enforce)
lxc-create-2_</run/keepone/rehearsals/one> (enforce)
lxc-mnt_</run/keepone/rehearsals/one-b/create-3> (enforce)
lxc-one_</var/lib/keepone/volumes> (enforce)
:lxc-mnt_<-run-keepone-rehearsals-one-create-1>:lxc-db_</run/keepone/rehearsals/one> (enforce)
lxc-container-default (enforce)
/usr/bin/lxc-start (enforce)
`
	want := []string{"/run/keepone/rehearsals/one/create-1/mnt", "/run/keepone/rehearsals/one/create-2"}
	if got := containersBelow(list, "/run/keepone/rehearsals/one"); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
