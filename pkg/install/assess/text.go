package assess

import (
	"cmp"
	"fmt"
	"io"
	"strconv"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// HasProblems reports whether something has to be changed, or a check has failed.
func (r Report) HasProblems() bool { return r.Verdict != Fits }

// Text writes the report for an operator. The verdict comes last, so that it stays on the screen.
func (r Report) Text(w io.Writer, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	m := r.FrontEnd
	p.Wrap("", "", fmt.Sprintf("Front-end %s: %s, OpenNebula %s, %s. An adoption would copy %s.",
		m.Name, m.System, cmp.Or(m.OpenNebula, "of unknown version"), m.Database, terminal.Size(m.Bytes)), 0)
	if len(r.Hosts) > 0 {
		p.Line("")
		p.Line("If a host failed, and keepone were installed:")
		p.Table(r.hostTable())
		p.Paragraph(r.reasons(style))
	}
	printList(&p, "Change this first:", r.Obstacles)
	printList(&p, "Good to know:", r.Notes)
	printList(&p, "Not checked:", r.Unchecked)
	p.Line("")
	p.Wrap("", "", r.conclusion(), 0)
	return p.Print(w)
}

func (r Report) hostTable() terminal.Table {
	table := terminal.Table{{"HOST", "STATE", "VMS", "WOULD RESTART", "ROOM ELSEWHERE", "CEPH"}}
	for _, h := range r.Hosts {
		restarts := fmt.Sprintf("%d of %d", h.Counts.Protected+h.Counts.BMCOnly, h.Counts.Wanted())
		if h.Counts.Unknown > 0 {
			restarts += fmt.Sprintf(", %d unknown", h.Counts.Unknown)
		}
		room := terminal.Green.Paint("yes")
		if h.Counts.Wanted() == 0 {
			restarts, room = "-", "-"
		} else if h.WithoutRoom > 0 {
			room = terminal.Red.Paint("not for " + phrase.Count(h.WithoutRoom, "VM"))
		}
		ceph := string(h.Ceph)
		if h.Ceph == CephStops {
			ceph = terminal.Red.Paint(ceph)
		}
		table = append(table, []string{terminal.Bold.Paint(terminal.Printable(h.Name)), h.State, strconv.Itoa(len(h.VMs)), restarts, room, ceph})
	}
	return table
}

// reasons lists why VMs would lack protection, as `keepone vm list` does.
func (r Report) reasons(style terminal.Style) *terminal.Printer {
	var vms []opennebula.VMProtection
	for _, h := range r.Hosts {
		for _, vm := range h.VMs {
			vms = append(vms, opennebula.VMProtection{ID: vm.ID, Name: vm.Name, Reasons: vm.Reasons})
		}
	}
	p := &terminal.Printer{Style: style}
	for _, group := range opennebula.GroupByReason(vms) {
		p.Problem(group.Text(), group.Reason.Advice)
	}
	return p
}

func printList(p *terminal.Printer, title string, items []string) {
	if len(items) == 0 {
		return
	}
	p.Line("")
	p.Line("%s", terminal.Bold.Paint(title))
	for _, item := range items {
		p.Wrap("- ", "  ", terminal.WithFullStop(item), 0)
	}
}

func (r Report) conclusion() string {
	text := map[Verdict]string{
		Fits:         "keepone fits this site.",
		NeedsChanges: "keepone does not fit this site yet.",
		Unknown:      "It is not known whether keepone fits this site, because some checks were not possible.",
	}[r.Verdict]
	if wanted := r.VMs.Wanted(); wanted > 0 {
		text += fmt.Sprintf(" After the loss of their host, it would restart %d of %s.", r.VMs.Protected+r.VMs.BMCOnly, phrase.Count(wanted, "VM"))
	}
	if r.VMs.BMCOnly > 0 {
		text += fmt.Sprintf(" %d of those would stay down after a pulled plug.", r.VMs.BMCOnly)
	}
	if r.Tried {
		return text + " The trial starts have changed no VM."
	}
	return text + " Nothing was changed."
}
