package plan

import (
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Forecast is what a dry run has found out.
type Forecast struct {
	VMs     []VMForecast `json:"vms"`     // those that can't migrate, or only with a copy of their disks
	Notes   []string     `json:"notes"`   // what else the operator should know
	Refusal string       `json:"refusal"` // why the roll would be refused, or empty
}

// VMForecast says what a roll would do about one VM.
type VMForecast struct {
	Node string `json:"node"`
	ID   int    `json:"id"` // in OpenNebula. -1: OpenNebula has not created it
	Name string `json:"name"`
	// "blocks" (its node can't leave), "stop" (it is shut down and started again), "ends" (with a reboot of its node), or
	// "copy" (it migrates with its disks)
	Action VMAction `json:"action"`
	Reason string   `json:"reason"`
}

// VMAction is what a roll does about a VM.
type VMAction string

// The actions.
const (
	VMBlocks VMAction = "blocks"
	VMStop   VMAction = "stop"
	VMEnds   VMAction = "ends"
	VMCopy   VMAction = "copy"
)

// vmHeadings introduces the VMs with each action, in the order of the text.
var vmHeadings = []struct {
	action VMAction
	text   string
}{
	{VMCopy, "These VMs migrate with a copy of their disks, which takes longer:"},
	{VMStop, "These VMs can't migrate. The roll shuts them down, and starts them again when their node is back:"},
	{VMEnds, "These VMs stop if their node reboots, and keepone does not start them again:"},
	{VMBlocks, "These VMs can't migrate, and their node can't leave while they run:"},
}

// PlanText writes the steps of a roll that has not begun, with the times of the last one, and its Forecast.
func PlanText(w io.Writer, r Roll, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	printCommand(&p, r.StartRoll)
	printOrder(&p, r)
	if r.Forecast == nil {
		return p.Print(w)
	}
	for _, heading := range vmHeadings {
		t := terminal.Table{{"NODE", "ID", "VM", "REASON"}}
		for _, vm := range r.Forecast.VMs {
			if vm.Action == heading.action {
				t = append(t, []string{vm.Node, idText(vm.ID), vm.Name, vm.Reason})
			}
		}
		if len(t) > 1 {
			p.Line("")
			p.Wrap("", "", heading.text, 0)
			p.Table(t)
		}
	}
	for _, note := range r.Forecast.Notes {
		p.Line("")
		p.Wrap("", "", terminal.WithFullStop(note), 0)
	}
	return p.Print(w)
}

func idText(id int) string {
	if id < 0 {
		return "-"
	}
	return strconv.Itoa(id)
}

// printOrder adds the nodes in their order. It adds a table of the steps if an earlier roll has measured them.
func printOrder(p *terminal.Printer, r Roll) {
	nodes := append([]core.NodeName{r.Node}, r.Left...)
	p.Line("")
	if len(r.Took) == 0 {
		p.Wrap("", "", "The order is "+strings.Join(nodeStrings(nodes), ", ")+".", 0)
		return
	}
	steps := []Step{StepCheck, StepFlag, StepMoveVMs, StepDrain, StepCommand, StepReboot, StepWait, StepUndrain}
	if len(r.Command) == 0 {
		steps = slices.DeleteFunc(steps, func(s Step) bool { return s == StepCommand })
	}
	t := terminal.Table{{"NODE"}}
	for _, step := range steps {
		t[0] = append(t[0], strings.ToUpper(string(step)))
	}
	for _, node := range nodes {
		row := []string{terminal.Bold.Paint(string(node))}
		for _, step := range steps {
			cell := "-"
			if seconds, known := r.Took[node][step]; known {
				cell = terminal.Duration(seconds)
			}
			row = append(row, cell)
		}
		t = append(t, row)
	}
	p.Line("The order, with the times of earlier rolls:")
	p.Table(t)
}

func nodeStrings(nodes []core.NodeName) []string {
	var names []string
	for _, node := range nodes {
		names = append(names, string(node))
	}
	return names
}
