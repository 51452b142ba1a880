package page

import (
	"cmp"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/status"
)

// certificateWarning is how long before its expiry a certificate is marked, as in the problems.
const certificateWarning = 90 * 24 * time.Hour

// Certificates returns the node certificates that expire first.
func (v View) Certificates() []field {
	nodes := slices.DeleteFunc(slices.Clone(v.Status.Nodes), func(n status.Node) bool { return n.CertificateEnds == "" })
	slices.SortStableFunc(nodes, func(a, b status.Node) int { return cmp.Compare(a.CertificateEnds, b.CertificateEnds) })
	const most = 3
	var list []field
	for _, n := range nodes[:min(len(nodes), most)] {
		ends, known := parseTime(n.CertificateEnds)
		if !known {
			continue
		}
		left, day := ends.Sub(v.Now), ends.In(v.Now.Location()).Format("2 January 2006")
		text := "expired on " + day
		if left > 0 {
			text = "expires on " + day
			if days := int(left / (24 * time.Hour)); days < 2*365 {
				text += ", in " + phrase.CountWith(days, "day", "days")
			}
		}
		list = append(list, field{n.Name, text, left < certificateWarning})
	}
	return list
}
