package oned

import (
	"slices"
	"testing"
)

func TestUnlistedDisks(t *testing.T) {
	d, err := parseDetails(`<VM><ID>7</ID><TEMPLATE>
<DISK><DISK_ID>0</DISK_ID><TYPE>RBD</TYPE><SOURCE>one/one-3</SOURCE><CLONE>YES</CLONE></DISK>
<DISK><DISK_ID>1</DISK_ID><TYPE>RBD_CDROM</TYPE><SOURCE>one/one-5</SOURCE><READONLY>YES</READONLY></DISK>
<DISK><DISK_ID>2</DISK_ID><TYPE>swap</TYPE><DISK_TYPE>RBD</DISK_TYPE></DISK>
<DISK><DISK_ID>3</DISK_ID><TYPE>FILE</TYPE><SOURCE>/var/lib/one/datastores/1/8f2c</SOURCE></DISK>
<CONTEXT><DISK_ID>4</DISK_ID></CONTEXT></TEMPLATE></VM>`)
	if err != nil {
		t.Fatal(err)
	}
	const dir = "/var/lib/one//datastores/0/7/"
	listed := []string{"one/one-3-7-0", "one/one-5", "one/one-sys-7-2", dir + "disk.3", dir + "disk.4"}
	noDisks := []string{dir + "disk.3.snap/0", "/var/lib/one/datastores/1/77ab", "eth0", ""}
	attached := []string{"one/one-4", "one/one-3-7-5", "one/one-sys-7-6", dir + "disk.7"}
	if got := d.UnlistedDisks(slices.Concat(listed, noDisks, attached)); !slices.Equal(got, attached) {
		t.Errorf("got %q, want %q", got, attached)
	}
}
