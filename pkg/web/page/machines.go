package page

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
)

// tile is a node or a standalone host.
type tile struct {
	row
	Link     string // selects it
	Selected bool
	Roles    []label
	Memory   *gauge
	VMCount  string
	VMs      []label // the first ones
	MoreVMs  int
	Forecast label // what its loss would mean. Empty for a machine that is lost already
}

// gauge is a bar with its text.
type gauge struct {
	Percent int
	Text    string
	Urgency urgency
	Marks   []int // percentages
}

// tiles is the section about machines.
type tiles struct {
	Shown  []tile
	Folded []tile // the standalone hosts that are left out
	Fold   string // describes them
	Toggle link   // shows or hides them. Empty if there are only a few hosts
}

// Machines returns the nodes, and then the standalone hosts.
func (v View) Machines() *tiles {
	var all tiles
	isListed := map[string]bool{}
	for _, n := range v.Status.Nodes {
		isListed[n.Name] = true
		all.Shown = append(all.Shown, v.tile(v.nodeRow(n), v.nodeRoles(n), n.Heard && n.State == string(core.NodeOnline)))
	}
	var hosts []tile
	for _, h := range v.Status.Hosts {
		isListed[h.Name] = true
		hosts = append(hosts, v.tile(v.hostRow(h), nil, h.State == status.HostOnline || h.State == status.HostNotWatched))
	}
	for _, name := range slices.SortedFunc(maps.Keys(v.index().hosts), terminal.CompareNames) {
		if !isListed[name] {
			r := row{Key: "host " + name, Urgency: urgencyNone, Plain: true, State: status.HostNotWatched, Name: name}
			r.Fields = []field{{"Guard", "none: this host of OpenNebula is not in the cluster document", false}}
			hosts = append(hosts, v.tile(r, nil, true))
		}
	}
	all.addHosts(hosts, v.Query)
	if len(all.Shown) == 0 {
		return nil
	}
	return &all
}

// addHosts adds the standalone hosts. Of many hosts, only the worst ones and the selected one are shown unless the visitor asks
// for all, because 100 tiles would be most of the page, which the browser parses again after each change.
func (all *tiles) addHosts(hosts []tile, q Query) {
	const mostHosts = 8
	if len(hosts) <= mostHosts {
		all.Shown = append(all.Shown, hosts...)
		return
	}
	slices.SortStableFunc(hosts, func(a, b tile) int { return slices.Index(urgencies, a.Urgency) - slices.Index(urgencies, b.Urgency) })
	toggled := q
	toggled.AllHosts = !q.AllHosts
	if q.AllHosts {
		all.Shown = append(all.Shown, hosts...)
		all.Toggle = link{Text: "Show fewer hosts", URL: toggled.linkTo("machines")}
		return
	}
	all.Toggle = link{Text: "Show all hosts", URL: toggled.linkTo("machines")}
	var withProblem, atRisk int
	for i, t := range hosts {
		hasProblem := t.Urgency != urgencyNone
		if t.Selected || (hasProblem && i < mostHosts) {
			all.Shown = append(all.Shown, t)
			continue
		}
		all.Folded = append(all.Folded, t)
		if hasProblem {
			withProblem++
		}
		if t.Forecast.Urgency == urgencySoon {
			atRisk++
		}
	}
	all.Fold = phrase.CountWith(len(all.Folded), "standalone host has", "standalone hosts have") + " no known problem"
	if withProblem > 0 {
		all.Fold = fmt.Sprintf("%s, %d with a problem", phrase.CountWith(len(all.Folded), "more standalone host", "more standalone hosts"), withProblem)
	}
	if atRisk > 0 {
		all.Fold += fmt.Sprintf(". %d of them would leave VMs down after a failure", atRisk)
	}
}

