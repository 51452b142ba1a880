package page

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
)

// forecast is what the loss of one machine would mean. It combines `keepone what-if` and `keepone vm list`.
type forecast struct {
	Name      string
	PowerLoss outcome
	Unplugged outcome
	Fields    []field  // further facts about the loss of a node
	Advice    []string // about the VMs that would stay down
	Unknown   []string // sentences about what is not known
	// LacksVMs is true if there is a front-end, and keepone can't log in to it.
	LacksVMs bool
	// needsStorageFence is true if some VMs would restart only after their host was cut off from Ceph.
	needsStorageFence bool
}

// outcome is the result of one kind of failure.
type outcome struct {
	Lines     []label
	staysDown []string // such as "the front-end" and "2 VMs"
	moves     []string
}

// Selected returns the forecast for the machine that the visitor has selected, or nil.
func (v View) Selected() *forecast {
	isNode := slices.ContainsFunc(v.Status.Nodes, func(n status.Node) bool { return n.Name == v.Query.Host })
	isHost := slices.ContainsFunc(v.Status.Hosts, func(h status.Host) bool { return h.Name == v.Query.Host })
	if _, isInOpenNebula := v.index().hosts[v.Query.Host]; !isNode && !isHost && !isInOpenNebula {
		return nil
	}
	f := v.forecast(v.Query.Host)
	var lacking []opennebula.VMProtection
	for _, m := range v.index().byMachine[f.Name] {
		if m.isLacking() && !m.isOutdated {
			lacking = append(lacking, *m.VMProtection)
		}
	}
	const most = 5
	groups := opennebula.GroupByReason(lacking)
	f.Advice = opennebula.AdviceFor(groups[:min(len(groups), most)])
	return &f
}

func (v View) forecast(machine string) forecast {
	f := forecast{Name: machine}
	if at := slices.IndexFunc(v.Status.Nodes, func(n status.Node) bool { return n.Name == machine }); at >= 0 {
		v.addServices(&f, v.Status.Nodes[at])
	}
	index := v.index()
	switch {
	case !v.Cloud.IsExpected:
		f.LacksVMs = slices.Contains(slices.Collect(maps.Values(v.FrontEnds)), true)
	case !index.isCurrent:
		f.Unknown = append(f.Unknown, "There is no current prediction for the VMs.")
	default:
		f.PowerLoss.addVMs(index.byMachine[machine], (*vm).powerLossTarget)
		f.needsStorageFence = slices.ContainsFunc(index.byMachine[machine], func(m *vm) bool { return m.isUp() && m.Protection == opennebula.ProtectionStorageOnly })
		f.Unplugged.addVMs(index.byMachine[machine], func(m *vm) string { return m.UnpluggedTarget })
		if slices.ContainsFunc(index.byMachine[machine], func(m *vm) bool { return m.isUp() && m.Protection == opennebula.ProtectionUnknown }) {
			f.Unknown = append(f.Unknown, "Some VMs have not been checked yet.")
		}
	}
	return f
}

func (v View) addServices(f *forecast, n status.Node) {
	at := slices.IndexFunc(v.WhatIf, func(w report.WhatIf) bool { return w.Lose == n.Name })
	switch {
	case !n.Heard:
		f.Unknown = append(f.Unknown, n.Name+" does not respond now.")
		return
	case at < 0:
		f.Unknown = append(f.Unknown, "There is no prediction for the services yet.")
		return
	}
	w := v.WhatIf[at]
	f.Fields = predictionFields(w)
	v.addServiceOutcomes(&f.PowerLoss, w.Services, w.NoAction)
	if w.Unplugged == nil {
		f.Unplugged = outcome{slices.Clone(f.PowerLoss.Lines), slices.Clone(f.PowerLoss.staysDown), slices.Clone(f.PowerLoss.moves)}
		return
	}
	v.addServiceOutcomes(&f.Unplugged, w.Unplugged.Services, w.NoAction)
}

