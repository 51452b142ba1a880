package plan

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// The methods of the power plan.
const (
	MethodPowerOff = "power-off" // PowerOff → nothing
	MethodPowerOn  = "power-on"  // → a sentence
)

// PowerTable contains what the UPSes reported, and what keepone does about it.
var PowerTable = table.Table[Power]{Name: "power"}

// PowerOff requests a shutdown of the whole cluster.
type PowerOff struct {
	Drill bool // no node is powered off, and everything starts again
}

// Supply is the state of a UPS. The values are ordered from best to worst.
type Supply string

// The states of a UPS.
const (
	Mains   Supply = "mains"
	Battery Supply = "battery"
	Low     Supply = "low"
	// Off means that the outlets of the UPS have no power. It is never the State of a Source.
	Off Supply = "off"
)

// Source is the newest state of a UPS that a leader knew.
type Source struct {
	State Supply
	Since core.Time // when it went on battery
	Low   core.Time `json:",omitempty"` // when it became low
	// Reported is when the UPS began to report a low battery. That counts only after low_delay.
	Reported core.Time `json:",omitempty"`
}

// IgnoredReading is what a UPS reported when the cluster started despite it. The UPS counts again when it reports
// something else (I9).
type IgnoredReading struct {
	State      Supply `json:",omitempty"` // empty until the UPS has responded
	Charge     int    `json:",omitempty"`
	ByOperator bool   `json:",omitempty"` // a falling charge does not count as something else
}

// Doubt is why a start no longer waits for a UPS.
type Doubt string

// The values of Doubt.
const (
	DoubtSilent Doubt = "silent" // the UPS does not respond
	DoubtStuck  Doubt = "stuck"  // the UPS responds, and its charge does not change
)

// Power is the one row of PowerTable.
type Power struct {
	UPSes  map[string]Source `json:",omitempty"` // those without mains, by UPSName
	Asleep []Evacuation      `json:",omitempty"`
	// Awake lists the nodes that do not go to sleep again before mains power returns.
	Awake []core.NodeName `json:",omitempty"`
	Order *Shutdown       `json:",omitempty"`
	Last  string          `json:",omitempty"` // result of the last shutdown
	// LastFailed means that a step of the newest shutdown has timed out.
	LastFailed bool `json:",omitempty"`

	// Cycled lists the boots that have shut down, and after which the node's outlets were switched off and on.
	Cycled map[core.NodeName]core.BootID `json:",omitempty"`

	OutletsOff []string                  `json:",omitempty"` // UPSes that feed nothing
	Ignored    map[string]IgnoredReading `json:",omitempty"` // by UPSName
	// WithoutFSD lists the UPSes that were read without the flag FSD since the last shutdown. Only there does that flag
	// request a shutdown, because upsd never clears it.
	WithoutFSD []string `json:",omitempty"`
}

// The additional steps of a sleeping node, and those of a shutdown.
const (
	StepAsleep Step = "asleep"
	StepWake   Step = "wake"

	StepHold         Step = "hold"
	StepStopVMs      Step = "stop-guests"
	StepStopServices Step = "stop-services"
	StepOff          Step = "off"
	StepCharge       Step = "charge"
	StepCeph         Step = "ceph"
	StepServices     Step = "start-services"
	StepStartVMs     Step = "start-guests"
)

// Shutdown stops the whole cluster, and starts it again. Its lists contain only what keepone has changed, so that it
// never undoes a change of an operator.
type Shutdown struct {
	By    string    `json:",omitempty"` // empty: a low battery
	Drill bool      `json:",omitempty"`
	Began time.Time // wall clock
	Step  Step
	Since core.Time // of Step
	Waits string    `json:",omitempty"`
	Force bool      `json:",omitempty"` // do not wait for the charge
	// Cancelled means that a VM did not shut down on mains power. The services were not stopped.
	Cancelled bool `json:",omitempty"`
	// GivenUp lists the UPSes for which some node has waited long enough, so that a new leader does not wait again.
	GivenUp map[string]Doubt `json:",omitempty"`

	Maintenance bool                       `json:",omitempty"`
	Guests      map[core.ServiceName][]int `json:",omitempty"`
	// GuestsInTable means that the VMs are started from opennebula.StoppedVMs, and that Guests is only for the report.
	GuestsInTable bool               `json:",omitempty"`
	Services      []core.ServiceName `json:",omitempty"`
	NoOut         []string           `json:",omitempty"`
	// Off lists the boots in which nodes have to power off. The nodes in Last follow the others, in that order.
	Off   map[core.NodeName]core.BootID `json:",omitempty"`
	Last  []core.NodeName               `json:",omitempty"`
	Notes []string                      `json:",omitempty"` // steps that timed out
	// Hosts lists the standalone hosts that were on during the shutdown, and that the start has not powered on yet.
	Hosts []core.NodeName `json:",omitempty"`
}