func (v View) tile(r row, roles []label, isUp bool) tile {
	const mostVMs = 6
	t := tile{row: r, Link: Query{Host: r.Name, AllHosts: v.Query.AllHosts}.Link(), Selected: v.Query.Host == r.Name, Roles: roles}
	if daemons := v.CephDaemons[r.Name]; daemons != (CephDaemons{}) {
		t.Roles = append(t.Roles, label{Text: "Ceph: " + daemons.text()})
	}
	index := v.index()
	host, isKVMHost := index.hosts[r.Name]
	if isUp && host.Memory > 0 {
		used := max(0, host.Memory-host.FreeMemory)
		t.Memory = &gauge{
			Percent: int(min(100, 100*used/host.Memory)),
			Text:    fmt.Sprintf("Memory: %s of %s allocated", terminal.Size(uint64(used)), terminal.Size(uint64(host.Memory))),
		}
	}
	var running, unknown, down int
	mayRun := true
	for _, m := range index.byMachine[r.Name] {
		name := label{Text: m.Name}
		switch {
		case m.isDown():
			down++
			mayRun = mayRun && m.Condition == opennebula.VMMayBeDown
			name.Urgency = m.stateLabel().Urgency
		case !m.isUp():
			continue
		case m.Condition == opennebula.VMNotKnown:
			unknown++
		case m.isLacking() && index.isCurrent && m.powerLossTarget() == "":
			name.Urgency = urgencySoon
			running++
		default:
			running++
		}
		if len(t.VMs) < mostVMs {
			t.VMs = append(t.VMs, name)
		}
	}
	t.MoreVMs = running + unknown + down - len(t.VMs)
	if isKVMHost {
		t.VMCount = vmCountText(running, unknown, down, mayRun)
	}
	if isUp {
		t.Forecast = v.forecast(r.Name).summary()
	}
	return t
}

func vmCountText(running, unknown, down int, mayRun bool) string {
	var parts []string
	if down > 0 {
		parts = append(parts, opennebula.DownText(down, nil, mayRun))
	}
	if running > 0 {
		parts = append(parts, phrase.CountWith(running, "VM runs", "VMs run"))
	}
	if unknown > 0 {
		parts = append(parts, phrase.CountWith(unknown, "VM", "VMs")+" not known now")
	}
	return cmp.Or(strings.Join(parts, ", "), "No VM")
}

func (d CephDaemons) text() string {
	var parts []string
	if d.Monitors > 0 {
		parts = append(parts, "monitor")
	}
	if d.OSDs > 0 {
		parts = append(parts, phrase.CountWith(d.OSDs, "OSD", "OSDs"))
	}
	return strings.Join(parts, ", ")
}

func (v View) nodeRoles(n status.Node) []label {
	var roles []label
	for _, s := range v.Status.Services {
		if s.Holder == n.Name {
			role := label{s.Name, urgencyWait}
			if len(v.Status.Services) == 1 {
				role.Text = s.Subject
			}
			roles = append(roles, role)
		}
	}
	if n.Name == v.Status.Leader {
		roles = append(roles, label{Text: "Leader"})
	}
	if n.Witness {
		roles = append(roles, label{Text: "Witness"})
	}
	return roles
}

// plannedWorkOn returns why planned work keeps a node out of use, or "".
func (v View) plannedWorkOn(n status.Node) string {
	if power := plan.PowerOf.Of(v.Status.Extra); power != nil && slices.Contains(power.Asleep, n.Name) {
		return "saves the battery"
	}
	roll := plan.RollOf.Of(v.Status.Extra)
	isRolling := roll != nil && roll.Halted == "" && roll.Step != string(plan.StepCheck)
	if isRolling && roll.Node == n.Name {
		return "its turn in the roll"
	}
	isAbsent := !n.Heard || n.State != string(core.NodeOnline)
	if isAbsent && slices.ContainsFunc(v.Status.Cards, func(c status.Card) bool { return c.StopsCluster }) {
		return "shut down with the cluster"
	}
	return ""
}
