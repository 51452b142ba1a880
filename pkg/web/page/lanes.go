package page

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/notify"
)

// This file draws an incident on one time axis.

const (
	// The page has up to 24 incidents, and the browser parses it again after each change.
	maxMachineLanes = 15
	maxVMLanes      = 50
	// zoomFactor limits the axis to that many times the end of the last downtime. A node that is repaired the next day would
	// otherwise make a failover of seconds invisible.
	zoomFactor = 3
)

// lanes is the picture of an incident: a bar for each machine, service and VM.
type lanes struct {
	From, To string // the ends of the axis
	Lanes    []lane
	More     string // about what is left out, or empty
}

// lane is the time in which one thing was away. Start and Length are percentages.
type lane struct {
	Name          string
	Kind          string // a class of the style sheet: "of-machine", "of-service" or "of-vm"
	Link          string // to the details of a VM, or empty
	Start, Length string
	Continues     bool // beyond the axis
	Text          string
}

// axis is a span of time.
type axis struct{ from, to time.Time }

func (a *axis) cover(d notify.Downtime) {
	if a.from.IsZero() || d.Since.Before(a.from) {
		a.from = d.Since
	}
	if end := d.Since.Add(d.Length()); end.After(a.to) {
		a.to = end
	}
}

func (a axis) length() time.Duration { return max(a.to.Sub(a.from), time.Second) }

func axisOf(i notify.Incident) axis {
	var ofUsers axis
	for _, d := range i.Down {
		ofUsers.cover(d)
	}
	for _, vm := range i.VMs {
		ofUsers.cover(vm.Downtime)
	}
	whole := ofUsers
	for _, d := range i.Machines {
		whole.cover(d)
	}
	if longest := zoomFactor * (axis{whole.from, ofUsers.to}).length(); !ofUsers.to.IsZero() && i.Kind == notify.IncidentOutage && whole.length() > longest {
		whole.to = whole.from.Add(longest)
	}
	return whole
}

func (a axis) lane(kind string, d notify.Downtime, text string) lane {
	const visible = 0.8
	percent := func(d time.Duration) float64 { return 100 * d.Seconds() / a.length().Seconds() }
	start := min(percent(d.Since.Sub(a.from)), 100-visible)
	length := max(percent(d.Length()), visible)
	return lane{
		Name: d.What, Kind: kind, Text: text, Continues: d.Open || d.AtLeast || start+length > 100+visible,
		Start: fmt.Sprintf("%.1f", start), Length: fmt.Sprintf("%.1f", min(length, 100-start)),
	}
}

// lanesOf returns the picture of an incident, or nil if nothing was away.
func (v View) lanesOf(i notify.Incident) *lanes {
	a := axisOf(i)
	if a.from.IsZero() {
		return nil
	}
	all := &lanes{From: v.clock(a.from), To: "after " + phrase.Spelled.Format(a.length())}
	machines := i.Machines[:min(len(i.Machines), maxMachineLanes)]
	for _, d := range machines {
		all.Lanes = append(all.Lanes, a.lane("of-machine", d, "away for "+d.LengthText()))
	}
	for _, d := range i.Down[:min(len(i.Down), maxMachineLanes)] {
		if !d.IsOfVMs || len(i.VMs) == 0 { // an older version has only counted the VMs
			all.Lanes = append(all.Lanes, a.lane("of-service", d, "down for "+d.LengthText()))
		}
	}
	vms := i.VMs[:min(len(i.VMs), maxVMLanes)]
	for _, vm := range vms {
		all.Lanes = append(all.Lanes, v.vmLane(a, vm))
	}
	if more := len(i.Machines) - len(machines) + len(i.VMs) - len(vms) + i.MoreVMs; more > 0 {
		all.More = fmt.Sprintf("And %d more. `keepone history --incidents -o json` lists all that are stored.", more)
	}
	return all
}

func (v View) vmLane(a axis, down notify.VMDowntime) lane {
	l := a.lane("of-vm", down.Downtime, "down for "+down.LengthText())
	if down.RestartedOn != "" {
		l.Text += ", restarted on " + down.RestartedOn
	}
	if m := v.index().find(down.Service, down.ID); m != nil {
		l.Link = Query{VM: m.key()}.linkTo("vm")
		if m.isUp() && m.Host != down.RestartedOn {
			l.Text += ", now on " + m.Host
		}
	}
	return l
}

// find returns a VM, or nil.
func (index *vmIndex) find(service string, id int) *vm {
	vms := index.byService[service]
	if at, exists := slices.BinarySearchFunc(vms, id, func(m vm, id int) int { return m.ID - id }); exists {
		return &vms[at]
	}
	return nil
}
