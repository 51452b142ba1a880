package notify

import (
	"cmp"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

// problem reports a problem that would affect the next failover. nodeWasDown is set if the problem is with the BMC
// of a node whose loss is reported already.
func (w *writer) problem(r history.Record, nodeWasDown bool) note {
	var n note
	switch {
	case r.Service == "":
		n = w.bmcProblem(r.Node, nodeWasDown)
	case r.What == history.NetworkLost:
		n = w.networkProblem(r)
	case r.Node == "":
		n = w.storageProblem(r.Service)
	default:
		n = w.storageProblemOfNode(r)
	}
	n.service = r.Service
	n.needsTitle = true
	n.detail = r.Detail
	if r.What == history.Unknown {
		n.detail = r.Reason
	}
	return n
}

func (w *writer) bmcProblem(node core.NodeName, nodeWasDown bool) note {
	n := newNote(core.SeverityWarning, fmt.Sprintf("BMC of %s can't be used", node))
	n.card = status.CardID(status.KindBMC, node)
	n.what = fmt.Sprintf("If %s hangs now, a failover takes longer or needs manual action.", node)
	n.advice = []string{w.running(), "`keepone fence check` tests the BMC again."}
	if nodeWasDown {
		n.setSeverity(core.SeverityInfo)
		n.what = fmt.Sprintf("%s itself is down too.", node)
		n.advice = nil
	}
	n.group = group{groupKey{topic: topicBMC}, string(node), func(count int, names string) (string, string) {
		return fmt.Sprintf("%d BMCs can't be used", count), fmt.Sprintf("keepone can't power off %s. If one of them hangs now, a failover may need manual action.", names)
	}}
	return n
}

func (w *writer) networkProblem(r history.Record) note {
	n := newNote(core.SeverityCritical, w.name(r.Service)+" has no network")
	n.what = fmt.Sprintf("Users can't reach it on %s.", r.Node)
	n.advice = []string{seeStatus}
	w.useCard(&n, status.CardID(status.KindNetwork, r.Service))
	n.group = group{groupKey{topic: topicNetwork}, string(r.Service), func(count int, names string) (string, string) {
		return fmt.Sprintf("%d services have no network", count), fmt.Sprintf("Users can't reach %s.", names)
	}}
	return n
}

// storageProblem reports storage that no node can use.
func (w *writer) storageProblem(service core.ServiceName) note {
	n := newNote(core.SeverityCritical, w.name(service)+" has a storage problem")
	n.what = "It may hang, and can't start again on any node."
	n.advice = []string{"Fix the cause: `ceph status` and `ceph df` show it."}
	w.useCard(&n, status.CardID(status.KindStorage, service))
	n.group = group{groupKey{topic: topicStorage}, string(service), func(count int, names string) (string, string) {
		return fmt.Sprintf("%d services have a storage problem", count), names + " may hang, and can't start again on any node."
	}}
	return n
}

func (w *writer) storageProblemOfNode(r history.Record) note {
	n := newNote(core.SeverityWarning, fmt.Sprintf("%s can't take over %s", r.Node, history.Object(w.Spec, r.Service)))
	n.card = status.CardID(status.KindStorage, r.Node)
	n.what = w.running()
	n.advice = []string{"`keepone doctor` shows what to do."}
	n.group = group{groupKey{topic: topicStorage, node: r.Node}, string(r.Service), func(count int, names string) (string, string) {
		return fmt.Sprintf("%s can't take over %d services", r.Node, count), fmt.Sprintf("%s can't take over %s.", r.Node, names)
	}}
	return n
}

// resolved reports the end of a problem under the title of its beginning. wasReported is set if the target has
// received that beginning.
func (w *writer) resolved(r history.Record, p problem, wasReported bool) note {
	began := p.newest
	n := w.problem(began, p.nodeWasDown)
	n.ends = wasReported && n.severity == core.SeverityCritical
	duration := fmt.Sprintf("The problem lasted %s, from %s.", phrase.Spelled.Format(r.At.Sub(began.At)), w.clock(began.Wall))
	n.markAsResolved(duration)
	if wasReported {
		n.detail = ""
	}
	n.group.key.resolved = true
	describe := n.group.describe
	n.group.describe = func(count int, names string) (string, string) {
		title, _ := describe(count, names)
		return "Resolved: " + title, fmt.Sprintf("Resolved for %s. %s", names, duration)
	}
	return n
}

// beganAt returns a sentence about the beginning of a problem, or "" if that has left the history.
func (w *writer) beganAt(began history.Record) string {
	if began.ID == 0 {
		return ""
	}
	return fmt.Sprintf(" The problem began at %s.", w.clock(began.Wall))
}

// alert reports a problem that a feature has declared.
func (w *writer) alert(r history.Record, alert history.Alert) note {
	n := newNote(alert.Severity, alert.Title)
	n.service = r.Service
	n.card = status.CardID(status.KindOf(alert.Kind), cmp.Or(string(r.Service), string(r.Node)))
	n.what = terminal.WithFullStop(r.Text(w.name(r.Service)))
	if r.Node == "" { // otherwise the text begins with the name of the node
		n.what = terminal.Capitalize(n.what)
	}
	n.advice = []string{w.running(), alert.Advice}
	return n
}

// endOfAlert reports the end of such a problem. wasReported is set if the target has received its beginning.
func (w *writer) endOfAlert(r history.Record, alert history.Alert, began history.Record, wasReported bool) note {
	n := w.alert(r, alert)
	n.ends = wasReported && n.severity == core.SeverityCritical
	n.markAsResolved(n.what + w.beganAt(began))
	return n
}
