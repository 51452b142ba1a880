package planned

import (
	"fmt"
	"io"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

// The methods of the power.
const (
	MethodPowerOff = "power-off" // PowerOff → nothing
	MethodPowerOn  = "power-on"  // → a sentence
)

// PowerTable has what the UPSes reported, and what keepone does about it.
var PowerTable = table.Table[Power]{Name: "power"}

// PowerOff asks for an orderly stop of the whole cluster.
type PowerOff struct {
	Drill bool // no node is switched off, and everything starts again
}

// Supply is the state of a UPS, from the best.
type Supply string

// The states of a UPS.
const (
	Mains   Supply = "mains"
	Battery Supply = "battery"
	Low     Supply = "low"
)

// Source is the newest state of a UPS that a leader knew.
type Source struct {
	State Supply
	Since core.Time // when it went on battery
	Low   core.Time `json:",omitempty"` // when it became low
}

// Power is the one row of PowerTable.
type Power struct {
	UPSes  map[string]Source `json:",omitempty"` // those without mains, by UPSName
	Asleep []Evacuation      `json:",omitempty"`
	// Awake has nodes that do not go to sleep again before the mains are back.
	Awake []core.NodeName `json:",omitempty"`
	Order *Shutdown       `json:",omitempty"`
	Last  string          `json:",omitempty"` // how the newest order ended
}

// The further steps of a node that sleeps, and those of an order.
const (
	StepAsleep Step = "asleep"
	StepWake   Step = "wake"

	StepHold         Step = "hold"
	StepStopGuests   Step = "stop-guests"
	StepStopServices Step = "stop-services"
	StepOff          Step = "off"
	StepCharge       Step = "charge"
	StepCeph         Step = "ceph"
	StepServices     Step = "start-services"
	StepStartGuests  Step = "start-guests"
)

// Shutdown stops the whole cluster, and starts it again. Its lists have what keepone has changed, so that it
// undoes nothing of an operator's.
type Shutdown struct {
	By    string    `json:",omitempty"` // empty: a low battery
	Drill bool      `json:",omitempty"`
	Began time.Time // wall clock
	Step  Step
	Since core.Time // of Step
	Waits string    `json:",omitempty"`
	Force bool      `json:",omitempty"` // do not wait for the charge

	Maintenance bool                       `json:",omitempty"`
	Guests      map[core.ServiceName][]int `json:",omitempty"`
	Services    []core.ServiceName         `json:",omitempty"`
	NoOut       []string                   `json:",omitempty"`
	// Off has the boots that switch themselves off. Those in Last follow the others, in this order.
	Off   map[core.NodeName]core.BootID `json:",omitempty"`
	Last  []core.NodeName               `json:",omitempty"`
	Notes []string                      `json:",omitempty"` // steps that reached their limits
}

// Late is in each of the Notes of an order.
const Late = "has reached its limit"

// CurrentPower returns the row of PowerTable, or the zero one.
func CurrentPower(s *core.State) Power {
	row, _ := PowerTable.Get(s, Key)
	return row.Value
}

// UPSName returns the name that Network UPS Tools has for a UPS.
func UPSName(u core.UPSSpec) string { return u.Name + "@" + u.Address }

// Stops reports whether the order is on its way down.
func (o *Shutdown) Stops() bool {
	return o != nil && (o.Step == StepHold || o.Step == StepStopGuests || o.Step == StepStopServices || o.Step == StepFlag || o.Step == StepOff)
}

// Doing returns what the order does now.
func (o *Shutdown) Doing() string {
	text := map[Step]string{
		StepHold: "suspending failover and fencing", StepStopGuests: "the virtual machines shut down", StepStopServices: "the services stop",
		StepFlag: "setting noout for Ceph's OSDs", StepOff: "the nodes switch themselves off", StepCharge: "waiting for the battery",
		StepWake: "switching the nodes on", StepCeph: "waiting for Ceph", StepServices: "the services start", StepStartGuests: "the virtual machines start",
	}[o.Step]
	if o.Waits != "" {
		text += ": " + o.Waits
	}
	return text
}

// UPS is what the leader has last read of a UPS.
type UPS struct {
	Name string `json:"name"` // NAME@HOST:PORT
	// "mains", "battery" or "low". If it does not answer, the newest state that is known
	State   Supply `json:"state"`
	Charge  int    `json:"chargePercent"`  // -1: not known
	Runtime int    `json:"runtimeSeconds"` // -1: not known
	Problem string `json:"problem"`        // why it does not answer, or empty
}

// OwnUPSes is reported by the leader.
var OwnUPSes op.Field[[]UPS] = "UPSes"

// PowerStatus is the state of the batteries.
type PowerStatus struct {
	UPSes  []UPS    `json:"upses"`  // empty until the leader has read them
	Asleep []string `json:"asleep"` // nodes that keepone has switched off, or switches off or on now
	// of the orderly stop or start that runs: "hold", "stop-guests", "stop-services", "noout", "off",
	// "charge", "wake", "ceph", "start-services" or "start-guests". Empty: none
	Step string `json:"step"`
	Text string `json:"text"` // what happens now, or how the newest stop has ended
}

// PowerReport is the answer of `keepone power status -o json`.
type PowerReport struct {
	Schema int         `json:"schema"`
	Power  PowerStatus `json:"power"`
}

// NewPowerReport returns the state of the batteries.
func NewPowerReport(snapshot op.Snapshot) PowerReport {
	power := CurrentPower(&snapshot.State)
	s := PowerStatus{UPSes: append([]UPS{}, OwnUPSes.Of(snapshot.Facts.Own[snapshot.Facts.Leader].Extra)...), Asleep: []string{}, Text: power.Last}
	for _, a := range power.Asleep {
		s.Asleep, s.Text = append(s.Asleep, string(a.Node)), a.Doing()
	}
	if o := power.Order; o != nil {
		s.Step, s.Text = string(o.Step), o.Doing()
	}
	return PowerReport{report.Schema, s}
}

// PowerText writes a PowerReport as text.
func PowerText(w io.Writer, r PowerReport, style terminal.Style) error {
	p, s := terminal.Printer{Style: style}, r.Power
	t := terminal.Table{{"UPS", "STATE", "CHARGE", "RUNTIME", ""}}
	for _, u := range s.UPSes {
		color := map[Supply]terminal.Color{Mains: terminal.Green, Battery: terminal.Yellow, Low: terminal.Red}[u.State]
		row := []string{terminal.Bold.Paint(u.Name), color.Paint(string(u.State)), "-", "-", u.Problem}
		if u.Problem != "" {
			row[1] = terminal.Yellow.Paint(string(u.State) + "?")
		}
		if u.Charge >= 0 {
			row[2] = fmt.Sprintf("%d%%", u.Charge)
		}
		if u.Runtime >= 0 {
			row[3] = terminal.Duration(float64(u.Runtime))
		}
		t = append(t, row)
	}
	if len(s.UPSes) > 0 {
		p.Table(t)
	} else {
		p.Wrap("", "", "The leader has read no UPS. /usr/share/doc/keepone/power.md.gz shows how to add [power] to the cluster document.", 0)
	}
	if len(s.Asleep) > 0 {
		p.Line("\nAsleep to save the battery: %s.", terminal.Names(s.Asleep, "and"))
	}
	if s.Text != "" {
		p.Line("")
		p.Wrap(map[bool]string{true: "Now:  ", false: "Last: "}[s.Step != "" || len(s.Asleep) > 0], "      ", s.Text+".", 6)
	}
	return p.Print(w)
}
