package notify

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

// This file reports the faults inside a running front-end.

// faultBegunBy has the kind of event that begins a fault, for each kind that ends one.
var faultBegunBy = map[core.EventKind]core.EventKind{
	core.EventDriverWorks: core.EventDriverFailed,
	core.EventMonitored:   core.EventUnmonitored,
	core.EventProtected:   core.EventUnprotected,
}

// fault follows an event that begins or changes a fault. A target gets only the newest description.
func (f *follower) fault(e core.Event) {
	key := problemKey{service: e.Service, kind: e.Kind}
	before, open := f.problems[key]
	if open && before.ID > f.since {
		f.found[before.at] = nil
	}
	now := problem{Event: e, at: len(f.found), began: e}
	if open {
		now.began = before.began
	}
	f.problems[key] = now
	f.add(e, func(p *present) note { return p.fault(e) })
}

// faultOver follows an event that ends a fault. If the target has not got the fault, it gets only this end.
func (f *follower) faultOver(e core.Event) {
	key := problemKey{service: e.Service, kind: faultBegunBy[e.Kind]}
	last, open := f.problems[key]
	if open && last.ID > f.since {
		f.found[last.at] = nil
	}
	delete(f.problems, key)
	f.add(e, func(p *present) note {
		n := p.fault(core.Event{Kind: key.kind, Service: e.Service})
		n.severity = core.SeverityInfo
		n.title, n.next = "Resolved: "+n.title, "No action needed."
		n.what = p.sentence(e) + p.since(last.began)
		return n
	})
}

func (p *present) fault(e core.Event) note {
	n := note{
		service: e.Service, severity: core.SeverityWarning, reach: core.SeverityWarning, what: p.name(e.Service) + ": " + terminal.WithFullStop(e.Reason),
		title: "A driver of OpenNebula can't start", card: report.CardID(report.KindDriver, e.Service),
		next: "`keepone status` shows how to find the cause.",
	}
	if e.Kind == core.EventUnmonitored {
		n.title, n.card = "OpenNebula does not monitor all hosts", report.CardID(report.KindMonitoring, e.Service)
		n.next = fmt.Sprintf("`keepone opennebula setup %s --check` tests each host.", e.Service)
	}
	if e.Kind == core.EventUnprotected {
		n.title = "VMs are not protected"
		n.card = "" // the status has a line about them, and no card that could be muted
		n.next = "`keepone vm list --unprotected` shows what to do. If a VM may stay off after a failure, set KEEPONE_RESTART = no in its template."
	}
	return n
}