// Late is in the note about a step of a shutdown that has timed out.
const Late = "has reached its limit"

// CurrentPower returns the row of PowerTable, or the zero one.
func CurrentPower(s *core.State) Power {
	row, _ := PowerTable.Get(s, Key)
	return row.Value
}

// UPSName returns the name of a UPS in Network UPS Tools.
func UPSName(u core.UPSSpec) string { return u.Name + "@" + u.Address }

// shutdownSteps describes the steps of a shutdown to operators. power executes them.
var shutdownSteps = map[Step]struct {
	stops bool // the step belongs to the shutdown, not to the start
	doing string
}{
	StepHold:         {true, "suspending failover and fencing"},
	StepStopVMs:      {true, "shutting down the virtual machines"},
	StepStopServices: {true, "stopping the services"},
	StepFlag:         {true, "setting noout for Ceph's OSDs"},
	StepOff:          {true, "powering off the nodes"},
	StepCharge:       {false, "waiting for the battery"},
	StepWake:         {false, "powering on the nodes"},
	StepCeph:         {false, "waiting for Ceph"},
	StepServices:     {false, "starting the services"},
	StepStartVMs:     {false, "starting the virtual machines"},
}

// Stops reports whether the cluster is shutting down. o may be nil.
func (o *Shutdown) Stops() bool {
	return o != nil && shutdownSteps[o.Step].stops
}

// Doing returns what the shutdown does now.
func (o *Shutdown) Doing() string {
	text := cmp.Or(shutdownSteps[o.Step].doing, "step "+string(o.Step))
	if o.Waits != "" {
		text += ": " + o.Waits
	}
	return text
}

// UPS is what the leader has last read of a UPS.
type UPS struct {
	Name string `json:"name"` // NAME@HOST:PORT
	// "mains", "battery", "low", or "off" if its outlets have no power. If it does not respond, the newest state that is known
	State   Supply `json:"state"`
	Charge  int    `json:"chargePercent"`  // -1: not known
	Runtime int    `json:"runtimeSeconds"` // -1: not known
	Problem string `json:"problem"`        // why it does not respond, or empty
	// the cluster has started in spite of this state, and keepone acts on this UPS again when it reports something else
	Ignored bool `json:"ignored"`
}

// LacksMains reports whether the UPS runs on its battery.
func (u UPS) LacksMains() bool { return u.State == Battery || u.State == Low }

// OwnUPSes is reported by the leader, and by a node that waits for a start.
var OwnUPSes api.Field[[]UPS] = "UPSes"

// OwnStart is reported by a node that has no leader and is about to power the other nodes on.
var OwnStart api.Field[*LocalStart] = "Start"

// LocalStart is the progress of a node that starts the cluster without a leader.
type LocalStart struct {
	Step  Step // StepCharge or StepWake
	Waits string
	// StartAbove is the charge in percent that StepCharge waits for.
	StartAbove int `json:",omitempty"`
}

// localStart returns the start that the node of a snapshot carries out alone, or nil.
func localStart(snapshot api.Snapshot) *Shutdown {
	start := OwnStart.Of(snapshot.Facts.Own[snapshot.Facts.Self].Extra)
	if snapshot.Facts.Quorum || start == nil {
		return nil
	}
	return &Shutdown{Step: start.Step, Waits: start.Waits}
}

