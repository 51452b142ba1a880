package vmstate

import (
	"cmp"

	"github.com/keepone-ha/keepone/pkg/drive/oned"
)

// WritesOnlyToCeph reports whether a storage fence of its host stops all writes of the VM (I3). A VM without a writable
// disk does not count, because it would not even notice the fence. The state of a TPM is a file, and so are UEFI variables. Those
// don't count if they are on the host, because the old copy and the new one then write different files.
func WritesOnlyToCeph(d oned.Details, host oned.Offer) bool {
	if raw := d.RawOn(host); raw.MayWrite || raw.UEFI {
		return false
	}
	sharesVariables := oned.IsUEFI(cmp.Or(d.Firmware, host.Firmware)) && !hasLocalUEFIVariables(d, host)
	writesFiles := sharesVariables || hasTPM(d, host)
	return len(d.Needs.WritableImages()) > 0 && !d.Needs.WritesOutsideCeph && !writesFiles
}
