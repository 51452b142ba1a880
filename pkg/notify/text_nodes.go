package notify

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/outage"
	"github.com/keepone-ha/keepone/pkg/status"
)

// nodeIsDown reports a node that does not respond, and that held no service.
func (w *writer) nodeIsDown(a *outage.Absence) note {
	lastHeard, lastHeardWall := a.LastHeartbeat()
	when := w.clock(lastHeardWall)
	loss := a.Loss
	loss.ShutDown = status.WasShutDown(&w.State, loss.Node, lastHeard)

	n := newNote(core.SeverityWarning, string(loss.Node)+" is down")
	n.event = a.First.ID
	n.at = a.First.At
	n.ready = a.First.At.Add(maxWait)
	n.card = status.CardID(status.KindLost, loss.Node)
	n.clock = when
	n.what = fmt.Sprintf("At %s %s.", when, loss)
	n.beginsWithTime = true
	n.advice = append([]string{w.running()}, w.outlook(loss.Node)...)
	if loss.OrderedBy != "" || loss.ShutDown { // the node needs no repair
		n.advice = []string{w.running(), w.status().Risk()}
	}
	n.group = group{groupKey{topic: topicNodeDown}, string(loss.Node), func(count int, names string) (string, string) {
		return fmt.Sprintf("%d nodes are down", count), fmt.Sprintf("%s have been down since %s.", names, when)
	}}
	return n
}

// fenceFails reports a node without services whose fence has failed.
func (w *writer) fenceFails(r history.Record) note {
	n := newNote(core.SeverityWarning, string(r.Node)+" can't be fenced")
	n.event = r.ID
	n.at = r.At
	n.ready = r.At.Add(maxWait)
	n.card = status.CardID(status.KindLost, r.Node)
	n.clock = w.clock(r.Wall)
	n.what = fmt.Sprintf("keepone can't prove that %s is off.", r.Node)
	n.advice = []string{w.running(), fmt.Sprintf("If %[1]s is certainly off: `keepone fence confirm %[1]s`.", r.Node)}
	n.detail = r.Detail
	return n
}

// shortestBoot is less than any machine needs to boot. A node that seems faster was away before a leader noticed it.
const shortestBoot = 5 * time.Second

// nodeIsBack reports that a node responds again. wasReported is set if the target knows of its loss.
func (w *writer) nodeIsBack(a *outage.Absence, wasReported bool) note {
	node := a.Loss.Node
	n := newNote(core.SeverityInfo, string(node)+" is back")
	n.card = status.CardID(status.KindLost, node)
	n.group = group{groupKey{topic: topicNodeBack}, string(node), func(count int, names string) (string, string) {
		return fmt.Sprintf("%d nodes are back", count), names + " are back."
	}}

	lastHeard, lastHeardWall := a.LastHeartbeat()
	away := max(a.End.At.Sub(lastHeard), a.End.Wall.Sub(lastHeardWall)) // cluster time may stand still without a leader
	hasBooted := a.End.What == history.NodeBooted
	switch {
	case a.First.ID == a.End.ID || (hasBooted && away < shortestBoot):
		n.title = history.Booted(node)
		n.what = history.Booted(node) + "."
		return n
	case hasBooted:
		n.what = fmt.Sprintf("%s is back. It was unreachable for %s from %s, and has rebooted.", node, phrase.Spelled.Format(away), w.clock(lastHeardWall))
	default:
		n.what = fmt.Sprintf("%s is back. It did not respond for %s from %s.", node, phrase.Spelled.Format(away), w.clock(lastHeardWall))
	}
	if wasReported || away >= maxWait {
		n.audience = core.SeverityWarning
	}
	n.advice = append([]string{w.running()}, w.outlook("")...)
	return n
}

// requestAnswered reports the result of a request about a node. by is empty if the request has left the history.
func (w *writer) requestAnswered(r history.Record, by string) note {
	n := newNote(core.SeverityInfo, fmt.Sprintf("%s: %s %s", r.Node, r.RequestKind, r.RequestState))
	n.what = r.Text(w.name(r.Service))
	if by != "" {
		n.what += ", requested by " + by
	}
	n.what += "."
	return n
}