// PowerStatus is the state of the batteries.
type PowerStatus struct {
	UPSes  []UPS    `json:"upses"`  // empty until the leader has read them
	Asleep []string `json:"asleep"` // nodes that keepone has switched off, or switches off or on now
	// of the orderly stop or start that runs: "hold", "stop-guests", "stop-services", "noout", "off",
	// "charge", "wake", "ceph", "start-services" or "start-guests". Empty: none
	Step string `json:"step"`
	Text string `json:"text"` // what happens now, or how the newest stop has ended
	// no leader has responded, so this is what the queried node knows itself
	NoLeader bool `json:"noLeader"`
	// what would go wrong in an outage, the warnings first
	Findings []UPSFinding `json:"findings"`

	configured bool // the cluster document contains [power]
}

// PowerReport is the answer of `keepone power status -o json`.
type PowerReport struct {
	Schema int         `json:"schema"`
	Power  PowerStatus `json:"power"`
}

// NewPowerReport returns the state of the batteries.
func NewPowerReport(snapshot api.Snapshot) PowerReport {
	power := CurrentPower(&snapshot.State)
	reader := snapshot.Facts.Leader
	if snapshot.Facts.FromFollower {
		reader = snapshot.Facts.Self
	}
	s := PowerStatus{Asleep: []string{}, Text: power.Last, NoLeader: snapshot.Facts.FromFollower}
	s.UPSes = append([]UPS{}, OwnUPSes.Of(snapshot.Facts.Own[reader].Extra)...)
	s.configured = snapshot.State.Spec.Power != nil
	for _, a := range power.Asleep {
		s.Asleep, s.Text = append(s.Asleep, string(a.Node)), a.Doing()
	}
	if o := cmp.Or(localStart(snapshot), power.Order); o != nil {
		s.Step, s.Text = string(o.Step), o.Doing()
	}
	s.Findings = currentUPSFindings(snapshot)
	return PowerReport{status.Schema, s}
}

// PowerText writes a PowerReport as text.
func PowerText(w io.Writer, r PowerReport, style terminal.Style) error {
	p, s := terminal.Printer{Style: style}, r.Power
	t := terminal.Table{{"UPS", "STATE", "CHARGE", "RUNTIME", ""}}
	for _, u := range s.UPSes {
		color := map[Supply]terminal.Color{Mains: terminal.Green, Battery: terminal.Yellow, Low: terminal.Red, Off: terminal.Red}[u.State]
		row := []string{terminal.Bold.Paint(u.Name), color.Paint(string(u.State)), "-", "-", u.Problem}
		if u.Problem != "" {
			row[1] = terminal.Yellow.Paint(string(u.State) + "?")
		}
		if u.Ignored && u.Problem == "" {
			row[4] = "ignored until it changes"
		}
		if u.Charge >= 0 {
			row[2] = fmt.Sprintf("%d%%", u.Charge)
		}
		if u.Runtime >= 0 {
			row[3] = Minutes(u.Runtime)
		}
		t = append(t, row)
	}
	switch {
	case len(s.UPSes) > 0:
		p.Table(t)
	case s.NoLeader:
		p.Wrap("", "", "This node has no leader, and has read no UPS. If the other nodes are off, `keepone power on` powers them on.", 0)
	case s.configured:
		p.Line("The leader has not read the UPSes yet.")
	default:
		p.Wrap("", "", "No UPS is configured. /usr/share/doc/keepone/how-to/ups.md shows how to add [power] to the cluster document.", 0)
	}
	if len(s.Asleep) > 0 {
		p.Line("\nPowered off to save the battery: %s.", terminal.Names(s.Asleep, "and"))
	}
	if s.Text != "" {
		p.Line("")
		p.Wrap(map[bool]string{true: "Now:  ", false: "Last: "}[s.Step != "" || len(s.Asleep) > 0], "      ", s.Text+".", 6)
	}
	if s.Step == string(StepCharge) {
		p.Line("To start without waiting: `keepone power on`.")
	}
	printUPSFindings(&p, s.Findings)
	return p.Print(w)
}

// IsActive reports whether a roll or a shutdown is under way, or nodes are off to save the battery.
func IsActive(s *core.State) bool {
	supply := CurrentPower(s)
	return CurrentRoll(s).Active() || supply.Order != nil || len(supply.Asleep) > 0
}
