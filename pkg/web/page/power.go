package page

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// power is the section about UPSes.
type power struct {
	UPSes []ups
	Marks []plan.Mark
	Text  string // what happens now, or how the last shutdown has ended
}

// ups is one UPS.
type ups struct {
	Name   string
	State  label
	Charge *gauge // nil if the UPS does not report it
	Text   string
}

var supplyLabels = map[plan.Supply]label{
	plan.Mains:   {"on mains", urgencyNone},
	plan.Battery: {"on battery", urgencySoon},
	plan.Low:     {"battery low", urgencyNow},
	plan.Off:     {"outlets off", urgencyNow},
}

// Power returns the UPSes, or nil if none is configured.
func (v View) Power() *power {
	status := plan.PowerOf.Of(v.Status.Extra)
	if status == nil || v.PowerSpec == nil {
		return nil
	}
	p := &power{Marks: v.PowerSpec.Marks}
	switch {
	case len(status.UPSes) == 0:
		p.Text = "The UPSes have not been read yet."
	case status.Text != "" && (status.Step != "" || len(status.Asleep) > 0):
		p.Text = terminal.WithFullStop("Now: " + status.Text)
	}
	for _, u := range status.UPSes {
		p.UPSes = append(p.UPSes, v.ups(u))
	}
	return p
}

func (v View) ups(u plan.UPS) ups {
	out := ups{Name: u.Name, State: supplyLabels[u.State], Text: "It feeds all nodes."}
	if nodes := v.PowerSpec.Feeds[u.Name]; len(nodes) > 0 {
		out.Text = "It feeds " + terminal.Names(nodes, "and") + "."
	}
	switch {
	case u.Problem != "":
		out.State = label{"no response", urgencySoon}
		out.Text = terminal.Sentence(u.Problem) + " " + out.Text
	case u.Ignored:
		out.Text = "keepone ignores it until it reports something else. " + out.Text
	}
	if u.Runtime >= 0 {
		out.Text = "The battery would last " + plan.Minutes(u.Runtime) + ". " + out.Text
	}
	if u.Charge >= 0 {
		out.Charge = &gauge{Percent: min(100, u.Charge), Text: fmt.Sprintf("Charge: %d%%", u.Charge), Urgency: out.State.Urgency}
		for _, mark := range v.PowerSpec.Marks {
			if mark.Charge > 0 {
				out.Charge.Marks = append(out.Charge.Marks, mark.Charge)
			}
		}
	}
	return out
}
