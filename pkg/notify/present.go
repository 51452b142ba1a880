package notify

import (
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

// present is the cluster now. Texts use it to say whether services run and what to do.
type present struct {
	core.State
	view func() core.View
	now  core.Time

	summary string         // result of running
	shown   *report.Status // result of status
}

// clock returns a time as the sending node's clock shows it. It has a date if the newest event is
// of another day.
func (p *present) clock(t time.Time) string {
	const half = 12 * time.Hour
	if n := len(p.History); n > 0 && p.History[n-1].Wall.Sub(t) > half {
		return t.Local().Format("2 Jan " + shortTime)
	}
	return t.Local().Format(shortTime)
}

const shortTime = "15:04 MST"

// name returns the service as the subject of a sentence.
func (p *present) name(service core.ServiceName) string { return event.Subject(p.Spec, service) }

// running returns whether every service runs, as a sentence.
func (p *present) running() string {
	if p.summary == "" {
		p.summary = p.runningNow()
	}
	return p.summary
}

// runs reports whether a service runs on a node that is not lost.
func (p *present) runs(service core.ServiceName) bool {
	g := p.Services[service].Grant
	if g == nil || g.Phase != core.PhaseRunning && g.Phase != core.PhasePromoted {
		return false
	}
	state := p.Nodes[g.Node].State
	return state != core.NodeDown && state != core.NodeFenced
}

func (p *present) runningNow() string {
	var down []string
	for _, svc := range p.Spec.Services {
		if !p.Services[svc.Name].Stopped && !p.runs(svc.Name) {
			down = append(down, p.name(svc.Name))
		}
	}
	switch {
	case len(down) > 1:
		return fmt.Sprintf("%d services do not run.", len(down))
	case len(down) > 0:
		return down[0] + " does not run."
	case len(p.Spec.Services) == 1 && p.Services[p.Spec.Services[0].Name].Grant != nil:
		return fmt.Sprintf("The front-end runs on %s.", p.Services[p.Spec.Services[0].Name].Grant.Node)
	case len(p.Spec.Services) > 1:
		return "All services run."
	}
	return ""
}

// status returns what `keepone status` would show, as far as the leader's view has it. Messages use its cards.
func (p *present) status() report.Status {
	if p.shown == nil {
		facts := op.Facts{Quorum: true, View: p.view(), Now: p.now, BMC: map[core.NodeName]string{}}
		if last := len(p.History) - 1; last >= 0 {
			facts.At = p.History[last].Wall.Add(p.now.Sub(p.History[last].At))
		}
		s := report.NewStatus(op.Snapshot{State: p.State, Facts: facts}, nil)
		p.shown = &s
	}
	return *p.shown
}

// outlook returns what to do while the node is missing. The services run.
func (p *present) outlook(lost core.NodeName) string {
	risk := p.status().Risk()
	switch {
	case (lost == "" || p.Nodes[lost].State == core.NodeOnline) && risk == "":
		return "No action needed."
	case lost == "" || p.Nodes[lost].State == core.NodeOnline:
		return risk + " `keepone status` shows why."
	case risk == "":
		return fmt.Sprintf("No action needed tonight. Check %s tomorrow.", lost)
	}
	return fmt.Sprintf("No action needed tonight. %s Repair %s tomorrow.", risk, lost)
}

// planned reports an event of a roll or of the power. low: the target knows that the cluster has stopped for a
// low battery.
func (p *present) planned(e core.Event, low bool) note {
	title, _, _ := strings.Cut(strings.Replace(e.Reason, ". ", ": ", 1), ": ")
	n := note{severity: core.SeverityInfo, reach: core.SeverityInfo, title: terminal.Capitalize(title), what: terminal.Sentence(e.Reason)}
	if e.Node != "" { // it begins with that name
		n.title, n.what = title, terminal.WithFullStop(e.Reason)
	}
	switch {
	case strings.HasPrefix(e.Reason, core.RollHalted):
		n.severity, n.reach, n.next = core.SeverityWarning, core.SeverityWarning, p.running()+" Then: `keepone roll resume`, or `keepone roll stop`."
	case strings.HasPrefix(e.Reason, core.OnBattery):
		n.severity, n.reach, n.next = core.SeverityWarning, core.SeverityWarning, p.running()+" keepone stops the cluster in order when the battery is low."
	case e.Node != "" && strings.HasPrefix(e.Reason, string(e.Node)+core.IsDownAfterSleep):
		n.severity, n.reach = core.SeverityWarning, core.SeverityWarning
		n.next = p.running() + " Check the node and its BMC, and switch it on."
	case strings.HasPrefix(e.Reason, core.BatteryIsLow):
		n.severity, n.reach = core.SeverityCritical, core.SeverityCritical
	case e.Phases != nil:
		n.reach, n.ends = core.SeverityCritical, low
	case strings.HasPrefix(e.Reason, core.PowerIsBack):
		n.reach = core.SeverityWarning
	}
	return n
}
