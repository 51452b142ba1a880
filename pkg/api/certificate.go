package api

import (
	"cmp"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// MethodAcceptCertificate pins another certificate for a fence device: ChangedCertificate → nothing.
const MethodAcceptCertificate = "fence-accept-certificate"

// ChangedCertificate is a certificate that a fence device shows instead of the pinned one.
type ChangedCertificate struct {
	Device      string          // its agent and address
	Machines    []core.NodeName // that it fences
	Pinned      string          // SHA-256 fingerprint of the pinned certificate, in hexadecimal
	Fingerprint string          // the same of the new one
	PublicKey   string          // SHA-256 of the new one's public key, in base64
}

// ChangedCertificates returns the different certificates that the nodes have refused, by device.
func (f Facts) ChangedCertificates() []ChangedCertificate {
	var all []ChangedCertificate
	for _, own := range f.Own {
		all = append(all, own.ChangedCertificates...)
	}
	compare := func(a, b ChangedCertificate) int {
		return cmp.Or(cmp.Compare(a.Device, b.Device), cmp.Compare(a.Fingerprint, b.Fingerprint))
	}
	slices.SortFunc(all, compare)
	return slices.CompactFunc(all, func(a, b ChangedCertificate) bool { return compare(a, b) == 0 })
}
