package page

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
)

// urgency says how soon an operator has to act. It is also a class of the style sheet.
type urgency string

const (
	urgencyNone urgency = "good"
	urgencyWait urgency = "wait" // keepone acts
	urgencySoon urgency = "soon"
	urgencyNow  urgency = "now"
)

// urgencies lists the urgencies, the worst first.
var urgencies = []urgency{urgencyNow, urgencySoon, urgencyWait, urgencyNone}

func (u urgency) isWorseThan(other urgency) bool {
	return slices.Index(urgencies, u) < slices.Index(urgencies, other)
}

// statement answers the first questions of an operator: does it run, where, and what do I have to do?
type statement struct {
	Urgency urgency
	Text    string
	ToDo    string
}

// Statement returns the main statement. It contains no times, because a screen reader announces each change.
func (v View) Statement() statement {
	if v.Status.Cluster == "" {
		return statement{urgencyWait, v.Node + " does not know the cluster's state yet", "Wait: keeponed has just started, or waits for the other nodes."}
	}
	s := statement{Text: v.headline()}
	s.Urgency, s.ToDo = v.toDo()
	return s
}

// headline returns what matters most now.
func (v View) headline() string {
	var pressing []status.Card
	for _, c := range v.Status.Cards {
		if c.StopsCluster { // everything else follows from that
			return c.Title
		}
		if c.Pressing && c.Muted == nil {
			pressing = append(pressing, c)
		}
	}
	isInDoubt := func(s status.Service) bool { return !v.certain(s) || s.State != status.StateRunning }
	down, names, mayRun := v.vmsDown()
	switch {
	case slices.ContainsFunc(v.Status.Services, func(s status.Service) bool { return isDown(s) || !v.certain(s) }):
	case down > 0:
		return opennebula.DownText(down, names, mayRun)
	case len(pressing) > 0:
		return pressing[0].Title
	case v.Roll != nil:
		roll := plan.RollOf.Of(v.Status.Extra)
		if roll != nil && v.Roll.State == plan.RollRunning {
			return fmt.Sprintf("A roll is at node %d of %d: %s", roll.Done+1, roll.Done+1+roll.Left, roll.Node)
		}
	case v.index().isCurrent && !slices.ContainsFunc(v.Status.Services, isInDoubt):
		if text := runningText(v.index().counts); text != "" {
			return text
		}
	}
	return v.servicesText()
}

// vmsDown returns the number of VMs that are down on all lost hosts, and the names of the first ones. mayRun means that none of
// those hosts is proven off.
func (v View) vmsDown() (count int, names []string, mayRun bool) {
	mayRun = true
	for _, lost := range opennebula.LostHosts.Of(v.Status.Extra) {
		if lost.IsUnfinished() && lost.Down > 0 {
			count += lost.Down
			names = append(names, lost.DownNames()...)
			mayRun = mayRun && lost.MayRun()
		}
	}
	return count, names, mayRun
}

// runningText returns a headline such as "25 VMs run, 23 are protected", or "" if no VM runs.
func runningText(counts opennebula.ProtectionCounts) string {
	running := counts.Wanted() + counts.Excluded
	switch {
	case running == 0:
		return ""
	case counts.Protected == running && running == 1:
		return "1 VM runs, and is protected"
	case counts.Protected == running:
		return fmt.Sprintf("%d VMs run, all are protected", running)
	case counts.Protected == 0:
		return phrase.CountWith(running, "VM runs", "VMs run") + ", none is protected"
	}
	return fmt.Sprintf("%d VMs run, %s protected", running, phrase.CountWith(counts.Protected, "is", "are"))
}

// servicesText returns a sentence about which services are running.
func (v View) servicesText() string {
	services := v.Status.Services
	if len(services) == 0 {
		return "There is no service yet"
	}
	if len(services) == 1 {
		return v.serviceText(services[0])
	}
	var down, uncertain []string
	holders := map[string]bool{}
	for _, s := range services {
		switch {
		case !v.certain(s):
			uncertain = append(uncertain, s.Name)
		case isDown(s):
			down = append(down, s.Name)
		default:
			holders[s.Holder] = true
		}
	}
	switch {
	case len(down) == 1:
		for _, s := range services {
			if s.Name == down[0] {
				return v.serviceText(s)
			}
		}
	case len(down) > 0:
		return fmt.Sprintf("%d of %d services are down: %s", len(down), len(services), terminal.Names(down, "and"))
	case len(uncertain) > 0:
		return fmt.Sprintf("%s can't tell whether %s", v.Status.Seen.By, phrase.CountWith(len(uncertain), "service runs", "services run"))
	}
	running := 0
	for _, s := range services {
		if s.State == status.StateRunning {
			running++
		}
	}
	if running < len(services) {
		return fmt.Sprintf("%d services are running, %d are stopped", running, len(services)-running)
	}
	return fmt.Sprintf("All %d services are running", running)
}

