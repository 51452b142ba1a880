package notify

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

// Package event words single events. This file adds what only a message has: its severity, its
// title, what to do, and sentences about a time that spans several events.

// sentence returns the words of one event.
func (p *present) sentence(e core.Event) string { return event.Text(e, p.name(e.Service)) + "." }

// answers reports that a service runs again, or for the first time. known: the target has got the
// message that it is down.
func (p *present) answers(e core.Event, o outage, on core.NodeName, known bool) note {
	name, took := p.name(e.Service), e.At.Sub(o.first.At)
	if p.Spec.Manager == core.ManagerPacemaker && o.planned == "" && o.lost == "" && o.failure == "" && o.reason == "" {
		o.planned = "as Pacemaker ordered"
	}
	if e.Phases != nil {
		took = max(took, e.Phases.Total())
	}
	n := note{service: e.Service, node: on, severity: core.SeverityWarning, next: p.outlook(o.lost)}
	cause, first := p.cause(o, e), e.To != "" && e.From == ""
	if first {
		known = false // it has never run before
	}
	switch {
	case known && o.first.ID != e.ID:
		n.severity, n.title = core.SeverityInfo, name+" runs again"
		n.what = fmt.Sprintf("%s runs again on %s. It was down for %s from %s%s.", name, on, lasted(took), p.clock(o.first.Wall), cause)
	case e.From != "" && e.From != on && o.planned != "it was started":
		n.title = fmt.Sprintf("%s moved to %s", name, on)
		n.what = fmt.Sprintf("%s in %s%s.", event.Moved(name, e.From, on), lasted(took), cause)
	case first || o.planned == "it was started" && o.failure == "":
		n.title = fmt.Sprintf("%s started on %s", name, on)
		n.what = fmt.Sprintf("%s was started on %s.", name, on)
	default:
		n.title = fmt.Sprintf("%s restarted on %s", name, on)
		n.what = fmt.Sprintf("%s in %s%s.", event.Moved(name, on, on), lasted(took), cause)
	}
	if !first {
		n.what += p.ownStart(e)
	}
	if first || o.planned != "" && o.failure == "" && o.lost == "" || o.orderedBy != "" && p.Nodes[o.lost].State == core.NodeOnline {
		n.severity, n.next = core.SeverityInfo, ""
	} else if o.orderedBy != "" {
		n.next = strings.TrimSpace(fmt.Sprintf("%s is off. %s", o.lost, p.status().Risk()))
	}
	n.reach, n.ends = n.severity, known && o.first.ID != e.ID
	n.alike = alike{"answers" + cause, string(e.Service), "%d services run again", "%s run again, after " + lasted(took) + cause + "."}
	if n.ends || took >= reportLimit && n.severity != core.SeverityInfo {
		n.reach = core.SeverityCritical // it was reported as down, or would have been
	}
	return n.drill(o.drill)
}

// ownStart returns a sentence about the part of an outage in which the container ran and the service
// did not answer yet. Less than a second is not worth one.
func (p *present) ownStart(e core.Event) string {
	if e.Phases == nil || e.Phases.Probe < time.Second {
		return ""
	}
	return fmt.Sprintf(" The start of %s itself took %s of that time.", p.Spec.Software(e.Service), lasted(e.Phases.Probe))
}

func (n note) drill(is bool) note {
	if is {
		n.title, n.what, n.alike.title = "Drill: "+n.title, "Drill: "+n.what, "Drill: "+n.alike.title
	}
	return n
}

// leaseEnded ends the reason of a run that a guard has stopped.
const leaseEnded = "its lease has ended"

// cause returns why a service did not run, as the end of a sentence. e is its first answer after
// that.
func (p *present) cause(o outage, e core.Event) string {
	switch {
	case o.planned == "it was started" && o.failure == "":
		return ""
	case o.planned != "" && o.lost == "":
		return ", " + strings.TrimPrefix(o.planned, ", ")
	case o.orderedBy != "":
		return ", as ordered by " + event.Person(o.orderedBy)
	case e.Kind == core.EventFailover && e.Proof == "":
		return fmt.Sprintf(" because %s lost its connection to the cluster", o.lost)
	case o.lost != "":
		loss := event.Loss{Node: o.lost, Proof: cmp.Or(e.Proof, o.proof), PoweredOff: o.poweredOff, Rebooted: o.rebooted}
		loss.ShutDown = report.WasShutDown(&p.State, o.lost, o.first.At)
		return " because " + loss.String()
	case strings.HasSuffix(o.failure, leaseEnded):
		return fmt.Sprintf(" because %s could not reach the majority of the nodes", e.Node)
	case o.reason != "":
		return " because " + o.reason
	case o.failure != "":
		return " because " + o.failure
	}
	return ""
}

