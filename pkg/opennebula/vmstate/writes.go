package vmstate

import (
	"cmp"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// UncutWrites returns why Ceph's blocklist may not stop all writes of a VM, or "" if it does. Only then may the VM leave a host
// that may be alive, and on which it has run (I3). KEEPONE_PORTABLE has no effect on that.
func UncutWrites(vm int, d oned.Details, host oned.Offer, shown opennebula.Writes) string {
	part, isInspected := shown.Of(vm)
	switch {
	case d.RawOn(host).MayWrite:
		return "a RAW section may let it write outside of Ceph"
	case hasTPM(d, host):
		return "a copy that still runs could change its TPM"
	case !hasOnlyCephInTemplate(d, host):
		return "its storage is not all on Ceph"
	case part != "":
		return "libvirt shows a part that may write outside of Ceph (" + part + ")"
	case !isInspected && HasEverRun(d) && !shown.MayBeOutdated:
		return "keepone has not read its devices from libvirt yet"
	}
	return ""
}

// hasOnlyCephInTemplate is false for a VM without a writable disk, because it would not even notice a storage fence. UEFI variables
// are a file. They don't count if they are on the host, because the old copy and the new one then write different files.
func hasOnlyCephInTemplate(d oned.Details, host oned.Offer) bool {
	sharesVariables := oned.IsUEFI(cmp.Or(d.Firmware, host.Firmware)) && !hasLocalUEFIVariables(d, host)
	writesFiles := sharesVariables || d.RawOn(host).UEFI
	return len(d.Needs.WritableImages()) > 0 && !d.Needs.WritesOutsideCeph && !writesFiles
}