// addServiceOutcomes adds what becomes of the services. noAction is why keepone would do nothing, or empty.
func (v View) addServiceOutcomes(o *outcome, services []report.WhatIfService, noAction string) {
	if noAction != "" {
		o.Lines = append(o.Lines, label{terminal.WithFullStop("keepone could do nothing: " + noAction), urgencySoon})
	}
	var stay, move []string
	for _, s := range services {
		subject, object := "Service "+s.Name, "service "+s.Name
		if len(v.Status.Services) == 1 {
			subject, object = "The front-end", "the front-end"
		}
		hasNoTarget := s.Affected && s.To == "" && len(s.Next) == 0
		switch {
		case s.Missing != "" || hasNoTarget:
			stay = append(stay, object)
			o.Lines = append(o.Lines, label{terminal.WithFullStop(strings.TrimSuffix(subject+" stays down: "+s.Missing, ": ")), urgencySoon})
		case s.Affected:
			move = append(move, object)
			o.Lines = append(o.Lines, label{subject + " " + moveText(s) + ".", urgencyNone})
		case s.CephWait > 0:
			o.Lines = append(o.Lines, label{subject + " waits for Ceph for about " + terminal.Duration(s.CephWait) + ".", urgencyNone})
		}
	}
	o.staysDown, o.moves = oneOrCount(stay), oneOrCount(move)
}

func oneOrCount(services []string) []string {
	if len(services) > 1 {
		return []string{fmt.Sprintf("%d services", len(services))}
	}
	return services
}

// addVMs adds what becomes of the running VMs of a machine.
func (o *outcome) addVMs(vms []*vm, target func(*vm) string) {
	starts := map[string]int{}
	moving := 0
	var stay []string
	for _, m := range vms {
		switch {
		case !m.isUp() || m.Protection == opennebula.ProtectionExcluded || m.Protection == opennebula.ProtectionUnknown:
		case target(m) == "":
			stay = append(stay, m.Name)
		default:
			starts[target(m)]++
			moving++
		}
	}
	if len(stay) > 0 {
		o.staysDown = append(o.staysDown, phrase.CountWith(len(stay), "VM", "VMs"))
		o.Lines = append(o.Lines, label{phrase.CountWith(len(stay), "VM stays", "VMs stay") + " down: " + plainText(firstNames(stay)) + ".", urgencySoon})
	}
	if moving > 0 {
		o.moves = append(o.moves, phrase.CountWith(moving, "VM", "VMs"))
		o.Lines = append(o.Lines, label{phrase.CountWith(moving, "VM restarts", "VMs restart") + " on " + targetsText(starts) + ".", urgencyNone})
	}
}

// targetsText returns a string such as "n1 (3) and n3 (2)".
func targetsText(starts map[string]int) string {
	var targets []string
	for host := range starts {
		if len(starts) == 1 {
			return plainText(host)
		}
		targets = append(targets, fmt.Sprintf("%s (%d)", plainText(host), starts[host]))
	}
	return terminal.Names(targets, "and")
}

// summary returns the forecast in a few words. It is green only if everything is known to come back in both kinds of failure.
func (f forecast) summary() label {
	switch {
	case len(f.PowerLoss.staysDown) > 0:
		return label{"If it fails, " + strings.Join(f.PowerLoss.staysDown, " and ") + " would stay down", urgencySoon}
	case len(f.Unplugged.staysDown) > 0:
		return label{"If its plug is pulled, " + strings.Join(f.Unplugged.staysDown, " and ") + " would stay down", urgencySoon}
	case len(f.Unknown) > 0:
		return label{Text: "What if it fails? Not known now"}
	case f.needsStorageFence:
		return label{"If it fails, its VMs would restart only by the storage fence", urgencySoon}
	}
	covered := label{"If it fails, nothing has to restart", urgencyNone}
	if f.LacksVMs {
		covered = label{Text: "If it fails, no service has to restart"}
	}
	if len(f.PowerLoss.moves) > 0 {
		covered.Text = "If it fails, " + strings.Join(f.PowerLoss.moves, " and ") + " would restart elsewhere"
	}
	return covered
}

// predictionFields returns what `keepone what-if` says about a node besides the fate of its services.
func predictionFields(w report.WhatIf) []field {
	var list []field
	add := func(name, text string, bad bool) { list = append(list, field{name, text, bad}) }
	for _, s := range w.Services {
		for _, veto := range s.Vetoes {
			if s.Missing != "" || len(w.Services) == 1 { // otherwise each lost node would be named for each service
				add(veto.Node, "can't run "+s.Name+": "+veto.Reason, true)
			}
		}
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
	} else if w.IfSilent != nil {
		add("If it hangs", "keepone leaves it and its VMs alone at first, because "+w.IfSilent.Reason, false)
	}
	return list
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
