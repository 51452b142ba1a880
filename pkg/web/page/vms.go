package page

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// vmsPerPage keeps the sections below the table within reach, and the updates small.
const vmsPerPage = 15

// vmTable is the section about VMs.
type vmTable struct {
	Warnings []string // about readings that are missing or out of date
	Age      string   // of a current reading, if that is noticeable
	HasVMs   bool     // before the selection
	Filters  []choice
	Hosts    []string
	Rows     []vmRow
	Count    string
	Previous string // links, or empty
	Next     string
}

// vmRow is one VM.
type vmRow struct {
	Key        string
	ID         int
	Name       string
	Link       string // to its details
	Service    string // empty if there is only one front-end
	State      label
	Host       string
	HostLink   string
	Protection label
	Reasons    []string
	PowerLoss  label
	Unplugged  label
	IsOutdated bool
}

// label is a short text with the colour of its urgency. It has no colour if that is empty.
type label struct {
	Text    string
	Urgency urgency
}

// VMs returns the table of VMs, or nil if keepone can't log in to any front-end.
func (v View) VMs() *vmTable {
	if !v.Cloud.IsExpected {
		return nil
	}
	index := v.index()
	t := &vmTable{Warnings: v.readingWarnings(), Age: v.readingAge(), HasVMs: len(index.all) > 0, Filters: filters}
	t.Hosts = slices.SortedFunc(maps.Keys(index.hosts), terminal.CompareNames)
	if v.Query.Host != "" && !slices.Contains(t.Hosts, v.Query.Host) {
		t.Hosts = append(t.Hosts, v.Query.Host)
	}
	found := index.selection(v.Query)
	q := v.Query
	q.Page = min(q.Page, max(0, len(found)-1)/vmsPerPage)
	first, end := q.Page*vmsPerPage, min(len(found), (q.Page+1)*vmsPerPage)
	for _, m := range found[first:end] {
		t.Rows = append(t.Rows, v.vmRow(m))
	}
	t.Count = phrase.CountWith(len(found), "VM", "VMs")
	if len(found) < len(index.all) {
		t.Count = fmt.Sprintf("%d of %s", len(found), phrase.CountWith(len(index.all), "VM", "VMs"))
	}
	if len(found) > vmsPerPage {
		t.Count += fmt.Sprintf(", showing %d to %d", first+1, end)
	}
	if first > 0 {
		t.Previous = q.onPage(q.Page - 1).Link()
	}
	if end < len(found) {
		t.Next = q.onPage(q.Page + 1).Link()
	}
	return t
}

// readingWarnings returns a sentence for each front-end whose VMs are not known, or only from an earlier time.
func (v View) readingWarnings() []string {
	if len(v.Cloud.Readings) == 0 {
		why := cmp.Or(v.Cloud.Problem, "OpenNebula is being read")
		if !v.Status.Quorum {
			why = "the cluster has no quorum"
		}
		return []string{terminal.WithFullStop("The VMs are not known yet: " + why)}
	}
	var warnings []string
	for _, reading := range v.Cloud.Readings {
		vms := "VMs"
		if len(v.Cloud.Readings) > 1 {
			vms = "VMs of " + reading.Service
		}
		switch {
		case reading.At.IsZero():
			warnings = append(warnings, terminal.WithFullStop(fmt.Sprintf("The %s are not known: %s", vms, reading.Problem)))
		case reading.Problem != "":
			warnings = append(warnings, fmt.Sprintf("The list of %s is from %s, and may be out of date: %s", vms, v.clock(reading.At), terminal.WithFullStop(reading.Problem)))
		}
	}
	return warnings
}

// readingAge returns when the oldest current reading was taken, if that was a minute or more ago.
func (v View) readingAge() string {
	oldest := v.Now
	for _, reading := range v.Cloud.Readings {
		if reading.Problem == "" && !reading.At.IsZero() && reading.At.Before(oldest) {
			oldest = reading.At
		}
	}
	if v.Now.Sub(oldest) < time.Minute {
		return ""
	}
	return "OpenNebula was read at " + v.clock(oldest) + "."
}

var protectionLabels = map[opennebula.Protection]label{
	opennebula.ProtectionFull:        {"protected", urgencyNone},
	opennebula.ProtectionBMCOnly:     {"only with the BMC", urgencySoon},
	opennebula.ProtectionStorageOnly: {"only by the storage fence", urgencySoon},
	opennebula.ProtectionNone:        {"not protected", urgencySoon},
	opennebula.ProtectionUnknown:     {"unknown", ""},
	opennebula.ProtectionExcluded:    {"excluded", ""},
}

func (v View) vmRow(m *vm) vmRow {
	row := vmRow{Key: m.key(), ID: m.ID, Name: m.Name, State: m.stateLabel(), Host: m.machine, IsOutdated: m.isOutdated}
	details := v.Query
	details.VM = row.Key
	row.Link = details.linkTo("vm")
	if len(v.Cloud.Readings) > 1 {
		row.Service = m.Service
	}
	if m.machine != "" {
		row.HostLink = Query{Host: m.machine}.Link()
	}
	if m.Now.Reason != "" {
		row.Reasons = []string{m.Now.Reason}
	}
	if !m.isUp() {
		return row
	}
	if m.isOutdated { // an old prediction is worthless
		row.Protection = label{Text: "not known now"}
		return row
	}
	row.Protection = protectionLabels[m.Protection]
	row.Protection.Text = cmp.Or(row.Protection.Text, string(m.Protection)) // from a later version
	for _, reason := range m.Reasons {
		row.Reasons = append(row.Reasons, reason.Text)
	}
	if m.Protection == opennebula.ProtectionExcluded {
		row.Reasons = []string{"its template has KEEPONE_RESTART = no"}
	}
	row.PowerLoss, row.Unplugged = m.targetLabel(m.powerLossTarget()), m.targetLabel(m.UnpluggedTarget)
	return row
}

var conditionUrgencies = map[opennebula.VMCondition]urgency{
	opennebula.VMRunning: urgencyNone, opennebula.VMDown: urgencyNow, opennebula.VMMayBeDown: urgencyNow,
	opennebula.VMRestarting: urgencyWait, opennebula.VMShutDown: urgencyWait,
}

func (m *vm) stateLabel() label {
	if m.Now.IsRestarted {
		return label{"restarted", urgencyNone}
	}
	return label{strings.ReplaceAll(strings.ToLower(m.StateText()), "_", " "), conditionUrgencies[m.Condition]}
}

// targetLabel returns what would become of a running VM in one kind of failure.
func (m *vm) targetLabel(target string) label {
	switch {
	case target != "":
		return label{Text: "restarts on " + target}
	case m.Protection == opennebula.ProtectionUnknown:
		return label{Text: "not known"}
	case m.Protection == opennebula.ProtectionExcluded:
		return label{Text: "stays off"}
	}
	return label{"stays down", urgencySoon}
}

// firstNames returns a list such as "db, mail, web and 4 more".
func firstNames(names []string) string {
	const most, maxBytes = 3, 40
	var shown []string
	for _, name := range names[:min(len(names), most)] {
		shown = append(shown, core.Truncate(name, maxBytes))
	}
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(shown, ", "), len(names)-most)
	}
	return strings.Join(shown, ", ")
}

// plainText returns a user's text without backquotes, which would mark a command.
func plainText(text string) string { return strings.ReplaceAll(text, "`", "'") }
