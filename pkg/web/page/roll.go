package page

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// rollTable is the section about a roll that is in progress.
type rollTable struct {
	By      string
	Command string // empty if the roll only reboots or upgrades
	What    string
	Steps   []string
	Nodes   []rollRow
}

// rollRow is one node, with a cell for each step.
type rollRow struct {
	Name  string
	State label
	Cells []rollCell
}

type rollCell struct {
	label
	Step string
}

// rollStep is a column of the table.
type rollStep struct {
	step plan.Step
	name string
}

var rollSteps = []rollStep{
	{plan.StepCheck, "Check"},
	{plan.StepFlag, "Set noout"},
	{plan.StepMoveVMs, "Migrate VMs"},
	{plan.StepDrain, "Drain"},
	{plan.StepStopVMs, "Shut down VMs"},
	{plan.StepCommand, "Command"},
	{plan.StepReboot, "Reboot"},
	{plan.StepWait, "Recover"},
	{plan.StepUndrain, "Undrain"},
	{plan.StepStartVMs, "Start VMs"},
}

// RollTable returns the nodes and steps of the current roll, or nil if there is none.
func (v View) RollTable() *rollTable {
	r := v.Roll
	if r == nil {
		return nil
	}
	t := &rollTable{By: history.Person(r.By), Command: r.Command, What: "runs this command as root on each node"}
	switch {
	case r.Upgrade:
		t.Command, t.What = "", "upgrades the packages of each node"
	case r.Command == "":
		t.What = "reboots each node"
	}
	steps := slices.DeleteFunc(slices.Clone(rollSteps), func(s rollStep) bool {
		if s.step == plan.StepStopVMs || s.step == plan.StepStartVMs {
			return r.Unmovable != plan.UnmovableStop
		}
		return s.step == plan.StepCommand && r.Command == ""
	})
	for _, s := range steps {
		t.Steps = append(t.Steps, s.name)
	}
	for _, node := range r.Nodes {
		t.Nodes = append(t.Nodes, rollRowOf(node, r.State, steps))
	}
	return t
}

func rollRowOf(node plan.RollNode, state plan.RollState, steps []rollStep) rollRow {
	row := rollRow{Name: node.Name, State: label{Text: node.State}}
	current := slices.IndexFunc(steps, func(s rollStep) bool { return string(s.step) == node.Step })
	now := label{"now", urgencyWait}
	switch {
	case node.Step != "" && state == plan.RollHalted:
		row.State, now = label{"halted", urgencySoon}, label{"halted", urgencySoon}
	case node.Step != "":
		row.State = label{string(state), urgencyWait}
	case node.IsDone():
		row.State.Urgency = urgencyNone
		current = len(steps)
	}
	for i, s := range steps {
		cell := rollCell{Step: s.name}
		seconds, isMeasured := node.Seconds[s.step]
		switch {
		case i == current:
			cell.label = now
		case i > current:
		case !isMeasured || (s.step == plan.StepReboot && !node.Rebooted):
			cell.Text = "skipped"
		default:
			cell.label = label{terminal.Duration(seconds), urgencyNone}
		}
		row.Cells = append(row.Cells, cell)
	}
	return row
}