// serviceText returns a sentence about whether a service runs, and where. The cards explain why.
func (v View) serviceText(s status.Service) string {
	switch {
	case !v.certain(s):
		return s.Subject + " may be down"
	case s.State == status.StateRunning:
		return s.Subject + " runs on " + s.Holder
	case s.State == status.StateStarting, s.State == status.StateStopping:
		return s.Subject + " is " + s.State + " on " + s.Holder
	case s.State == status.StateStopped:
		return s.Subject + " is stopped"
	case !v.Status.Seen.FromLeader: // another node may have taken over
		return s.Subject + " is down on " + s.Holder
	}
	return s.Subject + " is down"
}

// certain reports whether the state of a service is known. A node without a leader knows only what it has stopped
// itself, and whatever still runs there is about to stop.
func (v View) certain(s status.Service) bool {
	if !v.Status.Seen.FromLeader {
		return s.Holder == v.Status.Seen.By && (isDown(s) || v.Status.Maintenance != nil)
	}
	holder := slices.IndexFunc(v.Status.Nodes, func(n status.Node) bool { return n.Name == s.Holder })
	return s.State != status.StateRunning || holder < 0 || v.Status.Nodes[holder].Heard
}

// toDo returns whether an operator has to act, as an urgency and a sentence.
func (v View) toDo() (urgency, string) {
	var shown []status.Card
	count := map[core.Severity]int{}
	cards := v.allCards()
	for _, c := range cards {
		if c.Muted == nil {
			shown = append(shown, c)
			count[c.Severity]++
		}
	}
	waits := slices.IndexFunc(shown, func(c status.Card) bool { return c.Wait && c.Severity != core.SeverityInfo })
	switch {
	case count[core.SeverityCritical] > 0 && !shown[0].Wait:
		return urgencyNow, "You have to act."
	case slices.ContainsFunc(shown, func(c status.Card) bool { return c.StopsCluster && c.Severity == core.SeverityInfo }):
		return urgencyWait, "This is planned work. You don't have to do anything."
	case waits >= 0 && shown[waits].StopsCluster:
		return urgencyWait, "Wait: keepone is working on it."
	case waits >= 0 && !shown[waits].ServiceDown && len(shown[waits].Steps) == 0:
		return urgencyWait, shown[waits].Title + ". Wait."
	case !v.Status.Seen.FromLeader:
		return urgencyWait, "Wait a minute: the nodes elect a leader. Or open the page of another node."
	case count[core.SeverityCritical] > 0 || slices.ContainsFunc(v.Status.Services, isDown):
		return urgencyWait, "Wait: keepone is working on it."
	case slices.ContainsFunc(v.Status.Services, func(s status.Service) bool { return !v.certain(s) }):
		return urgencyWait, "Checking whether a node has failed. Wait."
	case len(shown) > 0 && shown[0].Pressing && shown[0].ID == plan.KindRoll.ID:
		return urgencySoon, "The roll waits for you."
	case len(shown) > 0 && shown[0].Pressing:
		return urgencySoon, "Check the mains power now."
	case v.Status.Maintenance != nil:
		return urgencySoon, "Failover is suspended: maintenance mode is on."
	case count[core.SeverityWarning] > 0:
		return urgencySoon, "Nothing is urgent. " + phrase.CountWith(count[core.SeverityWarning], "problem needs", "problems need") + " attention soon."
	case v.Roll != nil:
		return urgencyWait, "This is planned work. You don't have to do anything."
	case len(cards) == 0 && v.Status.Tolerance.Answer == status.ToleranceNo:
		return urgencySoon, terminal.Sentence(v.Status.Tolerance.Text())
	case len(shown) == 0 && v.cephConcern() != "":
		return urgencySoon, "keepone has found no problem, but " + v.cephConcern() + "."
	case len(shown) == 1:
		return urgencyNone, "You don't have to do anything now. " + shown[0].Title + "."
	case len(shown) > 0:
		return urgencyNone, "You don't have to do anything now. There are " + phrase.CountWith(len(shown), "notice", "notices") + " below."
	case len(cards) > 0:
		return urgencyNone, "You don't have to do anything now. " + phrase.CountWith(len(cards), "known problem is", "known problems are") + " muted."
	}
	return urgencyNone, "Nothing is wrong. You don't have to do anything. " + terminal.Sentence(v.Status.Tolerance.Text())
}

// cephConcern returns a clause about Ceph's own verdict, or "" unless that is current and bad.
func (v View) cephConcern() string {
	switch v.cephGlance().Value {
	case healthLabels["HEALTH_WARN"]:
		return "Ceph reports a warning"
	case healthLabels["HEALTH_ERR"]:
		return "Ceph reports an error"
	}
	return ""
}

func isDown(s status.Service) bool {
	return s.State != status.StateRunning && s.State != status.StateStopped
}

// silence returns the time since the last heartbeat of a node that sends none.
func (v View) silence(node string) (silent time.Duration, lost bool) {
	for _, n := range v.Status.Nodes {
		if n.Name == node && !n.Heard {
			return time.Duration(n.Silent * float64(time.Second)), true
		}
	}
	return 0, false
}

// parseTime parses a time in a report. known is false if the time is empty.
func parseTime(text string) (at time.Time, known bool) {
	at, err := time.Parse(time.RFC3339, text)
	return at, err == nil
}
