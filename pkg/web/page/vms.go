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
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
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
	if m.waitsFor != "" {
		row.Reasons = []string{m.waitsFor}
	}
	if !m.isRunning() || m.isOutdated { // an old prediction is worthless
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

func (m *vm) stateLabel() label {
	switch m.condition {
	case down:
		return label{"down", urgencyNow}
	case maybeDown:
		return label{"may be down", urgencyNow}
	case restarting:
		return label{"restarting", urgencyWait}
	case offWithHost:
		return label{Text: "off with its host"}
	case shutDown:
		return label{"shut down by keepone", urgencyWait}
	case restarted:
		return label{"restarted", urgencyNone}
	case asRead:
	}
	state := label{Text: strings.ReplaceAll(strings.ToLower(m.State), "_", " ")}
	switch {
	case m.isOutdated:
		state.Text += "?"
	case state.Text == "running":
		state.Urgency = urgencyNone
	}
	return state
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

// protectionCard returns a card about the VMs that lack protection. The status only counts them. It returns false if
// there are none, or if another card explains them.
func (v View) protectionCard() (status.Card, bool) {
	const maxGroups = 3
	index := v.index()
	lacking := make([]opennebula.VMProtection, 0, index.counts.Unprotected)
	names := make([]string, 0, index.counts.Unprotected)
	for _, m := range index.all {
		if m.isLacking() && m.Protection != opennebula.ProtectionUnknown {
			lacking = append(lacking, *m.VMProtection)
			names = append(names, m.Name)
		}
	}
	isExplained := v.Status.Maintenance != nil || slices.ContainsFunc(v.Status.Cards, explainsProtection)
	if !index.isCurrent || len(lacking) == 0 || isExplained {
		return status.Card{}, false
	}
	c := status.Card{ID: opennebula.KindUnprotected.ID, Severity: core.SeverityInfo, Title: phrase.CountWith(len(lacking), "VM is", "VMs are") + " not fully protected"}
	if index.counts.Unprotected == len(lacking) {
		c.Title = phrase.CountWith(len(lacking), "VM is", "VMs are") + " not protected"
	}
	c.Title += ": " + plainText(firstNames(names))
	if index.atRisk > 0 { // as in notifications
		c.Severity = core.SeverityWarning
	}
	groups := opennebula.GroupByReason(lacking)
	var reasons []string
	for _, group := range groups[:min(len(groups), maxGroups)] {
		reasons = append(reasons, terminal.WithFullStop(namesOrCount(group)+": "+group.Reason.Text))
	}
	c.Steps = adviceFor(groups, maxGroups)
	if len(groups) > maxGroups {
		reasons = append(reasons, "The list of VMs shows further reasons.")
	}
	c.Text = strings.Join(reasons, " ")
	return c, true
}

// adviceFor returns a sentence for each of the first groups whose reason has an advice.
func adviceFor(groups []opennebula.ReasonGroup, most int) []string {
	var advice []string
	for _, group := range groups[:min(len(groups), most)] {
		if group.Reason.Advice != "" {
			advice = append(advice, terminal.WithFullStop("For "+namesOrCount(group)+": "+group.Reason.Advice))
		}
	}
	return advice
}

// namesOrCount names the VMs of a small group, and counts those of a large one.
func namesOrCount(group opennebula.ReasonGroup) string {
	const most = 3
	if group.Count > most {
		return phrase.CountWith(group.Count, "VM", "VMs")
	}
	return group.VMs()
}

// explainsProtection reports whether a card is about something that reduces the protection of VMs while it lasts.
func explainsProtection(c status.Card) bool {
	kinds := []*status.Kind{status.KindLost, status.KindVMs, status.KindDrained, status.KindPower, status.KindQuorum, plan.KindRoll}
	return slices.Contains(kinds, status.KindOf(c.ID))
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
