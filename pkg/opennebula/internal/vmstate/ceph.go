package vmstate

import "github.com/keepone-ha/keepone/pkg/drive/oned"

// WritesOnlyToCeph reports whether a storage fence of its host stops all writes of the VM (I3). A VM without a writable
// disk does not count, because it would not even notice the fence. UEFI variables and the state of a TPM are files.
func WritesOnlyToCeph(d oned.Details, host oned.Offer) bool {
	if raw := d.RawOn(host); raw.MayWrite || raw.UEFI {
		return false
	}
	writesFiles := d.HostFiles || hasTPM(d, host) || (d.Firmware == "" && oned.IsUEFI(host.Firmware))
	return len(d.Needs.WritableImages()) > 0 && !d.Needs.WritesOutsideCeph && !writesFiles
}