// down reports a service that does not run now. A target that has got this gets another message if the
// service then can't be started, and when the reason changes.
func (p *present) down(service core.ServiceName, o outage, since uint64) note {
	name, limit := p.name(service), reportLimit
	if o.planned != "" && o.failure == "" {
		limit = plannedLimit
	}
	n := note{
		event: o.first.ID, at: o.first.At, clock: p.clock(o.first.Wall), ready: o.first.At.Add(limit), open: true,
		service: service, severity: core.SeverityCritical, reach: core.SeverityCritical, title: name + " is down", needsTitle: true,
	}
	if o.first.ID <= since && o.blocked.ID > since {
		n.event, n.at, n.ready, n.open, n.title = o.blocked.ID, o.blocked.At, o.blocked.At.Add(settleTime), false, name+" is still down"
	}
	if n.event <= since {
		return n // it is not sent
	}
	when := fmt.Sprintf("since %s%s.", p.clock(o.first.Wall), p.cause(o, o.last))
	n.what, n.alike = "Down "+when, alike{"down " + string(o.lost) + o.failure, string(service), "%d services are down", "%s: down " + when}
	p.addHelp(&n, o)
	return n.drill(o.drill)
}

// addHelp adds what the card of a service that is down says.
func (p *present) addHelp(n *note, o outage) {
	card, has := p.status().CardOf(n.service)
	if g := p.Services[n.service].Grant; !has && g != nil && g.Phase == core.PhaseStarting {
		n.next = fmt.Sprintf("It is being started on %s. Wait for the next message.", g.Node)
		return
	}
	switch {
	case !has:
		n.next = "keepone tries to start it. `keepone status` shows what it waits for."
	case card.Wait && len(card.Steps) == 0:
		n.next = card.Text + " Wait for the next message."
	case card.Wait:
		n.next = "keepone keeps trying. `keepone history` shows every attempt."
		if !strings.HasSuffix(p.cause(o, o.last), o.failure) { // otherwise it is in the message already
			n.detail = o.failure
		}
	case p.Maintenance.On:
		n.next = "It does not start during maintenance mode. " + strings.Join(card.Steps, " ")
	case len(card.Steps) == 1:
		n.next, n.detail = card.Steps[0], card.Text
	default:
		n.next, n.steps, n.detail = "Act now:", card.Steps, card.Text
	}
}

// stopped reports that an operator stopped a service.
func (p *present) stopped(e core.Event, by string) note {
	name := p.name(e.Service)
	return note{
		service: e.Service, severity: core.SeverityInfo, reach: core.SeverityInfo, title: name + " was stopped",
		what: fmt.Sprintf("%s was stopped, as requested by %s.", name, by), next: fmt.Sprintf("`keepone service start %s` starts it.", e.Service),
	}
}

// withoutQuorum reports an outage after it has ended. away are the nodes whose return has ended it.
func (p *present) withoutQuorum(e core.Event, away []string) note {
	name, took := p.name(e.Service), lasted(e.Phases.Total())
	n := note{
		service: e.Service, node: e.Node, severity: core.SeverityWarning, reach: core.SeverityCritical, title: name + " runs again",
		what: fmt.Sprintf("%s. It runs again on %s.%s", event.WithoutQuorum(name, took), e.Node, p.ownStart(e)),
		next: "Find out why so many nodes were off or disconnected at the same time.",
	}
	n.alike = alike{"quorum", string(e.Service), "%d services run again", "%s were down for " + took + " because the cluster had no quorum."}
	if len(away) > 0 {
		n.next = "Find out why " + terminal.Names(away, "and") + " had been away."
	}
	return n
}

// blackout reports that most nodes were off.
func (p *present) blackout(e core.Event, away []string) note {
	n := note{severity: core.SeverityWarning, reach: core.SeverityCritical, title: "The cluster was off", what: terminal.Sentence(e.Reason), next: p.running()}
	if len(away) > 0 {
		n.next += " Back so far: " + terminal.Names(away, "and") + "."
	}
	return n
}

// silent reports a node that does not answer now, and that held no service.
func (p *present) silent(name core.NodeName, a absence) note {
	loss, when := event.Loss{Node: name, Proof: a.proof, PoweredOff: a.poweredOff, OrderedBy: a.orderedBy}, p.clock(a.began().Wall)
	loss.ShutDown = report.WasShutDown(&p.State, name, a.began().At)
	n := note{
		event: a.first.ID, at: a.first.At, clock: when, ready: a.first.At.Add(reportLimit), node: name, card: report.CardID(report.KindLost, name),
		severity: core.SeverityWarning, reach: core.SeverityWarning, title: string(name) + " is down", what: fmt.Sprintf("At %s %s.", when, loss),
		next: strings.TrimSpace(p.running() + " " + p.outlook(name)), alike: alike{"silent", string(name), "%d nodes are down", "%s have been down since " + when + "."},
	}
	if a.orderedBy != "" || loss.ShutDown {
		n.next = strings.TrimSpace(p.running() + " " + p.status().Risk())
	}
	return n
}

