package opennebula

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// MethodReconcile finds what OpenNebula has to repair, and repairs it: Reconcile → Progress lines →
// Reconciled.
const MethodReconcile = "opennebula-reconcile"

// Reconcile requests a list of what needs repair in OpenNebula after the loss of its front-end or of a host.
type Reconcile struct {
	Service core.ServiceName
	Apply   bool // run the commands
	// Checked lists hosts that keepone can't query for their running VMs, and that an operator has checked.
	Checked []string `json:",omitempty"`
}

// Reconciled contains the findings, and with Apply the result of each command.
type Reconciled struct {
	Findings []Finding
}

// Finding is one thing that the loss of the front-end or of a host has left in OpenNebula.
type Finding struct {
	Host string        // in OpenNebula
	Node core.NodeName // the node or [[host]]; empty: none has the host's name
	VM   int           // its ID; NoVM: the finding is about the host
	Name string        // of the VM
	// Object names a backup job or a service of OneFlow, such as "service shop". Such a finding has no host and no VM.
	Object  string `json:",omitempty"`
	State   string // of the VM or the host, as OpenNebula shows it
	Reason  string
	Command string // as an operator types it; may be empty
	Needs   Needs
	Done    bool   // Command was run
	Failure string // why Command failed
}

// NoVM is the VM of a finding about a host.
const NoVM = -1

// Needs is the kind of action that a finding needs.
type Needs string

// The values of Needs.
const (
	NeedsWait     Needs = "wait"     // OpenNebula or keepone is about to repair it
	NeedsCommand  Needs = "command"  // Command repairs it, and is safe
	NeedsOperator Needs = "operator" // an operator has to check what Reason says first
)

// Text names the finding in one line.
func (f Finding) Text() string { return f.Subject() + ": " + f.Reason }

// Subject names what the finding is about, with its state.
func (f Finding) Subject() string {
	switch {
	case f.Object != "":
		return fmt.Sprintf("%s (%s)", f.Object, f.State)
	case f.VM == NoVM:
		return fmt.Sprintf("host %s (%s)", f.Host, f.State)
	}
	return fmt.Sprintf("VM %s on %s (%s)", f.Name, f.Host, f.State)
}

// RepairsLeft is what a front-end's holder reports for the status.
type RepairsLeft struct {
	Count int
	First string // finding
	// Named contains the first findings.
	Named []NamedRepair `json:",omitempty"`
}

// NamedRepair is a finding in the status.
type NamedRepair struct{ Subject, Command string }

// maxNamedRepairs limits the report of a node.
const maxNamedRepairs = 12

// Add counts a finding.
func (l *RepairsLeft) Add(f Finding) {
	l.Count++
	f.Name = strings.ReplaceAll(core.Truncate(f.Name, maxNameLen), "`", "'") // backquotes mark commands
	f.Object = strings.ReplaceAll(f.Object, "`", "'")
	if l.First == "" {
		l.First = f.Text()
	}
	if len(l.Named) < maxNamedRepairs {
		l.Named = append(l.Named, NamedRepair{Subject: f.Subject(), Command: f.Command})
	}
}

// steps returns what an operator can do.
func (l RepairsLeft) steps(service string) []string {
	steps := []string{"`keepone opennebula reconcile " + service + "` says what to check before each command. With --apply it runs those that are safe"}
	for _, named := range l.Named {
		if named.Command == "" {
			steps = append(steps, "For "+named.Subject+": wait")
		} else {
			steps = append(steps, fmt.Sprintf("For %s: `%s`", named.Subject, named.Command))
		}
	}
	return steps
}

// Repairs is the output of `keepone opennebula reconcile -o json`.
type Repairs struct {
	Schema   int      `json:"schema"`
	Service  string   `json:"service"`
	Bad      int      `json:"bad"`      // number of findings that need a command or an operator
	Findings []Repair `json:"findings"` // with "--apply": the commands that were run, and what is left
}

