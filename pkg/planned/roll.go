package planned

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// The methods of a roll.
const (
	MethodRoll       = "roll"        // StartRoll → Roll
	MethodResumeRoll = "roll-resume" // ResumeRoll → Roll
	MethodStopRoll   = "roll-stop"   // → Roll
)

// Key is that of the one row of RollTable and of PowerTable.
const Key = "plan"

// RollTable has the newest roll, also after its end.
var RollTable = table.Table[Roll]{Name: "roll"}

// StartRoll asks for a roll.
type StartRoll struct {
	Command      []string `json:",omitempty"`
	Reboot       bool     `json:",omitempty"` // also if the command does not ask for it
	CommandLimit time.Duration
	WaitLimit    time.Duration // of each other step
	DryRun       bool          `json:",omitempty"` // only return the plan
}

// ResumeRoll continues a roll that has halted.
type ResumeRoll struct {
	Accept bool // what is worse than before counts as normal from now on
}

// Step is one step of a plan. State stores the names.
type Step string

// The steps with which a node leaves, and comes back.
const (
	StepCheck   Step = "check"
	StepFlag    Step = "noout"
	StepGuests  Step = "guests"
	StepDrain   Step = "drain"
	StepCommand Step = "command"
	StepReboot  Step = "reboot"
	StepWait    Step = "wait"
	StepUndrain Step = "undrain"
)

// Evacuation is a node that is taken out of use, with what has to be undone for it.
type Evacuation struct {
	Node  core.NodeName
	Step  Step
	Since core.Time   // of Step
	Boot  core.BootID `json:",omitempty"` // that the step is for
	NoOut []string    `json:",omitempty"` // OSDs that get the flag, and did not have it
	Drain bool        `json:",omitempty"` // it was not drained before
	Waits string      `json:",omitempty"` // what Step waits for
}

// Roll goes through the nodes one after the other.
type Roll struct {
	StartRoll
	Away
	ID     string
	By     string
	Done   []core.NodeName `json:",omitempty"`
	Left   []core.NodeName `json:",omitempty"` // without Node
	Before Baseline
	// Try counts the resumptions. Begun is set by the node before it runs the command or reboots, so that
	// a stop comes either before that or after it.
	Try      int     `json:",omitempty"`
	Begun    bool    `json:",omitempty"`
	Result   *Result `json:",omitempty"`
	Halted   string  `json:",omitempty"` // why it waits for an operator
	Stopping string  `json:",omitempty"` // who has stopped it
	Ended    string  `json:",omitempty"` // how
	// Took has the seconds of each step on each node, from this roll or else from an earlier one.
	Took map[core.NodeName]map[Step]float64 `json:",omitempty"`
}

// Result is how the command or the order to reboot has ended on a node.
type Result struct {
	Failure        string `json:",omitempty"`
	RebootRequired bool   `json:",omitempty"`
}

// Baseline is how well the cluster was before a roll.
type Baseline struct {
	Problems   []string                 `json:",omitempty"`
	Nodes      map[core.NodeName]Health `json:",omitempty"`
	Candidates map[string]int           `json:",omitempty"` // nodes that run or could take each service
	Manager    bool                     `json:",omitempty"` // of Ceph
}

// Health counts what works on a node.
type Health struct{ Links, Storage, Uplinks, BMC, Watchdog int }

// Active reports whether the roll has begun and not ended.
func (r Roll) Active() bool { return r.ID != "" && r.Ended == "" }

// CurrentRoll returns the newest roll, or the zero one.
func CurrentRoll(s *core.State) Roll {
	row, _ := RollTable.Get(s, Key)
	return row.Value
}

// What returns what the roll does on each node.
func (r StartRoll) What() string {
	switch {
	case len(r.Command) == 0:
		return "reboot"
	case r.Reboot:
		return "`" + core.Truncate(strings.Join(r.Command, " "), 60) + "` and reboot"
	}
	return "`" + core.Truncate(strings.Join(r.Command, " "), 60) + "`"
}

// InOrder returns nodes in the order of a roll: those without services first, and the holder of a front-end
// last, so that it moves once.
func InOrder(s *core.State, nodes []core.NodeName) []core.NodeName {
	weight := map[core.NodeName]int{}
	for name, svc := range s.Services {
		if svc.Grant != nil {
			weight[svc.Grant.Node]++
		}
		if spec := s.Spec.Service(name); svc.Grant != nil && spec != nil && spec.IsFrontEnd() {
			weight[svc.Grant.Node] += len(s.Services)
		}
	}
	return slices.SortedFunc(slices.Values(nodes), func(a, b core.NodeName) int {
		if weight[a] != weight[b] {
			return weight[a] - weight[b]
		}
		return terminal.CompareNames(string(a), string(b))
	})
}

// Doing returns what happens with the node now.
func (a Evacuation) Doing() string {
	text := fmt.Sprintf(map[Step]string{
		StepCheck: "checking whether %s may leave", StepFlag: "setting noout for the OSDs of %s", StepGuests: "the virtual machines leave %s",
		StepDrain: "%s is being drained", StepCommand: "the command runs on %s", StepReboot: "%s reboots", StepWait: "waiting until %s is as before",
		StepUndrain: "%s takes services again", StepOff: "%s switches itself off", StepAsleep: "%s sleeps", StepWake: "%s is being switched on",
	}[a.Step], a.Node)
	if a.Waits != "" {
		text += ": " + a.Waits
	}
	return text
}

// Progress returns how far the roll is, in one line.
func (r Roll) Progress() string {
	switch {
	case r.Ended != "":
		return r.Ended
	case r.Halted != "":
		return fmt.Sprintf("%s at %s: %s", core.RollHalted, r.Node, r.Halted)
	}
	return fmt.Sprintf("node %d of %d: %s", len(r.Done)+1, len(r.Done)+1+len(r.Left), r.Doing())
}

// PlanText writes the steps of a roll that has not begun, with the times of the last one.
func PlanText(w io.Writer, r Roll, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	p.Wrap("", "", "On each node, in this order: "+r.What()+". The times are those of the last roll.", 0)
	steps := []Step{StepCheck, StepFlag, StepGuests, StepDrain, StepCommand, StepReboot, StepWait, StepUndrain}
	if len(r.Command) == 0 {
		steps = slices.DeleteFunc(steps, func(s Step) bool { return s == StepCommand })
	}
	t := terminal.Table{{"NODE"}}
	for _, step := range steps {
		t[0] = append(t[0], strings.ToUpper(string(step)))
	}
	for _, node := range append([]core.NodeName{r.Node}, r.Left...) {
		row := []string{terminal.Bold.Paint(string(node))}
		for _, step := range steps {
			if took, known := r.Took[node][step]; known {
				row = append(row, terminal.Duration(took))
			} else {
				row = append(row, "-")
			}
		}
		t = append(t, row)
	}
	p.Table(t)
	if !r.Reboot {
		p.Line("\nA node reboots only if it has /run/reboot-required after the command.")
	}
	return p.Print(w)
}
