package page

import (
	"cmp"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/operate/report"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// Backups returns the newest backup of each service, the oldest first.
func (v View) Backups() []field {
	services := slices.DeleteFunc(slices.Clone(v.Status.Services), func(s report.Service) bool { return volume.BackupOf.Of(s.Extra) == nil })
	slices.SortStableFunc(services, func(a, b report.Service) int {
		one, other := volume.BackupOf.Of(a.Extra), volume.BackupOf.Of(b.Extra)
		if none := cmp.Compare(len(one.Time), len(other.Time)); none != 0 {
			return none
		}
		return cmp.Compare(other.Age, one.Age)
	})
	var list []field
	for _, s := range services {
		b, text := volume.BackupOf.Of(s.Extra), "no backup yet"
		if b.Time != "" {
			text = terminal.Duration(b.Age) + " old"
		}
		if b.To != "" {
			text += ", in " + b.To
		}
		if b.Failure != "" {
			text += ". The last attempt failed: " + b.Failure
		}
		list = append(list, field{s.Name, text, b.Late || b.Failure != ""})
	}
	return list
}

// certificateWarning is how long before its expiry a certificate is marked, as in the problems.
const certificateWarning = 90 * 24 * time.Hour

// Certificates returns the node certificates that expire first.
func (v View) Certificates() []field {
	nodes := slices.DeleteFunc(slices.Clone(v.Status.Nodes), func(n report.Node) bool { return n.CertificateEnds == "" })
	slices.SortStableFunc(nodes, func(a, b report.Node) int { return cmp.Compare(a.CertificateEnds, b.CertificateEnds) })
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
				text += ", in " + plural(days, "day", "days")
			}
		}
		list = append(list, field{n.Name, text, left < certificateWarning})
	}
	return list
}