// Repair is one finding.
type Repair struct {
	Host string `json:"host"` // OpenNebula's name of the host
	// the node or "[[host]]". Empty: the cluster document has neither
	Node string `json:"node"`
	VM   int    `json:"vm"`   // ID of the VM. -1: the finding is about the host
	Name string `json:"name"` // of the VM, or empty
	// a backup job or a service that `oneflow` lists, such as "service shop", or empty. With one, "host" is empty and "vm" is -1
	Object string `json:"object"`
	// of the VM or the host, as OpenNebula names it. "not in OpenNebula": the VM runs there, and
	// OpenNebula does not know it. "not asked": keepone does not know which VMs run on the host
	State  string `json:"state"`
	Reason string `json:"reason"` // what is wrong
	// it repairs that or, if an operator is needed, shows more. May be empty
	Command string `json:"command"`
	// "command" ("--apply" runs it), "operator" (check what "reason" says first) or "wait"
	// (OpenNebula or keepone is still working on it)
	Needs   string `json:"needs"`
	Done    bool   `json:"done"`    // the command was run
	Failure string `json:"failure"` // why it failed, or empty

	text string
}

// NewRepairs returns the report for a daemon's response.
func NewRepairs(service core.ServiceName, found Reconciled) Repairs {
	r := Repairs{Schema: status.Schema, Service: string(service), Findings: []Repair{}}
	for _, f := range found.Findings {
		r.Findings = append(r.Findings, Repair{
			f.Host, string(f.Node), f.VM, f.Name, f.Object, f.State, f.Reason, f.Command, string(f.Needs), f.Done, f.Failure, f.Text(),
		})
		if f.Needs != NeedsWait && !f.Done {
			r.Bad++
		}
	}
	return r
}

// Commands returns the commands that keepone can run, and whether one of them powers a host off.
func (r Repairs) Commands() (commands []string, fences bool) {
	for _, f := range r.Findings {
		if f.Needs == string(NeedsCommand) && !f.Done {
			commands = append(commands, f.Command)
			fences = fences || strings.HasPrefix(f.Command, "keepone fence ")
		}
	}
	return commands, fences
}

// RepairsText writes Repairs as text.
func RepairsText(w io.Writer, r Repairs, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	for _, group := range []struct {
		title   string
		color   terminal.Color
		belongs func(Repair) bool
	}{
		{"Done:", terminal.Green, func(f Repair) bool { return f.Done }},
		{"Failed:", terminal.Red, func(f Repair) bool { return f.Failure != "" }},
		{"To repair with `--apply`, or by hand:", terminal.Yellow, func(f Repair) bool { return !f.Done && f.Failure == "" && f.Needs == string(NeedsCommand) }},
		{"To check by hand first:", terminal.Red, func(f Repair) bool { return f.Failure == "" && f.Needs == string(NeedsOperator) }},
		{"OpenNebula or keepone is still working on it:", "", func(f Repair) bool { return f.Needs == string(NeedsWait) }},
	} {
		title := false
		for _, f := range r.Findings {
			if !group.belongs(f) {
				continue
			}
			if !title {
				title = true
				p.Line("\n%s", group.color.Paint(group.title))
			}
			if f.Command != "" {
				p.Line("  %s", terminal.Bold.Paint(f.Command))
			}
			text := f.text
			if f.Failure != "" {
				text += ". It failed: " + f.Failure
			}
			p.Wrap("      ", "      ", terminal.WithFullStop(text), 6)
		}
	}
	if len(r.Findings) == 0 {
		p.Line("Nothing is left to repair in OpenNebula.")
	}
	if slices.ContainsFunc(r.Findings, func(f Repair) bool { return !f.Done && strings.HasPrefix(f.Command, "one") }) {
		p.Line("\nOpenNebula's commands, such as `onevm`, are in the front-end's container.")
	}
	return p.Print(w)
}
