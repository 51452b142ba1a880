package opennebula

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// VMList is the output of `keepone vm list -o json`.
type VMList struct {
	Schema     int                 `json:"schema"`
	Protection []ProtectionSummary `json:"protection"` // of each front-end. It counts all VMs, also with "--unprotected"
	VMs        []VMProtection      `json:"vms"`        // sorted by service and ID
}

// HostList is the output of `keepone host list -o json`.
type HostList struct {
	Schema     int                 `json:"schema"`
	Protection []ProtectionSummary `json:"protection"` // of each front-end
	Hosts      []HostProtection    `json:"hosts"`      // sorted by service and name
}

// NewVMList returns all VMs of the reports, or only those that lack protection.
func NewVMList(reports []ProtectionReport, onlyLacking bool) VMList {
	list := VMList{Schema: status.Schema, Protection: []ProtectionSummary{}, VMs: []VMProtection{}}
	for _, r := range reports {
		list.Protection = append(list.Protection, r.Summary)
		for _, vm := range r.VMs {
			if !onlyLacking || vm.Protection.IsLacking() {
				list.VMs = append(list.VMs, vm)
			}
		}
	}
	return list
}

// NewHostList returns the hosts of the reports.
func NewHostList(reports []ProtectionReport) HostList {
	list := HostList{Schema: status.Schema, Protection: []ProtectionSummary{}, Hosts: []HostProtection{}}
	for _, r := range reports {
		list.Protection = append(list.Protection, r.Summary)
		list.Hosts = append(list.Hosts, r.Hosts...)
	}
	return list
}

// shortName returns a name that a user has chosen as one printable word or phrase that fits into a table.
func shortName(name string) string {
	const maxBytes = 28
	return terminal.Printable(core.Truncate(strings.Join(strings.Fields(name), " "), maxBytes))
}

// ReasonGroup lists the VMs that share a reason.
type ReasonGroup struct {
	Reason Reason
	Count  int
	Names  []string // of the first five, each with its ID
}

// Text names the VMs with their reason.
func (g ReasonGroup) Text() string {
	if g.Count > 1 { // the reason speaks of one VM
		return g.VMs() + ", each: " + g.Reason.Text
	}
	return g.VMs() + ": " + g.Reason.Text
}

// VMs names the VMs of the group.
func (g ReasonGroup) VMs() string { return nameVMs(g.Names, g.Count) }

// GroupByReason returns a group for each reason of the VMs, in the order of their first appearance.
func GroupByReason(vms []VMProtection) []ReasonGroup {
	var groups []ReasonGroup
	index := map[Reason]int{}
	for _, vm := range vms {
		for _, reason := range vm.Reasons {
			if _, exists := index[reason]; !exists {
				index[reason] = len(groups)
				groups = append(groups, ReasonGroup{Reason: reason})
			}
			group := &groups[index[reason]]
			group.Count++
			if group.Count <= maxNames {
				group.Names = append(group.Names, fmt.Sprintf("%s (%d)", shortName(vm.Name), vm.ID))
			}
		}
	}
	return groups
}

// VMListText writes a table for each front-end, then the reasons, and then the summary.
func VMListText(w io.Writer, list VMList, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	for _, summary := range list.Protection {
		vms := slices.DeleteFunc(slices.Clone(list.VMs), func(vm VMProtection) bool { return vm.Service != summary.Service })
		table := terminal.Table{{"ID", "NAME", "HOST", "STATE", "PRIORITY", "RESTARTS ON", "PROTECTION"}}
		for _, vm := range vms {
			table = append(table, []string{
				strconv.Itoa(vm.ID), terminal.Bold.Paint(shortName(vm.Name)), terminal.Dash(shortName(vm.Host)), vm.StateText(), strconv.Itoa(vm.Priority),
				terminal.Dash(shortName(cmp.Or(vm.Target, vm.UnpluggedTarget))), vm.protectionCell(),
			})
		}
		reasons := terminal.Printer{Style: style}
		for _, group := range GroupByReason(vms) {
			reasons.Problem(group.Text(), group.Reason.Advice)
		}
		printList(&p, table, &reasons, summary, len(list.Protection) > 1)
	}
	return p.Print(w)
}

func (vm VMProtection) protectionCell() string {
	text := string(vm.Protection)
	if len(vm.Reasons) > 0 {
		text += ": " + string(vm.Reasons[0].Kind)
	}
	switch {
	case vm.Protection == ProtectionFull:
		return terminal.Green.Paint(text)
	case vm.Protection == ProtectionNone:
		return terminal.Red.Paint(text)
	case vm.Protection.IsLacking():
		return terminal.Yellow.Paint(text)
	}
	return text
}

// HostListText writes a table for each front-end, then the reasons, and then the summary.
func HostListText(w io.Writer, list HostList, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	for _, summary := range list.Protection {
		table := terminal.Table{{"HOST", "OPENNEBULA", "HEARTBEATS", "FENCED BY", "VMS", "PROTECTED", "ROOM ELSEWHERE"}}
		reasons := terminal.Printer{Style: style}
		isPrinted := map[Reason]bool{}
		for _, h := range list.Hosts {
			if h.Service != summary.Service {
				continue
			}
			table = append(table, h.row(summary.Unknown == ""))
			for _, reason := range h.Reasons {
				if !isPrinted[reason] {
					isPrinted[reason] = true
					reasons.Problem(reason.Text, reason.Advice)
				}
			}
		}
		printList(&p, table, &reasons, summary, len(list.Protection) > 1)
	}
	return p.Print(w)
}

func (h HostProtection) row(hasVerdicts bool) []string {
	heartbeats := string(h.Heartbeats)
	if h.Lost {
		heartbeats = terminal.Red.Paint(heartbeats + ", lost")
	}
	var methods []string
	for _, method := range h.Fencing {
		methods = append(methods, string(method))
	}
	room := terminal.Green.Paint("yes")
	switch {
	case h.VMs.Wanted() == 0, h.Lost, !hasVerdicts:
		room = "-"
	case h.WithoutRoom > 0:
		room = terminal.Red.Paint(fmt.Sprintf("not for %d %s", h.WithoutRoom, phrase.Plural(h.WithoutRoom, "VM", "VMs")))
	}
	protected := "-"
	if hasVerdicts {
		protected = fmt.Sprintf("%d of %d", h.VMs.Protected, h.VMs.Wanted())
	}
	return []string{
		terminal.Bold.Paint(shortName(h.Name)), h.State, heartbeats, terminal.Dash(strings.Join(methods, ", ")),
		strconv.Itoa(h.VMs.Wanted() + h.VMs.Excluded), protected, room,
	}
}

func printList(p *terminal.Printer, table terminal.Table, reasons *terminal.Printer, summary ProtectionSummary, withService bool) {
	const noticeableAge = 10 // seconds
	if len(table) > 1 {
		p.Table(table)
	}
	p.Paragraph(reasons)
	text := summary.line(withService)
	if summary.Unknown == "" && summary.Age >= noticeableAge {
		text += " OpenNebula was read " + terminal.Duration(summary.Age) + " ago."
	}
	p.Line("")
	p.Wrap("", "", text, 0)
}
