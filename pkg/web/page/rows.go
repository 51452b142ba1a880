package page

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/availability"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// row is a service, node or prediction: one line that expands to show its details.
type row struct {
	Key     string // identifies the row when the page is updated
	Urgency urgency
	State   string
	Name    string
	Text    string
	Open    bool // expanded initially
	Plain   bool // its state is neither good nor bad, and has no colour
	Fields  []field
	Offers  []offer
	Link    link // to a service's own web interface
}

// field is a name and a value.
type field struct {
	Name string
	Text string
	Bad  bool
}

// rows is a list in which the healthy rows are folded if there are many.
type rows struct {
	Shown  []row
	Folded []row
	Fine   string // says what is folded
	// NotWatched is true if the health of some folded rows is unknown.
	NotWatched bool
}

// foldRows returns the rows sorted with the worst first. what contains %d for the number of healthy rows.
func foldRows(list []row, what string) *rows {
	const most = 6
	if len(list) == 0 {
		return nil
	}
	slices.SortStableFunc(list, func(a, b row) int { return slices.Index(urgencies, a.Urgency) - slices.Index(urgencies, b.Urgency) })
	fine := slices.IndexFunc(list, func(r row) bool { return r.Urgency == urgencyNone })
	if fine < 0 || len(list)-fine <= most {
		return &rows{Shown: list}
	}
	return &rows{Shown: list[:fine], Folded: list[fine:], Fine: fmt.Sprintf(what, len(list)-fine)}
}

// hostRow returns the state of a standalone host.
func (v View) hostRow(h status.Host) row {
	r := row{Key: "host " + h.Name, Urgency: urgencyNone, State: h.State, Name: h.Name, Offers: v.hostOffers(h)}
	r.Fields = []field{{"In OpenNebula", h.HostName, false}, {"BMC", h.BMC, h.BMC != "ready" && h.BMC != "not tried"}}
	switch {
	case h.Fenced:
		r.Urgency, r.State = urgencyNow, "off"
		r.Text = "for " + v.ago(h.Since)
	case h.State == status.HostOff, h.State == status.HostSilent:
		r.Urgency = urgencySoon
	case v.Status.HasProblem("host " + h.Name):
		r.Urgency, r.State = urgencySoon, "problem"
	case h.State == status.HostNotWatched:
		r.Plain = true
		r.Fields = append(r.Fields, field{"Guard", "none, so keepone does not restart its VMs", false})
	}
	return r
}

// Services returns the services, as in the status.
func (v View) Services() *rows {
	var list []row
	for _, s := range v.Status.Services {
		list = append(list, v.serviceRow(s))
	}
	return foldRows(list, "%d services are running")
}

func (v View) serviceRow(s status.Service) row {
	r := row{
		Key: "service " + s.Name, Urgency: serviceUrgency(s.State), State: s.StateText(), Name: s.Name, Open: len(v.Status.Services) == 1,
		Fields: v.serviceFields(s), Link: v.openNebulaLink(s),
	}
	r.Offers = slices.DeleteFunc(v.ServiceOffers(s), func(o offer) bool { return o.Kind == DrillRestore }) // that is with the backups
	switch {
	case !s.Condition.IsCertain():
		r.Urgency = urgencySoon
	case s.Condition == status.ConditionPaused:
		r.Urgency = urgencyWait
	case v.isShuttingDown() && r.Urgency == urgencySoon:
		r.Urgency = urgencyWait
	}
	if s.Holder != "" {
		r.Text = "on " + s.Holder
	}
	if s.Since != "" {
		r.Text += " for " + v.ago(s.Since)
	}
	return r
}

func serviceUrgency(state string) urgency {
	switch state {
	case status.StateRunning:
		return urgencyNone
	case status.StateStarting, status.StatePromoted, status.StateStopping, status.StateWaiting, status.StateStopped:
		return urgencySoon
	}
	return urgencyNow
}

func (v View) serviceFields(s status.Service) []field {
	var list []field
	add := func(name, text string, bad bool) {
		if text != "" {
			list = append(list, field{name, text, bad})
		}
	}
	if s.State != status.StateFencing { // the details of its card show that
		add("Reason", s.Reason, s.IsMissed())
	}
	add("Address", strings.Join(s.Addresses, ", "), false)
	switch {
	case len(s.Next) > 0:
		add("Could move to", strings.Join(s.Next[:min(len(s.Next), 5)], ", "), false)
	case v.Status.Seen.FromLeader && s.State != status.StateStopped:
		add("Could move to", "no other node", true)
	}
	if space := volume.SpaceOf.Of(s.Extra); space != nil {
		usage := space.Usage()
		add("Volume", fmt.Sprintf("%s, %.0f%% used", terminal.Size(space.Size), math.Floor(100*usage)), usage >= volume.UsageWarning)
	}
	if c := s.Cache; c != nil {
		if c.State == status.CacheWorking {
			add("Cache", fmt.Sprintf("serves %.0f%% of the reads, %s of %s used", 100*c.HitRate, terminal.Size(c.Used), terminal.Size(c.Size)), false)
		} else {
			add("Cache", c.State+": "+c.Reason, true)
		}
	}
	if v.mayAct() && s.Holder == v.Node && len(v.Peers()) > 0 {
		add("Failover drill", "use the page of another node, because the drill takes this one out of use", false)
	}
	if a := availability.Of.Of(s.Extra); a != nil {
		add("Available", a.Text(v.Now), false)
	}
	return list
}