// unfenced reports a node without services whose fence failed.
func (p *present) unfenced(name core.NodeName, a absence) note {
	_, why, _ := strings.Cut(a.unfenced.Reason, ": ")
	return note{
		event: a.unfenced.ID, at: a.unfenced.At, clock: p.clock(a.unfenced.Wall), ready: a.unfenced.At.Add(reportLimit), node: name,
		severity: core.SeverityWarning, reach: core.SeverityWarning, title: string(name) + " can't be fenced", card: report.CardID(report.KindLost, name),
		what: fmt.Sprintf("keepone can't prove that %s is off.", name), detail: why,
		next: fmt.Sprintf("%s If %[2]s is certainly off: `keepone fence confirm %[2]s`.", p.running(), name),
	}
}

// shortestBoot is less than any machine needs. A node that seems to be faster was away before a leader saw it.
const shortestBoot = 5 * time.Second

// back reports that a node answers again.
func (p *present) back(e core.Event, a absence, booted bool) note {
	n := note{node: e.Node, severity: core.SeverityInfo, reach: core.SeverityInfo, title: string(e.Node) + " is back", card: report.CardID(report.KindLost, e.Node)}
	n.alike = alike{"back", string(e.Node), "%d nodes are back", "%s are back."}
	began := a.began()
	away := max(e.At.Sub(began.At), e.Wall.Sub(began.Wall)) // cluster time may stand still without a leader
	switch {
	case a.first.ID == e.ID || booted && away < shortestBoot:
		n.title, n.what = event.Booted(e.Node), event.Booted(e.Node)+"."
		return n
	case booted:
		n.what = fmt.Sprintf("%s is back. It was away for %s from %s, and has booted.", e.Node, lasted(away), p.clock(began.Wall))
	default:
		n.what = fmt.Sprintf("%s is back. It did not answer for %s from %s.", e.Node, lasted(away), p.clock(began.Wall))
	}
	if a.reported || away >= reportLimit {
		n.reach = core.SeverityWarning
	}
	n.next = strings.TrimSpace(p.running() + " " + p.outlook(""))
	return n
}

// problem reports a problem that the next failover would have. ofLost: its node is lost, which is
// reported already.
func (p *present) problem(e core.Event, ofLost bool) note {
	n, name := note{service: e.Service, node: e.Node, severity: core.SeverityWarning, needsTitle: true}, p.name(e.Service)
	_, n.detail, _ = strings.Cut(e.Reason, ": ")
	switch {
	case e.Service == "":
		n.title, n.card = fmt.Sprintf("BMC of %s can't be used", e.Node), report.CardID(report.KindBMC, e.Node)
		n.what = fmt.Sprintf("If %s hangs now, a failover takes longer or needs you.", e.Node)
		n.next = p.running() + " `keepone fence check` tests the BMC again."
		n.alike = alike{"bmc", string(e.Node), "%d BMCs can't be used", "keepone can't power off %s. If one of them hangs now, it may need you."}
		if ofLost {
			n.what, n.next = fmt.Sprintf("%s itself is down too.", e.Node), ""
		}
	case e.IsNetworkProblem():
		n.severity, n.title = core.SeverityCritical, name+" has no network"
		n.what, n.next = fmt.Sprintf("Users can't reach it on %s.", e.Node), "Check cable, switch and bridge. It moves if another node stays connected."
		n.alike = alike{"network", string(e.Service), "%d services have no network", "Users can't reach %s."}
	case e.Node == "":
		n.severity, n.title = core.SeverityCritical, name+" has a storage problem"
		n.what, n.next = "It may hang, and can't start again on any node.", "Fix the cause: `ceph status` and `ceph df` show it."
		n.alike = alike{"storage", string(e.Service), "%d services have a storage problem", "%s may hang, and can't start again on any node."}
	default:
		n.title, n.card = fmt.Sprintf("%s can't take %s", e.Node, p.object(e.Service)), report.CardID(report.KindStorage, e.Node)
		n.what, n.next = p.running(), "`keepone doctor` shows what to do."
		n.alike = alike{"storage " + string(e.Node), string(e.Service), string(e.Node) + " can't take %d services", string(e.Node) + " can't take %s."}
	}
	if ofLost {
		n.severity = core.SeverityInfo
	}
	n.reach = n.severity
	return n
}

