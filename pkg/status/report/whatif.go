package report

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// WhatIf is the output of `keepone what-if -o json`: a prediction.
type WhatIf struct {
	Schema  int    `json:"schema"`
	Lose    string `json:"lose"`
	BMCDead bool   `json:"bmcDead"`
	BMC     string `json:"bmc"` // why the node's BMC could not prove anything, or empty
	// true if its BMC may not work, so that keepone has to switch its outlets off
	ByOutlets bool    `json:"byOutlets,omitempty"`
	Leader    string  `json:"leader"`          // the leader after the loss. Another voter may be elected instead
	Election  float64 `json:"electionSeconds"` // approximate time without a leader. 0 if the leader stays
	NoAction  string  `json:"halted"`          // why keepone would do nothing (no quorum), or empty
	// why the node would not be powered off if it hung: what Ceph would lose. Empty if Ceph would lose nothing, or
	// if that is unknown
	NotPoweredOff string `json:"spared"`
	State         string `json:"state"` // of the lost node at the end
	// Ceph's monitors and OSDs that are lost with the node, such as "mon.n1" and "osd.0". Empty if there are none,
	// or if that is unknown
	Ceph     []string        `json:"ceph"`
	Services []WhatIfService `json:"services"`
	Steps    []WhatIfStep    `json:"steps"` // like events of the history
	// the prediction if the plug is pulled, so that the BMC has no power either. Missing with "--bmc-dead"
	Unplugged *WhatIfUnplugged `json:"unplugged,omitempty"`
	// the time that the machine would get if it only fell silent. Missing if keepone does not fence it for VMs, or if Pacemaker
	// or a fencing policy would not wait
	IfSilent *status.Verdict `json:"ifSilent,omitempty"`
	Extra    api.Extra       `json:"-"`
}

// plainWhatIf is the same type without its methods.
type plainWhatIf WhatIf

// MarshalJSON implements json.Marshaler.
func (w WhatIf) MarshalJSON() ([]byte, error) { return w.Extra.Encode(plainWhatIf(w)) }

// WhatIfUnplugged is the part of a prediction that differs if the machine's plug is pulled.
type WhatIfUnplugged struct {
	BMC      string          `json:"bmc"` // why no fence device could prove anything. Empty: a switched PDU could
	Services []WhatIfService `json:"services"`
}

// WhatIfService is the prediction for one service.
type WhatIfService struct {
	Name     string  `json:"name"`
	From     string  `json:"from"` // empty if the service is not running on any node now
	To       string  `json:"to"`   // empty: no node, or under Pacemaker one of "next"
	Running  bool    `json:"running"`
	Affected bool    `json:"hit"` // it runs on the lost node
	Proof    string  `json:"proof"`
	Phases   *Phases `json:"phases"`      // seconds, or null if it would not move
	CephWait float64 `json:"cephSeconds"` // the part of the phases in which Ceph recovers, or how long a service that stays waits for its disk
	// number of past starts from which "storage", "start" and "probe" are the medians
	PastStarts int          `json:"starts"`
	Missing    string       `json:"missing"` // what it would wait for, or why it would stop on another node
	Next       []string     `json:"next"`    // candidates after that, best first
	Vetoes     []WhatIfVeto `json:"vetoes"`
}

// WhatIfVeto is the reason why a node could not run a service.
type WhatIfVeto struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// WhatIfStep is an event that would follow.
type WhatIfStep struct {
	After float64 `json:"afterSeconds"`
	Kind  string  `json:"kind"`
	Text  string  `json:"text"`
}

// NewWhatIf returns the prediction for a loss, based on a daemon's snapshot.
func NewWhatIf(snapshot api.Snapshot, features []status.Feature, q whatif.Loss) (WhatIf, error) {
	q.ManagerExcludes = status.ExcludedNodes(snapshot, features)
	q.Manager = snapshot.Facts.Forecast
	a, err := whatif.Predict(snapshot.State, snapshot.Facts.View, snapshot.Facts.Now, q)
	if err != nil {
		return WhatIf{}, fmt.Errorf("what if %s were lost: %w", q.Node, err)
	}
	out := WhatIf{
		Schema: status.Schema, Lose: string(q.Node), BMCDead: q.BMCDead, BMC: a.BMC, ByOutlets: a.ByOutlets, Leader: string(a.Leader), Election: status.Seconds(a.Election),
		NoAction: a.Halted, State: string(a.NodeState), Services: []WhatIfService{}, Steps: []WhatIfStep{},
		Ceph: append([]string{}, q.Ceph.Lost...), IfSilent: status.IfSilent(snapshot, q.Node), NotPoweredOff: status.WhyNoPowerOff(snapshot, q.Node),
	}
	for _, o := range a.Services {
		out.Services = append(out.Services, whatIfService(snapshot.State, o))
	}
	for _, s := range a.Steps {
		e := s.Event
		e.Phases = nil // the service's entry contains the phases
		out.Steps = append(out.Steps, WhatIfStep{status.Seconds(s.After), string(e.Kind), history.Line(e)})
	}
	return out, nil
}