// nodeRow returns the state of a node.
func (v View) nodeRow(n status.Node) row {
	r := row{Key: "node " + n.Name, State: n.State, Name: n.Name, Urgency: nodeUrgency(n.State), Fields: v.nodeFields(n), Offers: v.NodeOffers(n)}
	if n.Condition == status.ConditionOff {
		r.State = string(status.ConditionOff)
	}
	if n.Condition == status.ConditionNotKnown && !n.Heard && n.State != string(core.NodeNew) {
		r.State, r.Urgency = "no response", urgencySoon
	}
	if work := v.plannedWorkOn(n); work != "" {
		r.Urgency, r.Text = urgencyWait, terminal.Capitalize(work)
		return r
	}
	var about []string
	if n.Standby {
		about = append(about, "drained")
	}
	if silent, lost := v.silence(n.Name); lost && n.State != "new" {
		about = append(about, "no heartbeat for "+terminal.Duration(silent.Seconds()))
	}
	var faults []string
	for _, f := range r.Fields {
		if f.Bad && n.Heard {
			faults = append(faults, f.Name)
		}
	}
	if len(faults) > 0 {
		about = append(about, "problem: "+terminal.Names(faults, "and"))
	}
	switch {
	case r.Urgency != urgencyNone:
	case len(faults) > 0:
		r.Urgency = urgencySoon
	case n.Standby:
		r.Urgency = urgencyWait
	}
	r.Text = terminal.Capitalize(strings.Join(about, ", "))
	return r
}

func nodeUrgency(state string) urgency {
	switch core.NodeState(state) {
	case core.NodeOnline:
		return urgencyNone
	case core.NodeDown, core.NodeFenced:
		return urgencyNow
	}
	return urgencySoon
}

func (v View) nodeFields(n status.Node) []field {
	var list []field
	add := func(name, text string, bad bool) { list = append(list, field{name, text, bad}) }
	if n.Reason != "" && n.State != string(core.NodeOnline) {
		add("Reason", n.Reason, true)
	}
	if n.Since != "" {
		add(terminal.Capitalize(n.State)+" for", v.ago(n.Since), false)
	}
	switch {
	case n.Heard: // its exact age would change each second
		add("Heartbeat", "arrives", false)
	case n.State != "new":
		add("Heartbeat", "none for "+terminal.Duration(n.Silent), true)
	}
	up := 0
	for _, link := range n.Links {
		if link.Up {
			up++
		}
	}
	add("Links", n.LinksText()+" up", up < len(n.Links))
	if n.Heard && !n.Daemon {
		add("keeponed", "does not run", true)
	}
	add("BMC", n.BMC, n.BMC != "ready" && n.BMC != "none" && n.BMC != "not tried")
	for _, s := range n.Storage {
		if !s.Ready {
			add("Storage of "+s.Service, "not ready: "+s.Reason, true)
		}
	}
	for _, f := range n.Fencing {
		if f.Tried && !f.Possible {
			add("Fence for "+f.Service, "not possible: "+f.Reason, true)
		}
	}
	for _, u := range n.Uplinks {
		if !u.Connected {
			add("Network of "+u.Service, "lost for "+terminal.Duration(u.For)+": "+u.Reason, true)
		}
	}
	if n.Watchdog > 0 {
		add("Watchdog", "armed, "+terminal.Duration(n.Watchdog), false)
	}
	return list
}

// ago returns how long ago a time in a report was.
func (v View) ago(text string) string {
	at, known := parseTime(text)
	if !known {
		return "an unknown time"
	}
	return terminal.Duration(max(0, v.Now.Sub(at).Seconds()))
}

// Clock returns a time in a report, formatted in the time zone of the node. It includes the date unless that is
// today.
func (v View) Clock(text string) string {
	at, known := parseTime(text)
	if !known {
		return ""
	}
	return v.clock(at)
}

// date returns the day of a time in the time zone of the node.
func (v View) date(at time.Time) string {
	return at.In(v.Now.Location()).Format("Monday, 2 January 2006")
}

func (v View) clock(at time.Time) string {
	at = at.In(v.Now.Location())
	if at.Format(time.DateOnly) == v.Now.Format(time.DateOnly) {
		return at.Format("15:04:05")
	}
	if at.Year() == v.Now.Year() {
		return at.Format("2 Jan 15:04")
	}
	return at.Format("2 Jan 2006 15:04")
}