// object returns a service within a sentence.
func (p *present) object(service core.ServiceName) string {
	return strings.NewReplacer("Front-end", "the front-end", "Service ", "service ").Replace(p.name(service))
}

// since refers to the beginning of a problem.
func (p *present) since(began core.Event) string {
	if began.ID == 0 {
		return ""
	}
	return fmt.Sprintf(" The problem began at %s.", p.clock(began.Wall))
}

// resolved reports the end of a problem, with the title that its beginning had. known: the target has got that.
func (p *present) resolved(e core.Event, began problem, known bool) note {
	n := p.problem(began.Event, began.ofLost)
	n.ends = known && n.severity == core.SeverityCritical
	over := fmt.Sprintf("The problem lasted %s, from %s.", lasted(e.At.Sub(began.At)), p.clock(began.Wall))
	n.severity, n.title, n.what, n.next = core.SeverityInfo, "Resolved: "+n.title, over, "No action needed."
	n.alike.cause, n.alike.title, n.alike.what = "resolved "+n.alike.cause, "Resolved: "+n.alike.title, "Resolved for %s. "+over
	if known {
		n.detail = ""
	}
	return n
}

func (p *present) backup(e, began core.Event) note {
	n := note{service: e.Service, severity: core.SeverityWarning, reach: core.SeverityWarning, title: "Backup failed", what: p.sentence(e)}
	n.card = report.CardID(report.KindBackup, e.Service)
	n.next = fmt.Sprintf("%s keepone tries again every 15 minutes. `keepone volume backup list %s` shows the newest backup.", p.running(), e.Service)
	if !e.IsBackupFailure() {
		n.severity, n.title, n.next = core.SeverityInfo, "Resolved: Backup failed", "No action needed."
		n.what += p.since(began)
	}
	return n
}

// guests reports what has become of the virtual machines of a lost host. told: the target knows that some
// are down.
func (p *present) guests(e core.Event, told bool) note {
	n := note{node: e.Node, severity: core.SeverityWarning, title: fmt.Sprintf("VMs of %s run again", e.Node), what: terminal.WithFullStop(e.Reason), ends: told}
	if e.LeavesGuestsDown() {
		n.severity, n.title, n.next = core.SeverityCritical, fmt.Sprintf("VMs of %s are down", e.Node), "`keepone status` shows what they wait for."
		n.ends = false
	}
	if e.Proof == core.ProofStorage {
		n.what += fmt.Sprintf(" keepone had cut %s off from Ceph, because no fence device responded.", e.Node)
	}
	if n.reach = n.severity; told {
		n.reach = core.SeverityCritical
	}
	return n
}

func (p *present) requested(e core.Event, by string) note {
	text := event.Text(e, p.name(e.Service))
	if by != "" {
		text += ", requested by " + by
	}
	return note{node: e.Node, severity: core.SeverityInfo, reach: core.SeverityInfo, title: fmt.Sprintf("%s: %s", e.Node, strings.SplitN(e.Reason, ":", 2)[0]), what: text + "."}
}

// plain reports an event by its own text.
func (p *present) plain(e core.Event) note {
	n := note{service: e.Service, node: e.Node, severity: core.SeverityInfo, reach: core.SeverityInfo, title: e.Reason}
	if e.Service != "" {
		e.Node = "" // it has done the work, and need not be the holder
	}
	n.what = p.sentence(e)
	switch {
	case e.Kind == core.EventMaintenance && e.Reason == "off":
		n.title, n.what, n.next = "Maintenance mode is off", terminal.Capitalize(n.what)+" Failover works again.", p.running()
	case e.Kind == core.EventMaintenance:
		n.title, n.what = "Maintenance mode is on", terminal.Capitalize(n.what)
		n.next = "No service is moved or restarted until it ends. `keepone maintenance off` ends it."
	case e.Kind == core.EventMember:
		n.title = event.Text(e, "")
	case e.IsRestoreDrill() && !strings.Contains(e.Reason, ": passed"):
		n.severity, n.reach, n.title = core.SeverityWarning, core.SeverityWarning, "Restore drill failed"
		n.next = "The newest backup may be useless. Fix the cause, and repeat the drill."
	}
	return n
}

// Test returns the message of `keepone notify test`.
func Test(cluster string, node core.NodeName, at time.Time) Message {
	return Message{
		Severity: core.SeverityInfo, Title: line(cluster+": test message", maxTitle),
		Text: fmt.Sprintf("This is a test of keepone's notifications, sent by %s at %s. No action needed.", node, at.Local().Format(shortTime)),
	}
}