// NewWhatIfWithUnplugged is NewWhatIf with a second prediction for a pulled plug, unless q rules out all fence devices.
func NewWhatIfWithUnplugged(snapshot api.Snapshot, features []status.Feature, q whatif.Loss) (WhatIf, error) {
	out, err := NewWhatIf(snapshot, features, q)
	if err != nil || q.BMCDead {
		return out, err
	}
	q.Unplugged = true
	second, err := NewWhatIf(snapshot, features, q)
	out.Unplugged = &WhatIfUnplugged{BMC: second.BMC, Services: second.Services}
	return out, err
}

func whatIfService(s core.State, o whatif.Outcome) WhatIfService {
	out := WhatIfService{
		Name: string(o.Service), To: string(o.Holder), Running: o.Running, Affected: o.Held, Proof: string(o.Proof), PastStarts: o.PastStarts,
		Missing: o.Missing, Next: []string{}, Vetoes: []WhatIfVeto{},
	}
	if g := s.Services[o.Service].Grant; g != nil {
		out.From = string(g.Node)
	}
	if o.Held && o.Running {
		out.Phases = newEvent(core.Event{Phases: &o.Phases}).Phases
	}
	if o.Running {
		out.CephWait = status.Seconds(o.CephWait)
	}
	for _, name := range o.Candidates {
		out.Next = append(out.Next, string(name))
	}
	for _, name := range slices.Sorted(maps.Keys(o.Vetoes)) {
		if name != core.NodeName(out.From) {
			out.Vetoes = append(out.Vetoes, WhatIfVeto{string(name), o.Vetoes[name]})
		}
	}
	return out
}

// WhatIfText writes a WhatIf as text.
func WhatIfText(w io.Writer, a WhatIf, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	p.Wrap("", "", terminal.Bold.Paint("Prediction: "+a.Lose+" is lost now.")+a.conditions()+" Nothing is changed.", 0)
	if a.NoAction != "" {
		p.Problem("keepone would do nothing: "+a.NoAction, "")
	}
	halted := a.NoAction != ""
	t := terminal.Table{{"SERVICE", "NOW ON", "MOVES TO", "PROOF", "DOWN FOR", "NEXT CANDIDATES"}}
	for _, s := range a.Services {
		then, about := destinationCell(s, halted), "-"
		if s.Phases != nil {
			about = terminal.Duration(s.Phases.Total)
		}
		t = append(t, []string{terminal.Bold.Paint(s.Name), terminal.Dash(s.From), then, terminal.Dash(s.Proof), about, terminal.Dash(strings.Join(s.Next, " "))})
	}
	p.Table(t)
	remarks := terminal.Printer{Style: style}
	for _, s := range a.Services {
		printWhatIfRemarks(&remarks, s, a)
	}
	if a.NotPoweredOff != "" {
		remarks.Problem(fmt.Sprintf("If %s hangs instead, keepone does not power it off: %s", a.Lose, a.NotPoweredOff), "")
	} else if a.IfSilent != nil {
		remarks.Wrap("", "", fmt.Sprintf("If %s only falls silent, keepone leaves it and its VMs alone at first, because %s.", a.Lose, a.IfSilent.Reason), 0)
	}
	p.Paragraph(&remarks)
	if len(a.Steps) > 0 {
		p.Line("\nSteps:")
	}
	for _, step := range a.Steps {
		p.Wrap(fmt.Sprintf("  %7.2f s  ", step.After), "             ", step.Text, 13)
	}
	return p.Print(w)
}

