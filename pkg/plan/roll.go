package plan

import (
	"maps"
	"slices"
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

// RollTable contains the newest roll, even after it has finished.
var RollTable = table.Table[Roll]{Name: "roll"}

// StartRoll requests a roll.
type StartRoll struct {
	Command      []string `json:",omitempty"`
	Reboot       bool     `json:",omitempty"` // also if the command does not require it
	CommandLimit time.Duration
	WaitLimit    time.Duration   // of each other step
	DryRun       bool            `json:",omitempty"` // only return the plan
	Unmovable    UnmovablePolicy `json:",omitempty"` // empty: UnmovableRefuse
}

// UnmovablePolicy says what a roll does about VMs that can't migrate.
type UnmovablePolicy string

// The policies.
const (
	UnmovableRefuse UnmovablePolicy = "refuse" // the roll does not start
	UnmovableStop   UnmovablePolicy = "stop"   // it shuts them down, and starts them when their node is back
	UnmovableWait   UnmovablePolicy = "wait"   // it tries their migration, and waits until they have left
)

// UnmovablePolicies lists the policies.
var UnmovablePolicies = []UnmovablePolicy{UnmovableRefuse, UnmovableStop, UnmovableWait}

// ResumeRoll continues a roll that has halted.
type ResumeRoll struct {
	Accept bool // what is worse than before counts as normal from now on
}

// Step is one step of a plan. State stores the names.
type Step string

// The steps with which a node leaves, and comes back. With UnmovableStop a roll also has StepStopVMs and StepStartVMs.
const (
	StepCheck   Step = "check"
	StepFlag    Step = "noout"
	StepMoveVMs Step = "guests"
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

// Roll processes the nodes one after the other.
//
// A node of the previous release drops the fields that it does not know when it writes the row. A new field therefore
// needs the new level, unless its loss is harmless.
type Roll struct {
	StartRoll
	Evacuation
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
	// Took contains the seconds of each step on each node, from this roll or else from an earlier one.
	Took map[core.NodeName]map[Step]float64 `json:",omitempty"`

	// Rebooted lists the nodes that have rebooted in this roll.
	Rebooted []core.NodeName `json:",omitempty"`
	// PausedSince is when the step began to wait for something that its timeout does not apply to. 0: it does not.
	PausedSince core.Time `json:",omitempty"`
	// StoppedVMs lists the VMs of Node that the roll has to start again. A VM is recorded before its shutdown.
	StoppedVMs map[core.ServiceName][]int `json:",omitempty"`
	// StoppedTurn is core.TurnedBack.At of each front-end when the first of those VMs was recorded.
	StoppedTurn map[core.ServiceName]core.Time `json:",omitempty"`
	// Touched and CommandDone outlast a resumption that evacuates Node again.
	Touched     bool `json:",omitempty"` // its command or its reboot has begun
	CommandDone bool `json:",omitempty"` // its command has succeeded, and only the reboot is left
	// GivesBack is set while a halted roll returns Node to use, because a service has no other node.
	GivesBack bool `json:",omitempty"`

	// Forecast is only in the response to a dry run. It is never stored.
	Forecast *Forecast `json:",omitempty"`
}

// Result is the result of the command or of the reboot request on a node.
type Result struct {
	Failure        string `json:",omitempty"`
	RebootRequired bool   `json:",omitempty"`
}

// Baseline is the health of the cluster before a roll.
type Baseline struct {
	Problems   []string                 `json:",omitempty"`
	Nodes      map[core.NodeName]Health `json:",omitempty"`
	Candidates map[string]int           `json:",omitempty"` // nodes that run or could take over each service
	Manager    bool                     `json:",omitempty"` // of Ceph
}

// Health counts what works on a node.
type Health struct{ Links, Storage, Uplinks, BMC, Watchdog int }

// CurrentRoll returns the newest roll, or the zero one.
func CurrentRoll(s *core.State) Roll {
	row, _ := RollTable.Get(s, Key)
	return row.Value
}

// Active reports whether the roll has begun and not finished.
func (r Roll) Active() bool { return r.ID != "" && r.Ended == "" }

// IsBusy reports whether a boot of a node has begun the roll's command or its reboot, and has reported no result.
func (r Roll) IsBusy(node core.NodeName, boot core.BootID) bool {
	isThatBoot := r.Node == node && r.Boot == boot
	return isThatBoot && r.Begun && r.Result == nil
}

// StoppedIDs returns the IDs in StoppedVMs, sorted.
func (r Roll) StoppedIDs() []int {
	return slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(r.StoppedVMs))...)))
}

// InOrder returns nodes in the order of a roll: those without services first, and the holder of a front-end
// last, so that it moves once.
func InOrder(s *core.State, nodes []core.NodeName) []core.NodeName {
	byName := func(a, b core.NodeName) int { return terminal.CompareNames(string(a), string(b)) }
	return Reorder(s, slices.SortedFunc(slices.Values(nodes), byName))
}

// Reorder is InOrder for the rest of a roll, after services may have moved. Nodes with equal services keep their order.
func Reorder(s *core.State, nodes []core.NodeName) []core.NodeName {
	weight := map[core.NodeName]int{}
	for _, spec := range s.Spec.Services {
		grant := s.Services[spec.Name].Grant
		if grant == nil {
			continue
		}
		weight[grant.Node]++
		if spec.IsFrontEnd() {
			weight[grant.Node] += len(s.Services)
		}
	}
	return slices.SortedStableFunc(slices.Values(nodes), func(a, b core.NodeName) int { return weight[a] - weight[b] })
}
