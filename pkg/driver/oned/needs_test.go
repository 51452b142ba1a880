package oned

import (
	"slices"
	"testing"
)

func TestWhatKeepsAVMOnItsHostOrWithItsDisks(t *testing.T) {
	d, err := parseDetails(`<VM><ID>7</ID><LOCK><LOCKED>3</LOCKED><OWNER>5</OWNER></LOCK><TEMPLATE>
<OS><FIRMWARE>BIOS</FIRMWARE></OS><TPM><MODEL>tpm-crb</MODEL></TPM>
<DISK><DISK_ID>0</DISK_ID><TYPE>RBD</TYPE><SOURCE>one/one-1</SOURCE><CLONE>YES</CLONE></DISK>
<DISK><DISK_ID>1</DISK_ID><TYPE>RBD</TYPE><SOURCE>one/one-4</SOURCE><CLONE>NO</CLONE><PERSISTENT>YES</PERSISTENT></DISK>
<DISK><DISK_ID>2</DISK_ID><TYPE>RBD</TYPE><SOURCE>one/one-5</SOURCE><PERSISTENT>YES</PERSISTENT><SHAREABLE>YES</SHAREABLE></DISK>
</TEMPLATE><USER_TEMPLATE><SCHED_MESSAGE>no room</SCHED_MESSAGE><ERROR>no image</ERROR></USER_TEMPLATE></VM>`)
	if err != nil || d.Lock != LockAdmin || d.TPM != "tpm-crb" || !d.HostFiles || IsUEFI(d.Firmware) || d.Error != "no image" || d.Message != "no room" {
		t.Errorf("%+v, %v", d, err)
	}
	if want := []PersistentDisk{{Source: "one/one-4", File: "disk.1"}}; !slices.Equal(d.Needs.Persistent, want) {
		t.Errorf("persistent disks: %+v", d.Needs.Persistent)
	}
	if d, _ := parseDetails(`<VM><TEMPLATE><TPM/></TEMPLATE></VM>`); d.HostFiles {
		t.Error("a TPM without a model counts, although OpenNebula gives the VM none")
	}
}
