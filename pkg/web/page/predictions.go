package page

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

// Predictions returns what would follow from the loss of each node.
func (v View) Predictions() *rows {
	var list []row
	for _, w := range v.WhatIf {
		r := row{Key: "what-if " + w.Lose, Name: w.Lose, Urgency: urgencyNone, State: "covered"}
		r.predict(w)
		if r.Urgency != urgencyNone {
			r.State = "not covered"
		}
		r.Text = "fails: " + r.Text
		list = append(list, r)
	}
	slices.SortFunc(list, func(a, b row) int { return terminal.CompareNames(a.Name, b.Name) })
	return foldRows(list, "The loss of each of %d nodes is covered")
}

func (r *row) predict(w report.WhatIf) {
	var moves, stay []report.WhatIfService
	add := func(name, text string, bad bool) { r.Fields = append(r.Fields, field{name, text, bad}) }
	for _, s := range w.Services {
		hasNoTarget := s.Affected && s.To == "" && len(s.Next) == 0
		switch {
		case s.Missing != "" || hasNoTarget:
			stay = append(stay, s)
			down := "stays down: "
			if !s.Affected {
				down = "goes down: "
			}
			add(s.Name, strings.TrimSuffix(down+s.Missing, ": "), true)
		case s.Affected:
			moves = append(moves, s)
			add(s.Name, moveText(s), false)
		}
		for _, veto := range s.Vetoes {
			if s.Missing != "" || len(w.Services) == 1 { // otherwise each lost node would be named for each service
				add(veto.Node, "can't run "+s.Name+": "+veto.Reason, true)
			}
		}
	}
	switch {
	case w.NoAction != "":
		r.Urgency, r.Text = urgencyNow, "keepone would do nothing: "+w.NoAction
	case len(stay) == 1:
		r.Urgency, r.Text = urgencyNow, "service "+stay[0].Name+" stays down."
	case len(stay) > 0:
		r.Urgency, r.Text = urgencyNow, fmt.Sprintf("%d services stay down.", len(stay))
	case len(moves) == 0:
		r.Text = "no service stops."
	case len(moves) == 1:
		r.Text = "service " + moves[0].Name + " " + moveText(moves[0]) + "."
	default:
		longest := 0.0
		for _, s := range moves {
			if s.Phases != nil {
				longest = max(longest, s.Phases.Total)
			}
		}
		r.Text = fmt.Sprintf("%d services move to other nodes within about %s.", len(moves), terminal.Duration(longest))
	}
	if w.Election > 0 {
		add("Leader", fmt.Sprintf("%s is the leader. The others elect a new one in about %s", w.Lose, terminal.Duration(w.Election)), false)
	}
	if w.BMC != "" {
		add("BMC", "can't prove that "+w.Lose+" is off: "+w.BMC, true)
	}
	if len(w.Ceph) > 0 {
		add("Ceph", "loses "+strings.Join(w.Ceph, ", "), false)
	}
	if w.NotPoweredOff != "" {
		add("If it hangs", "keepone does not power it off: "+w.NotPoweredOff, true)
	}
}

// moveText returns where a service would move, and for how long it would be down.
func moveText(s report.WhatIfService) string {
	to := s.To
	if to == "" {
		to = strings.Join(s.Next, " or ") // Pacemaker chooses
	}
	text := "moves to " + to
	if s.Phases != nil {
		text += " in about " + terminal.Duration(s.Phases.Total)
	}
	return text
}
