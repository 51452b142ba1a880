package plan

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

// RollStatus is how far a roll is.
type RollStatus struct {
	By   string `json:"by"`
	Node string `json:"node"` // whose turn it is
	// "check", "noout", "guests", "drain", "stop-guests", "command", "reboot", "wait", "undrain" or "start-guests"
	Step    string `json:"step"`
	Done    int    `json:"done"`    // number of nodes
	Left    int    `json:"left"`    // number of nodes after this one
	Halted  string `json:"halted"`  // why it waits for an operator, or empty
	Command string `json:"command"` // that runs as root on each node, quoted for a shell, with "(hidden)" for its arguments. Empty: none
}

func newRollStatus(r Roll) *RollStatus {
	return &RollStatus{
		By: r.By, Node: string(r.Node), Step: string(r.Step), Done: len(r.Done), Left: len(r.Left), Halted: r.Halted, Command: r.Public().CommandLine(),
	}
}

var haltedSteps = []string{"fix the cause", "Then: `keepone roll resume`", "To end the roll instead: `keepone roll stop`"}

func addRollProblem(r Roll, list *status.Problems) {
	if !r.Active() {
		return
	}
	node := []string{string(r.Node)}
	f := status.Finding{Kind: KindRoll, Subject: status.AboutCluster()}
	if r.Step != StepCheck { // before that the roll has not touched the node
		f.Expects = status.Expected{Absent: node}
	}
	headline, detail := r.progress()
	f.Title, f.Cause = status.Fact("%s", headline), detail
	switch r.State() {
	case RollHalted:
		f.Pressing = true
		f.Expects = status.Expected{Drained: node} // its loss is no longer planned
		f.Effect = "The roll's task on each node: " + r.What()
		f.Steps = haltedSteps
		list.AddAs(status.RankAtRisk, f)
	case RollStopping:
		list.Add(f)
	default:
		f.Title = status.Fact("a roll of %s is at %s", history.Person(r.By), headline)
		f.Effect = "The roll's task on each node: " + r.What()
		list.Add(f)
	}
}

// RollState is the state of a roll as a whole.
type RollState string

// The states of a roll.
const (
	RollPlanned  RollState = "planned"
	RollRunning  RollState = "running"
	RollHalted   RollState = "halted"
	RollStopping RollState = "stopping"
	RollStopped  RollState = "stopped"
	RollComplete RollState = "complete"
)

// State returns the state of the roll.
func (r Roll) State() RollState {
	switch {
	case r.ID == "":
		return RollPlanned
	case r.Ended != "" && r.Stopping != "":
		return RollStopped
	case r.Ended != "":
		return RollComplete
	case r.Stopping != "":
		return RollStopping
	case r.Halted != "":
		return RollHalted
	}
	return RollRunning
}

// RollReport is the output of the roll commands with -o json.
type RollReport struct {
	Schema int `json:"schema"`
	// null if there has been no roll
	Roll *RollDetails `json:"roll"`
}

// RollDetails describes the newest roll, or the plan of a dry run.
type RollDetails struct {
	// "planned" (a dry run), "running", "halted", "stopping", "stopped" or "complete"
	State     RollState       `json:"state"`
	Text      string          `json:"text"` // what happens now, why it has halted, or how it has ended
	By        string          `json:"by"`
	Command   string          `json:"command"`   // that runs as root on each node, quoted for a shell. Only a dry run has its arguments. Empty: none
	Argv      []string        `json:"argv"`      // the same as a list of strings
	Upgrade   bool            `json:"upgrade"`   // the command is that of --upgrade
	Reboot    bool            `json:"reboot"`    // each node reboots, also if the command does not require it
	Unmovable UnmovablePolicy `json:"unmovable"` // "refuse", "stop" or "wait"
	Nodes     []RollNode      `json:"nodes"`     // in the order of the roll
	// IDs of the VMs that the roll has shut down, and has not started again
	StoppedVMs []int `json:"stoppedVMs"`
	// only in a dry run
	Forecast *Forecast `json:"forecast,omitempty"`
}

