package notify

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

// writer writes notes. It knows the current state of the cluster, so that a note can say whether the services run
// and what to do. Package history describes single events and causes; a note adds a severity, a title and advice.
type writer struct {
	core.State
	view func() core.View
	now  core.Time
	// features contribute the cards about VMs, batteries and rolls.
	features []status.Feature

	cachedStatus *status.Status
}

const (
	noAction        = "No action needed."
	noActionTonight = "No action needed tonight."
	waitForNext     = "Wait for the next message."
	seeStatus       = "`keepone status` shows what to do."
)

// clock returns a time as the sending node's clock shows it. It includes the date if the time is
// long before the newest event.
func (w *writer) clock(t time.Time) string {
	const halfDay = 12 * time.Hour
	if n := len(w.History); n > 0 && w.History[n-1].Wall.Sub(t) > halfDay {
		return t.Local().Format("2 Jan " + shortTime)
	}
	return t.Local().Format(shortTime)
}

const shortTime = "15:04 MST"

// name returns the service as the subject of a sentence.
func (w *writer) name(service core.ServiceName) string { return history.Subject(w.Spec, service) }

// sentence describes one event.
func (w *writer) sentence(r history.Record) string { return r.Text(w.name(r.Service)) + "." }

// runs reports whether a service runs on a node that is not lost.
func (w *writer) runs(service core.ServiceName) bool {
	g := w.Services[service].Grant
	if g == nil || (g.Phase != core.PhaseRunning && g.Phase != core.PhasePromoted) {
		return false
	}
	state := w.Nodes[g.Node].State
	return state != core.NodeDown && state != core.NodeFenced
}

// running returns a sentence that says whether every service runs.
func (w *writer) running() string {
	var down []string
	for _, svc := range w.Spec.Services {
		if !w.Services[svc.Name].Stopped && !w.runs(svc.Name) {
			down = append(down, w.name(svc.Name))
		}
	}
	switch {
	case len(down) > 1:
		return fmt.Sprintf("%d services are not running.", len(down))
	case len(down) > 0:
		return down[0] + " is not running."
	case len(w.Spec.Services) == 1 && w.Services[w.Spec.Services[0].Name].Grant != nil:
		return fmt.Sprintf("The front-end runs on %s.", w.Services[w.Spec.Services[0].Name].Grant.Node)
	case len(w.Spec.Services) > 1:
		return "All services are running."
	}
	return ""
}

// status returns what `keepone status` would show, as far as the leader's view contains it. Notes use its cards.
func (w *writer) status() status.Status {
	if w.cachedStatus == nil {
		facts := api.Facts{Quorum: true, View: w.view(), Now: w.now, BMC: map[core.NodeName]string{}}
		if last := len(w.History) - 1; last >= 0 {
			facts.At = w.History[last].Wall.Add(w.now.Sub(w.History[last].At))
		}
		s := status.NewStatus(api.Snapshot{State: w.State, Facts: facts}, w.features)
		w.cachedStatus = &s
	}
	return *w.cachedStatus
}

// outlook returns what to do while the services run. lost is a node that may still be missing, or is empty.
func (w *writer) outlook(lost core.NodeName) []string {
	for _, card := range w.status().Cards {
		switch {
		case !card.Pressing || card.Muted != nil: // otherwise "no action needed" would contradict it
		case card.Wait && !card.StopsCluster:
			return []string{"keepone is restarting the VMs.", waitForNext}
		case card.Wait:
			return []string{card.Title + ".", waitForNext}
		default:
			return []string{card.Title + ".", seeStatus}
		}
	}
	risk := w.status().Risk()
	isMissing := lost != "" && w.Nodes[lost].State != core.NodeOnline
	switch {
	case !isMissing && risk == "":
		return []string{noAction}
	case !isMissing:
		return []string{risk, "`keepone status` shows why."}
	case risk == "":
		return []string{noActionTonight, fmt.Sprintf("Check %s tomorrow.", lost)}
	}
	return []string{noActionTonight, risk, fmt.Sprintf("Repair %s tomorrow.", lost)}
}