// UnpluggedText writes what would become of the services if the plug were pulled. a.Unplugged must be set.
func UnpluggedText(w io.Writer, a WhatIf, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	heading := terminal.Bold.Paint("If the plug of "+a.Lose+" is pulled,") + " its BMC does not respond either."
	if a.Unplugged.BMC == "" {
		heading = terminal.Bold.Paint("If the plug of "+a.Lose+" is pulled,") + " keepone fences it by its switched PDU."
	}
	p.Wrap("", "", heading, 0)
	for _, s := range a.Unplugged.Services {
		switch {
		case s.Missing != "":
			p.Problem(fmt.Sprintf("%s would be down. Reason: %s", s.Name, s.Missing), "")
		case s.Phases != nil:
			p.Wrap("", "", fmt.Sprintf("%s would run again on %s after %s, with the proof %s.", s.Name, s.To, terminal.Duration(s.Phases.Total), s.Proof), 0)
		case s.Affected:
			p.Wrap("", "", fmt.Sprintf("%s would run again on %s.", s.Name, terminal.Names(s.Next, "or")), 0)
		case s.CephWait > 0:
			p.Wrap("", "", fmt.Sprintf("%s would wait for its disk for about %s.", s.Name, terminal.Duration(s.CephWait)), 0)
		}
	}
	if !slices.ContainsFunc(a.Unplugged.Services, func(s WhatIfService) bool { return s.Affected || s.Missing != "" }) {
		p.Line("No service would move.")
	}
	_, err := io.WriteString(w, "\n"+p.String())
	return err
}

// conditions returns what the prediction assumes.
func (a WhatIf) conditions() string {
	text := ""
	if a.BMC != "" {
		text += " Its BMC can't prove that it is off: " + a.BMC + "."
	}
	if a.ByOutlets {
		text += " No BMC is known to work there, and its outlets stay on, so keepone waits as for a machine that hangs."
	}
	if a.Election > 0 {
		text += fmt.Sprintf(" It is the leader, so another one is elected first (about %s).", terminal.Duration(a.Election))
	}
	return text
}

func destinationCell(s WhatIfService, halted bool) string {
	switch {
	case halted && s.Missing != "":
		return terminal.Red.Paint("goes down: no quorum")
	case !s.Affected && s.Missing != "":
		return terminal.Red.Paint("goes down")
	case !s.Affected && s.To == s.From:
		return "stays"
	case s.Affected && s.To == "" && s.Missing == "":
		return terminal.Green.Paint(strings.Join(s.Next, " or ")) // Pacemaker chooses
	case s.To == "" || s.Missing != "":
		return terminal.Red.Paint("NOWHERE")
	}
	return terminal.Green.Paint(s.To)
}

func printWhatIfRemarks(p *terminal.Printer, s WhatIfService, a WhatIf) {
	if s.Missing != "" && a.NoAction == "" {
		how := "stays down"
		if !s.Affected {
			how = "goes down"
		}
		p.Problem(fmt.Sprintf("%s %s. Reason: %s", s.Name, how, s.Missing), "")
	}
	for _, veto := range s.Vetoes {
		p.Problem(fmt.Sprintf("%s can't run %s: %s", veto.Node, s.Name, veto.Reason), "")
	}
	switch {
	case s.Phases == nil:
	case s.PastStarts == 0:
		p.Wrap("", "", "The history has no start of "+s.Name+", so the time does not include its start.", 0)
	default:
		p.Wrap("", "", fmt.Sprintf("Time for %s: detect %s and fence %s from the cluster document, storage %s, start %s and probe %s from %d past starts (medians).",
			s.Name, terminal.Duration(s.Phases.Detect), terminal.Duration(s.Phases.Fence), terminal.Duration(s.Phases.Storage), terminal.Duration(s.Phases.Start), terminal.Duration(s.Phases.Probe), s.PastStarts), 0)
	}
	switch {
	case s.CephWait == 0:
	case !s.Affected:
		p.Wrap("", "", fmt.Sprintf("%s waits for its disk for about %s, because Ceph loses %s.", s.Name, terminal.Duration(s.CephWait), strings.Join(a.Ceph, ", ")), 0)
	default:
		p.Wrap("", "", fmt.Sprintf("Ceph needs about %s of this: it loses %s.", terminal.Duration(s.CephWait), strings.Join(a.Ceph, ", ")), 0)
	}
}