// RollNode is one node of a roll.
type RollNode struct {
	Name     string `json:"name"`
	State    string `json:"state"` // "done", "current" or "pending"
	Step     string `json:"step"`  // of the current node, as in the status. Otherwise empty
	Rebooted bool   `json:"rebooted"`
	// the duration of each step, in this roll or else in an earlier one
	Seconds map[Step]float64 `json:"seconds"`
}

// IsDone reports whether the roll has finished with the node.
func (n RollNode) IsDone() bool { return n.State == nodeDone }

// The states of a RollNode.
const (
	nodeDone    = "done"
	nodeCurrent = "current"
	nodePending = "pending"
)

// NewRollReport describes a roll, which may be the zero one.
func NewRollReport(r Roll) RollReport {
	if r.Node == "" {
		return RollReport{Schema: status.Schema}
	}
	if r.State() != RollPlanned { // only its operator gets a plan
		r.StartRoll = r.Public()
	}
	details := &RollDetails{
		State: r.State(), By: r.By, Command: r.CommandLine(), Argv: append([]string{}, r.Command...), Upgrade: r.IsUpgrade(), Reboot: r.Reboot,
		Unmovable: cmp.Or(r.Unmovable, UnmovableRefuse), Nodes: rollNodes(r), StoppedVMs: append([]int{}, r.StoppedIDs()...), Forecast: r.Forecast,
	}
	if details.State != RollPlanned {
		details.Text = r.Progress()
	}
	return RollReport{Schema: status.Schema, Roll: details}
}

func rollNodes(r Roll) []RollNode {
	var nodes []RollNode
	add := func(name core.NodeName, state string, step Step) {
		node := RollNode{Name: string(name), State: state, Step: string(step), Rebooted: slices.Contains(r.Rebooted, name), Seconds: r.Took[name]}
		if node.Seconds == nil {
			node.Seconds = map[Step]float64{}
		}
		nodes = append(nodes, node)
	}
	for _, name := range r.Done {
		add(name, nodeDone, "")
	}
	switch r.State() {
	case RollComplete:
	case RollPlanned:
		add(r.Node, nodePending, "")
	default:
		add(r.Node, nodeCurrent, r.Step)
	}
	for _, name := range r.Left {
		add(name, nodePending, "")
	}
	return nodes
}

// RollText writes the state of a roll, which may be the zero one.
func RollText(w io.Writer, r Roll, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	if r.ID == "" {
		p.Line("There has been no roll. `keepone roll --help` shows how to start one.")
		return p.Print(w)
	}
	if r.State() == RollHalted {
		p.Problem(terminal.Capitalize(r.Progress()), strings.Join(haltedSteps, ". "))
	} else {
		p.Wrap("", "", terminal.Sentence(r.Progress()), 0)
	}
	t := terminal.Table{{"NODE", "STATE", "REBOOTED"}}
	for _, node := range rollNodes(r) {
		state, rebooted := node.State, "-"
		if node.State == nodeCurrent {
			state = fmt.Sprintf("%s at the step %s", r.State(), node.Step)
		}
		if node.Rebooted {
			rebooted = "yes"
		}
		t = append(t, []string{terminal.Bold.Paint(node.Name), state, rebooted})
	}
	p.Table(t)
	p.Line("\nStarted by %s.", r.By)
	if r.Active() {
		printCommand(&p, r.Public())
	} else if r.State() == RollStopped {
		p.Wrap("", "", "On each node: "+r.What()+".", 0)
	}
	if r.State() == RollRunning && len(r.StoppedVMs) > 0 {
		p.Wrap("", "", fmt.Sprintf("The roll starts %s again when %s is back.", VMsText(r.StoppedIDs()), r.Node), 0)
	}
	return p.Print(w)
}
